import ArgumentParser
import Moonraft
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
