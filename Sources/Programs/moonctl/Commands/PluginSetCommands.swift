import ArgumentParser
import Moonraft
import MoonraftBase
import MoonraftCommandKit
import MoonraftGoText
import MoonraftStateMachine
import MoonraftWire
import SwiftProtobuf

/// The commands for the plugins that all members of the cluster share.
enum PluginSetCommands {
    /// Without those that the help shows first.
    static let all: [any ParsableCommand.Type] = [
        PluginPush.self, PluginPromote.self, PluginDrop.self, Diff.self, Activate.self, Deactivate.self, List.self,
    ]

    struct Activate: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "activate", abstract: "Activates a set on all members at once.",
            discussion: """
                EXAMPLES:
                  # Activate the last set
                  moonctl plugin activate
                """)
        static let isDangerous = true

        @Argument(help: "The number of the set. (default: the last one that was pushed or activated)") var set: String?
        @OptionGroup var activation: Activation
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Moonraftpb_PluginActivateRequest()
            request.set = try setNumber(set) ?? 0
            do throws(CommandError) {
                try await activate(request, Session(self, printing: nil), wait: activation.wait)
            } catch var error where error.cause == .notFound {
                error.hint = "`\(Program.name) plugin push` stores a set, and `\(Program.name) plugin list` shows them."
                throw error
            }
        }
    }

    struct Rollback: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "rollback", abstract: "Returns to the set that was active before the present one.",
            discussion: """
                EXAMPLES:
                  # Return to the set before
                  moonctl plugin rollback
                """)
        static let isDangerous = true

        @OptionGroup var activation: Activation
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Moonraftpb_PluginActivateRequest()
            request.target = .previous
            try await activate(request, Session(self, printing: nil), wait: activation.wait)
        }
    }

    struct Deactivate: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "deactivate",
            abstract: "Deactivates the cluster's plugins; those in the files of members stay.",
            discussion: """
                EXAMPLES:
                  # No plugins of the cluster
                  moonctl plugin deactivate
                """)
        static let isDangerous = true

        @OptionGroup var activation: Activation
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Moonraftpb_PluginActivateRequest()
            request.target = .none
            try await activate(request, Session(self, printing: nil), wait: activation.wait)
        }
    }

    struct List: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists the sets of plugins, and who pushed them, when and why.",
            discussion: """
                EXAMPLES:
                  # All sets with their plugins
                  moonctl plugin list
                  # One line for each set
                  moonctl plugin list -o table
                """)

        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: Moonraftpb_PluginListResponse.self)
            try session.print(try await sets(session))
        }
    }

    struct Diff: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "diff",
            abstract: "Compares two sets; by default the active one with the one that activate would take.",
            discussion: """
                EXAMPLES:
                  # What `activate` would change
                  moonctl plugin diff
                """)

        @Argument(help: "The number of the old set. If it is the only number, that of the new set.") var from: String?
        @Argument(help: "The number of the new set.") var to: String?
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let numbers = [try setNumber(self.from), try setNumber(self.to)].compactMap { $0 }
            let session = try Session(self, printing: nil)
            let state = try await sets(session)
            let from = numbers.count == 2 ? numbers[0] : state.active
            let to = numbers.last ?? state.head
            let old = try await PluginSetFiles(from, state, session)
            let new = try await PluginSetFiles(to, state, session)
            let text = old.differences(from: new)
            session.line(text.isEmpty ? "Set \(from) and set \(to) are the same" : text)
        }
    }

    private static func setNumber(_ argument: String?) throws(CommandError) -> UInt64? {
        guard let argument else { return nil }
        guard let number = UInt64(argument) else {
            throw .badArguments("\(GoText.quote(argument)) is not the number of a set")
        }
        return number
    }

    static func sets(_ session: Session) async throws(CommandError) -> Moonraftpb_PluginListResponse {
        try await session.call(.pluginList, Moonraftpb_PluginListRequest())
    }

    // MARK: Activations

    struct Activation: ParsableArguments {
        @Option(
            help: "How long to wait until all members have checked the set. (default: 90s)", transform: GoDuration.parse
        )
        var wait = Duration.seconds(90)
    }

    /// - Parameter verify: looks at an activation that has succeeded, before that is reported.
    static func activate(
        _ request: Moonraftpb_PluginActivateRequest, _ session: Session, wait: Duration,
        verify: (Moonraftpb_PluginActivation, Moonraftpb_PluginListResponse) async throws(CommandError) -> Void = {
            _, _ in
        }
    ) async throws(CommandError) {
        let response: Moonraftpb_PluginActivateResponse = try await session.call(.pluginActivate, request)
        if response.activation.revision > 0 {
            let set = response.activation.set
            session.line(set == 0 ? "No set is active" : "Set \(set) is already active")
            return try await session.checkLoadedPlugins()
        }
        let deadline = ContinuousClock.now + wait
        var pause = Duration.milliseconds(100)
        while ContinuousClock.now < deadline {
            // A member that is behind, or has just lost its leader, does not know the outcome yet.
            guard let state = try await setsUnlessLockedOut(session) else {
                let set = response.activation.set
                session.line(set == 0 ? "No set is active" : "Set \(set) is active")
                return session.warn("From now on, managing plugins needs other credentials than those of this command")
            }
            if let ended = state.ended.last(where: { $0.id == response.activation.id }) {
                if ended.reason.isEmpty { try await verify(ended, state) }
                try await report(ended, session)
                return try await session.checkLoadedPlugins()
            }
            try? await Task.sleep(for: pause)
            // Each of these calls leaves an audit record.
            pause = min(pause * 1.5, .seconds(2))
        }
        throw CommandError(
            .error, "the members have not agreed yet; `\(Program.name) plugin list` shows how the activation ends")
    }

    /// Returns nil if the caller, who has just begun an activation, is no longer an administrator. That means that the
    /// activation has succeeded, because a failed one changes nothing.
    private static func setsUnlessLockedOut(
        _ session: Session
    ) async throws(CommandError) -> Moonraftpb_PluginListResponse? {
        do throws(CallError) {
            return try await session.channel.call(.pluginList, Moonraftpb_PluginListRequest())
        } catch {
            let isLockedOut =
                error.code == .permissionDenied || error.code == .unauthenticated
                || error.reason == .authenticationFailed
            if isLockedOut { return nil }
            throw CommandError(.error, error.clientText)
        }
    }

    private static func report(
        _ ended: Moonraftpb_PluginActivation, _ session: Session
    ) async throws(CommandError) {
        // Plugins evaluate this call. If they deny it, the members have no names here.
        let list: Etcdserverpb_MemberListResponse? = try? await session.call(
            .memberList, Etcdserverpb_MemberListRequest())
        let members = list?.members ?? []
        func name(of id: UInt64) -> String {
            let known = members.first { $0.id == id }?.name ?? ""
            return known.isEmpty ? id.hexadecimal : known
        }
        if !ended.reason.isEmpty {
            throw CommandError(
                .error, "member \(name(of: ended.member)) rejects the set: \(ended.reason)",
                hint: "Nothing has changed.")
        }
        let set = ended.set == 0 ? "No set" : "Set \(ended.set)"
        session.line("\(set) is active after revision \(ended.revision)")
        for member in members where !ended.agreed.contains(member.id) {
            session.warn("Member \(name(of: member.id)) was offline and loads the set before it serves requests again")
        }
    }
}

// `plugin promote | drop`: the two ends of a shadow that `plugin push --shadow` has added.

struct PluginPromote: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "promote", abstract: "Stores a new set in which a shadow's version decides.",
        discussion: """
            EXAMPLES:
              # The new version has decided as it should; `plugin activate` then enforces it
              moonctl plugin promote rate-limit
            """)

    @Argument(help: "The id of the shadow, or the name of its package.") var shadow: String
    @OptionGroup var options: NewSetOptions
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        try await NewPluginSet.store(.promote(shadow), options, Session(self, printing: nil))
    }
}

struct PluginDrop: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "drop", abstract: "Stores a new set without a shadow.",
        discussion: """
            EXAMPLES:
              # Give up the new version; `plugin activate` then stops it
              moonctl plugin drop rate-limit
            """)

    @Argument(help: "The id of the shadow, or the name of its package.") var shadow: String
    @OptionGroup var options: NewSetOptions
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        try await NewPluginSet.store(.drop(shadow), options, Session(self, printing: nil))
    }
}
