import ArgumentParser
import Moonraft
import MoonraftCommandKit
import MoonraftGoText
import MoonraftWire

/// `lease grant | revoke | timetolive | list`, and `keep-alive` in its own file.
struct LeaseCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "lease", abstract: "Lease related commands.",
        subcommands: [Grant.self, LeaseKeepAlive.self, List.self, Revoke.self, TimeToLive.self])

    struct Grant: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "grant", abstract: "Creates a lease.",
            discussion: """
                EXAMPLES:
                  # A lease of one minute
                  moonctl lease grant 60
                """)

        @Argument(help: "The time to live, in seconds.") var ttl: String
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Etcdserverpb_LeaseGrantRequest()
            do throws(ValueError) {
                request.ttl = try GoNumber.integer(ttl, base: 10)
            } catch {
                throw .badArguments("bad TTL (\(error.reason))")
            }
            let session = try Session(self, printing: Etcdserverpb_LeaseGrantResponse.self)
            let response: Etcdserverpb_LeaseGrantResponse = try await session.call(.leaseGrant, request) {
                "failed to grant lease (\($0))"
            }
            try session.print(response)
        }
    }

    struct Revoke: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "revoke", abstract: "Revokes a lease.",
            discussion: """
                EXAMPLES:
                  # End a lease and delete its keys
                  moonctl lease revoke 694d77aa9e38260f
                """)
        static let isDangerous = true

        @Argument(help: "The lease, in hexadecimal.") var leaseID: String
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Etcdserverpb_LeaseRevokeRequest()
            request.id = try id(leaseID)
            let session = try Session(self, printing: LeaseRevokeReport.self)
            let response: Etcdserverpb_LeaseRevokeResponse = try await session.call(.leaseRevoke, request) {
                "failed to revoke lease (\($0))"
            }
            try session.print(LeaseRevokeReport(id: request.id, response: response))
        }
    }

    struct TimeToLive: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "timetolive", abstract: "Gets lease information.",
            discussion: """
                EXAMPLES:
                  # How long it lasts, and its keys
                  moonctl lease timetolive 694d77aa9e38260f --keys
                """)

        @Argument(help: "The lease, in hexadecimal.") var leaseID: String
        @Flag(help: "Get keys attached to this lease.") var keys = false
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Etcdserverpb_LeaseTimeToLiveRequest()
            request.id = try id(leaseID)
            request.keys = keys
            let session = try Session(self, printing: LeaseTimeReport.self)
            let response: Etcdserverpb_LeaseTimeToLiveResponse = try await session.call(
                .leaseTimeToLive, request, failure: .badConnection)
            try session.print(LeaseTimeReport(response: response, showsKeys: keys))
        }
    }

    struct List: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists all active leases.",
            discussion: """
                EXAMPLES:
                  # All leases
                  moonctl lease list
                """)

        @Argument(help: .ignored) var extra: [String] = []
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: Etcdserverpb_LeaseLeasesResponse.self)
            let response: Etcdserverpb_LeaseLeasesResponse = try await session.call(
                .leaseLeases, Etcdserverpb_LeaseLeasesRequest(), failure: .badConnection)
            try session.print(response)
        }
    }

    /// Parses a lease id in the format of the outputs.
    static func id(_ text: String) throws(CommandError) -> Int64 {
        do throws(ValueError) {
            return try GoNumber.integer(text, base: 16)
        } catch {
            throw .badArguments("bad lease ID arg (\(error.reason)), expecting ID in Hex")
        }
    }
}

/// `lease keep-alive`: renews a lease after each third of its TTL until it has ended.
struct LeaseKeepAlive: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "keep-alive", abstract: "Keeps a lease alive (renew).",
        discussion: """
            EXAMPLES:
              # Renew it until Ctrl-C
              moonctl lease keep-alive 694d77aa9e38260f
            """)

    /// How long to wait before reconnecting.
    private static let reconnectPause = Duration.milliseconds(200)

    @Argument(help: "The lease, in hexadecimal.") var leaseID: String
    @Flag(help: "Reset the keep-alive time to its original value and exit immediately.") var once = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let id = try LeaseCommands.id(leaseID)
        let session = try Session(self, printing: Etcdserverpb_LeaseKeepAliveResponse.self)
        try await session.authenticate()
        if once {
            try await Self.renewOnce(id, session)
        } else {
            try await Self.keepAlive(id, session)
            if session.options.format == .simple {
                session.line("lease \(GoText.leaseID(id)) expired or revoked.")
            }
        }
    }

    private static func renewOnce(_ id: Int64, _ session: Session) async throws(CommandError) {
        let response: Etcdserverpb_LeaseKeepAliveResponse = try await session.call(
            .leaseKeepAlive, Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = id }, failure: .badConnection)
        if response.ttl <= 0 { throw CommandError(.badConnection, "etcdserver: requested lease not found") }
        try session.print(response)
    }

    /// Returns when the lease has expired or was revoked.
    private static func keepAlive(_ id: Int64, _ session: Session) async throws(CommandError) {
        let request = Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = id }
        var renewal: (at: ContinuousClock.Instant, ttl: Duration)?
        var loginFailure: CallError?
        while renewal.map({ .now < $0.at + $0.ttl }) ?? true {
            let response: Etcdserverpb_LeaseKeepAliveResponse
            do throws(CallError) {
                // Short enough to try another member before the lease ends.
                let timeout = min(session.options.commandTimeout, renewal.map { $0.ttl / 3 } ?? .maxWait)
                response = try await session.channel.call(.leaseKeepAlive, request, timeout: timeout)
            } catch {
                guard error.isTransient, renewal != nil else { throw CommandError(.badConnection, error.clientText) }
                loginFailure = error.code == .unauthenticated ? error : nil
                try? await Task.sleep(for: reconnectPause)
                continue
            }
            if response.ttl <= 0 { return }
            loginFailure = nil
            renewal = (.now, Duration(ttl: response.ttl))
            try session.print(response)
            try? await Task.sleep(for: Duration(ttl: response.ttl) / 3)
        }
        if let loginFailure { throw CommandError(.badConnection, loginFailure.clientText) }
    }
}
