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
