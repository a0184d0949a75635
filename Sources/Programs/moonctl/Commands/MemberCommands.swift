import ArgumentParser
import Moonraft
import MoonraftBase
import MoonraftCommandKit
import MoonraftText
import MoonraftWire

/// `member list | add | remove | update | promote`, and `replace` in its own file.
struct MemberCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "member", abstract: "Membership related commands.",
        subcommands: [Add.self, List.self, Promote.self, Remove.self, MemberReplace.self, Update.self])

    struct List: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists all members in the cluster.",
            discussion: """
                EXAMPLES:
                  # All members
                  moonctl member list -w table
                """)

        @Argument(help: .ignored) var extra: [String] = []
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: Etcdserverpb_MemberListResponse.self)
            try session.print(try await members(session))
        }
    }

    struct Add: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Adds a member into the cluster.",
            discussion: """
                EXAMPLES:
                  # A new member without a vote, until it has caught up
                  moonctl member add m4 --learner --peer-urls=https://10.0.0.4:2380
                  # The same, and then give it its vote
                  moonctl member add m4 --promote --peer-urls=https://10.0.0.4:2380
                """)
        static let isDangerous = true
        static let argumentCountError: String? = "member add command needs one name, and the URLs in --peer-urls"

        @Argument(help: "The name of the new member.") var name: RawArgument
        @Option(name: .customLong("peer-urls"), help: "Comma separated peer URLs for the new member.")
        var urls: String?
        @Flag(help: "Add the new member as a Raft learner.") var learner = false
        @Flag(help: "Add it as a learner, and promote it when it is ready for clients. Can be repeated.")
        var promote = false
        @OptionGroup(title: "With --promote") var waiting: JoinOptions
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            if promote {
                let plan = ReplacePlan(old: nil, name: name.text, peerURLs: try peerURLs(urls))
                let session = try Session(self, printing: Etcdserverpb_MemberListResponse.self)
                let run = ReplaceRun(plan: plan, session: session, options: waiting)
                return try await run.finish(from: try await members(session).members)
            }
            let session = try Session(self, printing: MemberAddReport.self)
            try session.print(try await add(session, name: name.text, try peerURLs(urls), asLearner: learner))
        }
    }

    static func add(
        _ session: Session, name: String, _ urls: [String], asLearner: Bool
    ) async throws(CommandError) -> MemberAddReport {
        var request = Etcdserverpb_MemberAddRequest()
        request.peerUrls = urls
        request.isLearner = asLearner
        let response: Etcdserverpb_MemberAddResponse = try await session.call(.memberAdd, request)
        return MemberAddReport(name: name, peerURLs: urls, response: response)
    }

    struct Remove: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove", abstract: "Removes a member from the cluster.",
            discussion: """
                EXAMPLES:
                  # By the id from `member list`
                  moonctl member remove 8e9e05c52164694d
                """)
        static let isDangerous = true

        @Argument(help: "The member, in hexadecimal.") var memberID: String
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let id = try id(memberID)
            let session = try Session(self, printing: MemberChangeReport.self)
            try session.print(try await remove(session, id))
        }
    }

    static func remove(
        _ session: Session, _ id: UInt64
    ) async throws(CommandError) -> MemberChangeReport {
        var request = Etcdserverpb_MemberRemoveRequest()
        request.id = id
        let response: Etcdserverpb_MemberRemoveResponse = try await session.call(
            .memberRemove, request)
        return MemberChangeReport(
            id: id, what: "removed from", header: response.header, members: response.members, response: response)
    }

    struct Update: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "update", abstract: "Updates a member in the cluster.",
            discussion: """
                EXAMPLES:
                  # Its new address
                  moonctl member update 8e9e05c52164694d --peer-urls=https://10.0.0.9:2380
                """)
        static let isDangerous = true

        @Argument(help: "The member, in hexadecimal.") var memberID: String
        @Option(name: .customLong("peer-urls"), help: "Comma separated peer URLs for the updated member.")
        var urls: String?
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let id = try id(memberID)
            let session = try Session(self, printing: MemberChangeReport.self)
            var request = Etcdserverpb_MemberUpdateRequest()
            request.id = id
            request.peerUrls = try peerURLs(urls)
            let response: Etcdserverpb_MemberUpdateResponse = try await session.call(.memberUpdate, request)
            try session.print(
                MemberChangeReport(
                    id: id, what: "updated in", header: response.header, members: response.members, response: response))
        }
    }

    struct Promote: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "promote", abstract: "Promotes a non-voting member in the cluster.",
            discussion: """
                EXAMPLES:
                  # Give a learner its vote
                  moonctl member promote 8e9e05c52164694d
                """)
        static let isDangerous = true

        @Argument(help: "The member, in hexadecimal.") var memberID: String
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let id = try id(memberID)
            let session = try Session(self, printing: MemberChangeReport.self)
            let response: Etcdserverpb_MemberPromoteResponse = try await session.call(
                .memberPromote, Etcdserverpb_MemberPromoteRequest.with { $0.id = id })
            try session.print(
                MemberChangeReport(
                    id: id, what: "promoted in", header: response.header, members: response.members, response: response)
            )
        }
    }

    /// The members according to the leader.
    static func members(
        _ session: Session
    ) async throws(CommandError) -> Etcdserverpb_MemberListResponse {
        var request = Etcdserverpb_MemberListRequest()
        request.linearizable = true
        return try await session.call(.memberList, request)
    }

    // MARK: Arguments

    /// Parses a member id in the format of the outputs.
    static func id(_ text: String) throws(CommandError) -> UInt64 {
        do throws(ValueError) {
            return try GoNumber.hexadecimal(text)
        } catch {
            throw .badArguments("bad member ID arg (\(error.reason)), expecting ID in Hex")
        }
    }

    /// The URLs of `--peer-urls`. Like etcdctl, it checks their format before sending them, with the messages
    /// of etcd's client (client/pkg/types/urls.go).
    static func peerURLs(_ text: String?) throws(CommandError) -> [String] {
        let urls = GlobalFlags.list(text ?? "")
        if urls.isEmpty { throw .badArguments("member peer urls not provided") }
        for url in urls {
            do throws(SettingText.Problem) {
                _ = try EndpointURL(url)
            } catch {
                throw CommandError(.error, error.message)
            }
        }
        return urls
    }

}

/// `move-leader`: asks the leader to transfer leadership. The leader must be one of the endpoints.
struct MoveLeaderCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "move-leader", abstract: "Transfers leadership to another member of the cluster.",
        discussion: """
            EXAMPLES:
              # Before work on the leader's machine
              moonctl move-leader 8e9e05c52164694d
            """)
    static let isDangerous = true

    @Argument(help: "The new leader, in hexadecimal.") var memberID: String
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let target: UInt64
        do throws(ValueError) {
            target = try GoNumber.hexadecimal(memberID)
        } catch {
            throw .badArguments(error.reason)
        }
        let session = try Session(self, printing: MoveLeaderReport.self)
        guard let (client, leader) = try await Self.findLeader(session) else {
            let endpoints = session.endpoints.map(\.description).joined(separator: " ")
            throw .badArguments("no leader endpoint given at [\(endpoints)]")
        }
        var request = Etcdserverpb_MoveLeaderRequest()
        request.targetID = target
        let response: Etcdserverpb_MoveLeaderResponse
        do throws(CallError) {
            response = try await client.call(.moveLeader, request)
        } catch {
            throw CommandError(.error, error.clientText)
        }
        try session.print(MoveLeaderReport(from: leader, to: target, response: response))
    }

    /// The first endpoint whose member says that it is the leader. Members that cannot be reached are skipped; etcdctl
    /// stops there.
    private static func findLeader(
        _ session: Session
    ) async throws(CommandError) -> (ClusterChannel, UInt64)? {
        try await session.authenticate()
        for endpoint in session.endpoints {
            let client = session.channel.channel(to: endpoint)
            do throws(CallError) {
                let status: Etcdserverpb_StatusResponse = try await client.call(
                    .status, Etcdserverpb_StatusRequest())
                if status.header.memberID == status.leader { return (client, status.leader) }
            } catch {
                session.warn("Failed to get the status of endpoint \(endpoint) (\(error.clientText))")
            }
        }
        return nil
    }
}
