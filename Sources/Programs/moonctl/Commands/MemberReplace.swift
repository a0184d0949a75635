// `member replace`: replaces a dead member by a new one. The steps are ordered to risk the quorum as little as
// possible: the new member joins as a learner, gets ready for clients and becomes a voter, and only then is the old one
// removed. If the new member uses an address of the old one, as after a replaced disk, the old one must be removed
// first.
//
// The command stores no state. Each run derives the progress from the membership, so it can be repeated after any
// interruption.

import ArgumentParser
import Moonraft
import MoonraftBase
import MoonraftCommandKit
import MoonraftGoText
import MoonraftWire

/// The steps for a given membership.
struct ReplacePlan: Equatable {
    enum Step {
        case add, start, promote, remove
    }

    /// Nil if no member has to go: the old one is gone already, or the new one is a further one.
    let old: UInt64?
    let name: String
    let peerURLs: [String]

    /// All steps in order.
    func steps(_ members: [Etcdserverpb_Member]) -> [Step] {
        if old == nil { return [.add, .start, .promote] }
        return hasToGoFirst(members) ? [.remove, .add, .start, .promote] : [.add, .start, .promote, .remove]
    }

    /// Whether the old member has a URL that the new one will use.
    private func hasToGoFirst(_ members: [Etcdserverpb_Member]) -> Bool {
        members.contains { $0.id == old && $0.peerUrls.contains(where: peerURLs.contains) }
    }

    /// Why the replacement is not possible; nil when it is.
    func problem(_ members: [Etcdserverpb_Member]) -> String? {
        if let new = newcomer(members) {
            if !new.name.isEmpty && new.name != name {
                return "member \(new.id.hexadecimal) at \(new.peerUrls.joined(separator: ",")) is called "
                    + "\(GoText.quote(new.name)), not \(GoText.quote(name))"
            }
        } else if let other = members.first(where: { $0.name == name && $0.id != old }) {
            return "member \(other.id.hexadecimal) is already called \(GoText.quote(name))"
        }
        return nil
    }

    /// The new member, identified by its peer URLs; nil until it has been added.
    func newcomer(_ members: [Etcdserverpb_Member]) -> Etcdserverpb_Member? {
        members.first { $0.id != old && $0.peerUrls.contains(where: peerURLs.contains) }
    }

    /// The next step; nil when everything is done.
    func next(_ members: [Etcdserverpb_Member]) -> Step? {
        if hasToGoFirst(members) { return .remove }
        guard let new = newcomer(members) else { return .add }
        if new.name.isEmpty { return .start }
        if new.isLearner { return .promote }
        return members.contains { $0.id == old } ? .remove : nil
    }

    /// One line for each step. Completed steps are marked.
    func lines(_ members: [Etcdserverpb_Member]) -> [String] {
        let steps = steps(members)
        let next = next(members).flatMap(steps.firstIndex) ?? steps.count
        return steps.enumerated().map { index, step in
            "\(index + 1). \(index < next ? "[done] " : "")\(text(step, members))"
        }
    }

    private func text(_ step: Step, _ members: [Etcdserverpb_Member]) -> String {
        switch step {
        case .add: return "add the learner \(GoText.quote(name)): \(addition("--learner"))"
        case .start:
            return "start its process with an empty data directory, and wait until it has joined"
        case .promote:
            let id = newcomer(members).map { $0.id.hexadecimal } ?? "(the new id)"
            return "wait until it is ready for clients and give it a vote: moonctl member promote \(id)"
        case .remove: return "remove the old member: moonctl member remove \(old?.hexadecimal ?? "")"
        }
    }

    func addition(_ flag: String) -> String {
        "moonctl member add \(name) \(flag) --peer-urls=\(peerURLs.joined(separator: ","))"
    }
}

/// The command.
struct MemberReplace: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "replace", abstract: "Replaces a dead member by a new one, step by step.",
        discussion: """
            EXAMPLES:
              # Show the steps
              moonctl member replace m1 m4 --peer-urls=https://10.0.0.4:2380
              # Carry them out
              moonctl member replace m1 m4 --peer-urls=https://10.0.0.4:2380 --yes
            """)
    static let isDangerous = true

    @Argument(help: "The old member: its id in hexadecimal, or its name if the new one has another.")
    var oldMember: String
    @Argument(help: "The name of the new member.") var newName: RawArgument
    @Option(name: .customLong("peer-urls"), help: "Comma separated peer URLs for the new member.") var urls: String?
    @Flag(help: "Carry out the steps. Without this flag, they are only printed.") var yes = false
    @OptionGroup var waiting: JoinOptions
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: Etcdserverpb_MemberListResponse.self)
        let peerURLs = try MemberCommands.peerURLs(urls)
        let members = try await MemberCommands.members(session).members
        let plan = try ReplacePlan(replacing: oldMember, among: members, name: newName.text, peerURLs: peerURLs)
        let run = ReplaceRun(plan: plan, session: session, options: waiting)
        if plan.old == nil { try await run.acceptAbsence(of: oldMember, among: members) }
        if yes { return try await run.finish(from: members) }
        if let problem = plan.problem(members) { throw CommandError(.error, problem) }
        for line in plan.lines(members) { session.line(line) }
        session.line("Nothing was changed. Add --yes to do this.")
    }
}

extension ReplacePlan {
    /// - Parameter old: an id or a name. A repeated command finds neither once the member has been removed.
    init(replacing old: String, among members: [Etcdserverpb_Member], name: String, peerURLs: [String])
        throws(CommandError)
    {
        let id = try? GoNumber.hexadecimal(old)
        let member = members.first { $0.id == id } ?? members.first { $0.name == old }
        if let member, member.id != id, old == name {
            // A repeated command would take the new member for the old one.
            throw .badArguments(
                "both members are called \(name), so give the id of the old one: \(member.id.hexadecimal)")
        }
        self.init(old: member?.id, name: name, peerURLs: peerURLs)
    }
}

/// The options of the commands that wait for a new member.
struct JoinOptions: ParsableArguments {
    @Option(help: "How long each step may wait. (default: 10m)", transform: GoDuration.parse)
    var wait = Duration.seconds(600)
    @Flag(help: "Do not ask the new member whether it is ready, because this machine cannot reach its client URLs.")
    var skipReadyCheck = false
}

/// Carries out a ``ReplacePlan``, and reports the state that it then finds.
struct ReplaceRun {
    private typealias Member = Etcdserverpb_Member

    /// Time between two checks while waiting.
    private static let pollInterval = Duration.milliseconds(500)
    private static let notStarted = "the new member has not started"

    let plan: ReplacePlan
    let session: Session
    let options: JoinOptions

    /// An old member that the cluster does not have was either removed by an earlier run, or misspelled. A member that is
    /// down suggests the latter, so nothing is added then.
    func acceptAbsence(of old: String, among members: [Etcdserverpb_Member]) async throws(CommandError) {
        let absence = "the cluster has no member \(GoText.quote(old))"
        for member in members where plan.newcomer(members) == nil {
            if !options.skipReadyCheck, await readinessProblem(of: member) == nil { continue }
            throw CommandError(
                .error, absence,
                hint:
                    "Check `moonctl member list`. If it has been removed, continue with: \(plan.addition("--promote"))")
        }
        session.warn("Warning: \(absence), so this run removes none.")
    }

    /// Returns when the new member votes and is ready for clients, and the old one is gone.
    func finish(from first: [Etcdserverpb_Member]) async throws(CommandError) {
        var list = Etcdserverpb_MemberListResponse.with { $0.members = first }
        var current = (step: plan.next(first), since: ContinuousClock.now)
        var reported: String?
        var isOutdated = false
        var wasAdded = false
        while true {
            var obstacle: String?
            do throws(CommandError) {
                if isOutdated { list = try await MemberCommands.members(session) }
                isOutdated = true
                let step = plan.next(list.members)
                if step != current.step { current = (step, .now) }
                if step == .add, wasAdded {
                    throw CommandError(
                        .error, "the new member has been removed again",
                        hint: "A cluster with cluster.size chooses its members itself.")
                }
                obstacle = try await attempt(step, list.members)
                if step != .remove { wasAdded = true }
                if step == nil, obstacle == nil { break }
            } catch  where error.cause == .unavailable || error.cause == .outcomeUnknown {
                // A change of members can cause an election. The next member list shows what has taken effect.
                obstacle = error.description
            }
            guard let obstacle else { continue }
            if exchange(&reported, with: obstacle) != obstacle { announce(obstacle, list.members) }
            if ContinuousClock.now - current.since > options.wait {
                throw CommandError(.error, obstacle, hint: "Run the same command again to continue from here.")
            }
            try? await Task.sleep(for: Self.pollInterval)
        }
        session.line("Done.")
        try session.print(list)
        await reportOtherMembers(list.members)
    }

    /// - Parameter step: nil if only the last check of the new member remains.
    /// - Returns: what the step waits for; nil if it is done.
    private func attempt(_ step: ReplacePlan.Step?, _ members: [Member]) async throws(CommandError) -> String? {
        if let problem = plan.problem(members) { throw CommandError(.error, problem) }
        let new = plan.newcomer(members)
        if let new, step != .start, let problem = await readinessProblem(of: new) {
            return "the new member is not ready for clients: \(problem)"
        }
        switch step {
        case .add: try await add(to: members)
        case .start: return Self.notStarted
        case .promote: return try await promote(new?.id ?? 0)
        case .remove:
            let removed = try await MemberCommands.remove(session, plan.old ?? 0)
            session.line("Removed \(removed.id.hexadecimal).")
        case nil: break
        }
        return nil
    }

    private func announce(_ obstacle: String, _ members: [Member]) {
        guard obstacle == Self.notStarted, let new = plan.newcomer(members) else {
            return session.line("Waiting, because \(obstacle)")
        }
        session.line(
            "Start the new member's process with an empty data directory, if it does not run yet. Without a file that "
                + "lists the members, it needs these, and the cluster's token:")
        var members = members
        // Two entries with one name would be read as one member.
        for index in members.indices where members[index].name == plan.name { members[index].name += "-old" }
        for line in MemberAddReport.environment(name: plan.name, id: new.id, peerURLs: plan.peerURLs, members: members)
        {
            session.line(line)
        }
        session.line("Waiting until it has started.")
    }

    private func add(to members: [Member]) async throws(CommandError) {
        do throws(CommandError) {
            let added = try await MemberCommands.add(session, name: plan.name, plan.peerURLs, asLearner: true)
            session.line("Added the learner \(added.response.member.id.hexadecimal).")
        } catch {
            guard error.status == .failedPrecondition, let other = members.first(where: \.isLearner) else {
                throw error
            }
            throw CommandError(
                .error, error.message,
                hint:
                    "The learner at \(other.peerUrls.joined(separator: ",")) has not been promoted. If it was added by "
                    + "mistake, run: moonctl member remove \(other.id.hexadecimal)")
        }
    }

    private func promote(_ id: UInt64) async throws(CommandError) -> String? {
        try await session.authenticate()
        do throws(CallError) {
            let _: Etcdserverpb_MemberPromoteResponse = try await session.channel.call(
                .memberPromote, Etcdserverpb_MemberPromoteRequest.with { $0.id = id })
            session.line("Promoted \(id.hexadecimal).")
            return nil
        } catch {
            if error.reason == .learnerNotReady { return "the new member is not in sync yet" }
            throw CommandError(error, of: .memberPromote)
        }
    }

    /// Asks a member at its client URLs. For `/readyz` it makes a linearizable read, and checks its plugins and their audit.
    ///
    /// - Returns: nil if it would serve clients as a voter.
    private func readinessProblem(of member: Member) async -> String? {
        if options.skipReadyCheck { return nil }
        var failures: [String] = []
        for endpoint in member.clientUrls.compactMap({ try? Endpoint($0) }) {
            do throws(ConnectError) {
                // The alarm CORRUPT may be about the old member. A damaged member fails the read too.
                let page = try await HTTPExchange(endpoint, tls: session.options.tls).send(
                    "GET", "/readyz?exclude=data_corruption", timeout: session.options.commandTimeout)
                let failed = page.failedChecks.filter { !member.isLearner || !$0.hasPrefix("non_learner ") }
                if !failed.isEmpty { return Columns.line(failed.joined(separator: "; ")) }
                // A voter at a learner's URL is another member, for example on localhost.
                if member.isLearner ? !page.failedChecks.isEmpty : page.status == 200 { return nil }
                failures.append("something else responds at \(endpoint)")
            } catch {
                failures.append("\(error)")
            }
        }
        return "it does not respond at its client URLs (\(failures.joined(separator: "; "))). If only this machine "
            + "cannot reach them, add --skip-ready-check"
    }

    /// These do not fail the command, because a cluster with two dead members has them replaced one after the other.
    private func reportOtherMembers(_ members: [Member]) async {
        let new = plan.newcomer(members)
        if options.skipReadyCheck { session.warn("Warning: no member was asked whether it is ready.") }
        for member in members where member.id != new?.id {
            guard let problem = await readinessProblem(of: member) else { continue }
            session.warn("Warning: member \(member.id.hexadecimal) (\(member.name)) is not ready: \(problem)")
        }
        guard let context = session.options.context, let urls = new?.clientUrls,
            !urls.contains(where: { context.covers([$0]) })
        else { return }
        session.warn(
            "The context \(context.name) does not name the new member. Import it again with --replace, or set its "
                + "endpoints to \(members.flatMap(\.clientUrls).joined(separator: ","))")
    }
}
