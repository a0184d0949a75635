// `member replace`: replaces a dead member by a new one. The steps are ordered to risk the quorum as little as
// possible: the new member joins as a learner, catches up and becomes a voter, and only then is the old one
// removed. If the new member uses an address of the old one, as after a replaced disk, the old one must be removed
// first.
//
// The command stores no state. Each run derives the progress from the membership, so it can be repeated after any
// interruption.

import ArgumentParser
import Moonraft
import MoonraftBase
import MoonraftGoText
import MoonraftWire

/// The steps for a given membership.
struct ReplacePlan: Equatable {
    enum Step {
        case add, start, promote, remove
    }

    let old: UInt64
    let name: String
    let peerURLs: [String]

    /// All steps in order.
    func steps(_ members: [Etcdserverpb_Member]) -> [Step] {
        hasToGoFirst(members) ? [.remove, .add, .start, .promote] : [.add, .start, .promote, .remove]
    }

    /// Whether the old member has a URL that the new one will use.
    private func hasToGoFirst(_ members: [Etcdserverpb_Member]) -> Bool {
        members.contains { $0.id == old && $0.peerUrls.contains(where: peerURLs.contains) }
    }

    /// Why the replacement is not possible; nil when it is.
    ///
    /// - Parameter wasRemoved: whether this run of the command has removed the old member.
    func problem(_ members: [Etcdserverpb_Member], wasRemoved: Bool = false) -> String? {
        let new = newcomer(members)
        if new == nil, !wasRemoved, !members.contains(where: { $0.id == old }) {
            return
                "there is no member \(old.hexadecimal), and none with the peer URLs of a new one. If it was removed to "
                + "be replaced, continue with: \(addition)"
        }
        if let new {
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
        case .add: return "add the learner \(GoText.quote(name)): \(addition)"
        case .start:
            return "start its process with an empty data directory and ETCD_INITIAL_CLUSTER_STATE=existing, and wait "
                + "until it has published its name"
        case .promote:
            let id = newcomer(members).map { $0.id.hexadecimal } ?? "(the new id)"
            return "wait until it is in sync and give it a vote: moonctl member promote \(id)"
        case .remove: return "remove the old member: moonctl member remove \(old.hexadecimal)"
        }
    }

    private var addition: String {
        "moonctl member add \(name) --learner --peer-urls=\(peerURLs.joined(separator: ","))"
    }
}

/// The command.
struct MemberReplace: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "replace", abstract: "Replaces a dead member by a new one, step by step.",
        discussion: """
            EXAMPLES:
              # Show the steps
              moonctl member replace 8e9e05c52164694d m4 --peer-urls=http://10.0.0.4:2380
              # Carry them out
              moonctl member replace 8e9e05c52164694d m4 --peer-urls=http://10.0.0.4:2380 --yes
            """)
    static let isDangerous = true

    @Argument(help: "The old member, in hexadecimal.") var oldMemberID: String
    @Argument(help: "The name of the new member.") var newName: RawArgument
    @Option(name: .customLong("peer-urls"), help: "Comma separated peer URLs for the new member.") var urls: String?
    @Flag(help: "Carry out the steps. Without this flag, they are only printed.") var yes = false
    @Option(
        help: "How long to wait until the new member has started, and again until it is in sync. (default: 10m)",
        transform: GoDuration.parse)
    var wait = Duration.seconds(600)
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: Etcdserverpb_MemberListResponse.self)
        let plan = ReplacePlan(
            old: try MemberCommands.id(oldMemberID), name: newName.text, peerURLs: try MemberCommands.peerURLs(urls))
        let members = try await MemberCommands.members(session).members
        if let problem = plan.problem(members) { throw CommandError(.error, problem) }
        if yes { return try await Self.carryOut(plan, session, wait: wait) }
        for line in plan.lines(members) { session.line(line) }
        session.line("Nothing was changed. Add --yes to do this.")
    }

    /// Time between two checks while waiting.
    private static let pollInterval = Duration.seconds(1)

    private static func carryOut(
        _ plan: ReplacePlan, _ session: Session, wait: Duration
    ) async throws(CommandError) {
        var waiting: (step: ReplacePlan.Step, since: ContinuousClock.Instant)?
        var wasRemoved = false
        while true {
            let members = try await MemberCommands.members(session).members
            if let problem = plan.problem(members, wasRemoved: wasRemoved) { throw CommandError(.error, problem) }
            guard let step = plan.next(members) else { break }
            let isNew = waiting?.step != step
            if isNew { waiting = (step, .now) }
            let isDone = try await carryOut(step, plan, members, session, isFirst: isNew)
            if step == .remove { wasRemoved = true }
            if isDone { continue }
            if let since = waiting?.since, ContinuousClock.now - since > wait {
                throw CommandError(
                    .error,
                    step == .start
                        ? "the new member has not started" : "the new member is not in sync yet",
                    hint: "Run the same command again to continue from here.")
            }
            try? await Task.sleep(for: pollInterval)
        }
        session.line("Done.")
        try session.print(try await MemberCommands.members(session))
    }

    /// - Returns: false when the command can only wait.
    private static func carryOut(
        _ step: ReplacePlan.Step, _ plan: ReplacePlan, _ members: [Etcdserverpb_Member],
        _ session: Session, isFirst: Bool
    ) async throws(CommandError) -> Bool {
        let id = plan.newcomer(members)?.id ?? 0
        switch step {
        case .add:
            let added = try await MemberCommands.add(
                session, name: plan.name, plan.peerURLs, asLearner: true)
            session.line("Added the learner \(added.response.member.id.hexadecimal).")
            return true
        case .start:
            guard isFirst else { return false }
            session.line(
                "Start the new member's process with an empty data directory, with these, and with the cluster's token when "
                    + "it has one of its own:")
            for line in MemberAddReport.environment(
                name: plan.name, id: id, peerURLs: plan.peerURLs, members: members)
            {
                session.line(line)
            }
            session.line("Waiting until it has started.")
            return false
        case .promote:
            if isFirst { session.line("Waiting until \(id.hexadecimal) is in sync.") }
            return try await promote(id, session)
        case .remove:
            let removed = try await MemberCommands.remove(session, plan.old)
            session.line("Removed \(removed.id.hexadecimal).")
            return true
        }
    }

    private static func promote(_ id: UInt64, _ session: Session) async throws(CommandError) -> Bool {
        try await session.authenticate()
        do throws(CallError) {
            let _: Etcdserverpb_MemberPromoteResponse = try await session.channel.call(
                .memberPromote, Etcdserverpb_MemberPromoteRequest.with { $0.id = id })
            session.line("Promoted \(id.hexadecimal).")
            return true
        } catch {
            if error.reason == .learnerNotReady { return false }
            throw CommandError(.error, error.clientText)
        }
    }
}
