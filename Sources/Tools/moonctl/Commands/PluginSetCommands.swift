import RPC
import StateMachine
import SwiftProtobuf
import Wire

/// `plugin push | activate | rollback | deactivate | list | diff`: the plugins that all members of the cluster share.
enum PluginSetCommands {
    static let all = [activate, deactivate, diff, list, PluginPush.command, rollback]

    private static let activate = Command(
        name: "activate", usage: "activate [set]",
        summary: "Puts a set in force on all members at once; by default the last one that was pushed or activated",
        flags: [timeout], isDangerous: true
    ) { invocation throws(CommandError) in
        var request = Moonraftpb_PluginActivateRequest()
        request.set = try invocation.setNumbers(atMost: 1).first ?? 0
        try await run(request, invocation)
    }

    private static let rollback = Command(
        name: "rollback", usage: "rollback", summary: "Returns to the set that was in force before the present one",
        flags: [timeout], isDangerous: true
    ) { invocation throws(CommandError) in
        _ = try invocation.setNumbers(atMost: 0)
        var request = Moonraftpb_PluginActivateRequest()
        request.target = .previous
        try await run(request, invocation)
    }

    private static let deactivate = Command(
        name: "deactivate", usage: "deactivate",
        summary: "Takes the cluster's plugins out of force; those in the files of members stay", flags: [timeout],
        isDangerous: true
    ) { invocation throws(CommandError) in
        _ = try invocation.setNumbers(atMost: 0)
        var request = Moonraftpb_PluginActivateRequest()
        request.target = .none
        try await run(request, invocation)
    }

    private static let list = Command(
        name: "list", usage: "list", summary: "Lists the sets of plugins in the cluster, and which one is in force"
    ) { invocation throws(CommandError) in
        _ = try invocation.setNumbers(atMost: 0)
        let session = try Session(invocation, printing: Moonraftpb_PluginListResponse.self)
        try session.print(try await sets(session))
    }

    private static let diff = Command(
        name: "diff", usage: "diff [from] [to]",
        summary: "Compares two sets; by default the one in force with the one that `activate` would take"
    ) { invocation throws(CommandError) in
        let numbers = try invocation.setNumbers(atMost: 2)
        let session = try Session(invocation, printing: nil)
        let state = try await sets(session)
        let from = numbers.count == 2 ? numbers[0] : state.active
        let to = numbers.last ?? state.head
        let old = try await PluginSetFiles(from, state, session)
        let new = try await PluginSetFiles(to, state, session)
        let text = old.differences(from: new)
        session.line(text.isEmpty ? "Set \(from) and set \(to) are the same" : text)
    }

    static func sets(_ session: Session) async throws(CommandError) -> Moonraftpb_PluginListResponse {
        try await session.call(.pluginList, Moonraftpb_PluginListRequest())
    }

    // MARK: Activations

    private static let timeout = Flag(
        "wait", .duration(.seconds(90)), "how long to wait until all members have checked the set")

    private static func run(
        _ request: Moonraftpb_PluginActivateRequest, _ invocation: Invocation
    ) async throws(CommandError) {
        let session = try Session(invocation, printing: nil)
        let reply: Moonraftpb_PluginActivateResponse = try await session.call(.pluginActivate, request)
        if reply.activation.revision > 0 {
            let set = reply.activation.set
            return session.line(set == 0 ? "No set is in force" : "Set \(set) is in force already")
        }
        let deadline = ContinuousClock.now + invocation.duration("wait")
        var pause = Duration.milliseconds(100)
        while ContinuousClock.now < deadline {
            // A member that is behind, or has just lost its leader, does not know the outcome yet.
            guard let state = try await setsUnlessLockedOut(session) else {
                let set = reply.activation.set
                session.line(set == 0 ? "No set is in force" : "Set \(set) is in force")
                return session.warn("From now on, managing plugins needs other credentials than those of this command")
            }
            if let ended = state.ended.last(where: { $0.id == reply.activation.id }) {
                return try await tell(ended, session)
            }
            try? await Task.sleep(for: pause)
            // Each of these calls leaves an audit record.
            pause = min(pause * 1.5, .seconds(2))
        }
        throw CommandError(
            .error, "the members have not agreed yet; `\(Program.name) plugin list` shows how the activation ends")
    }

    /// Returns nil if the caller, who has just begun an activation, is no administrator any more. That means that the
    /// activation has succeeded, because a failed one changes nothing.
    private static func setsUnlessLockedOut(
        _ session: Session
    ) async throws(CommandError) -> Moonraftpb_PluginListResponse? {
        do throws(RPCStatus) {
            return try await session.client.call(.pluginList, Moonraftpb_PluginListRequest())
        } catch {
            let isLockedOut =
                error.code == .permissionDenied || error.code == .unauthenticated
                || error.message == ApplyError.authenticationFailed.text
            if isLockedOut { return nil }
            session.explain(session.client)
            throw CommandError(.error, error.clientText)
        }
    }

    private static func tell(
        _ ended: Moonraftpb_PluginActivation, _ session: Session
    ) async throws(CommandError) {
        // Plugins are asked about this call. If they forbid it, the members have no names here.
        let list: Etcdserverpb_MemberListResponse? = try? await session.call(
            .memberList, Etcdserverpb_MemberListRequest())
        let members = list?.members ?? []
        func name(of id: UInt64) -> String {
            let known = members.first { $0.id == id }?.name ?? ""
            return known.isEmpty ? String(id, radix: 16) : known
        }
        if !ended.reason.isEmpty {
            throw CommandError(
                .error, "member \(name(of: ended.member)) refuses the set: \(ended.reason)",
                hint: "Nothing has changed.")
        }
        let set = ended.set == 0 ? "No set" : "Set \(ended.set)"
        session.line("\(set) is in force after revision \(ended.revision)")
        for member in members where !ended.agreed.contains(member.id) {
            session.warn("Member \(name(of: member.id)) was away and loads the set before it serves requests again")
        }
    }
}

extension Invocation {
    /// The arguments as numbers of sets.
    fileprivate func setNumbers(atMost limit: Int) throws(CommandError) -> [UInt64] {
        if arguments.count > limit {
            throw .badArguments("\(title) command accepts \(limit == 0 ? "no" : "at most \(limit)") arguments")
        }
        var numbers: [UInt64] = []
        for argument in arguments {
            guard let number = UInt64(String(decoding: argument, as: UTF8.self)) else {
                throw .badArguments("\(GoText.quote(argument)) is not the number of a set")
            }
            numbers.append(number)
        }
        return numbers
    }
}
