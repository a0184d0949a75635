import ArgumentParser
import Moonraft
import MoonraftCommandKit
import MoonraftWire

/// `endpoint health | status | hashkv`: queries every endpoint separately.
struct EndpointCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "endpoint", abstract: "Endpoint related commands.",
        subcommands: [HashKV.self, Health.self, Status.self])

    /// Which endpoints a command queries.
    struct Scope: ParsableArguments {
        @Flag(help: "Use all endpoints from the cluster member list.") var cluster = false
        @Argument(help: .ignored) var extra: [String] = []
    }

    // MARK: health

    struct Health: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "health", abstract: "Checks the health of the endpoints in --endpoints.",
            discussion: """
                EXAMPLES:
                  # Whether every member can commit
                  moonctl endpoint health --cluster
                """)

        @OptionGroup var scope: Scope
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: EndpointHealthReport.self)
            let endpoints = try await session.endpoints(cluster: scope.cluster)
            let options = session.options
            let entries = await withTaskGroup(of: (Int, EndpointHealthReport.Entry).self) { group in
                for (index, endpoint) in endpoints.enumerated() {
                    group.addTask { (index, await check(endpoint, options)) }
                }
                var entries = endpoints.map { EndpointHealthReport.Entry(endpoint: $0.description) }
                for await (index, entry) in group { entries[index] = entry }
                return entries
            }
            try session.print(EndpointHealthReport(entries: entries))
            if entries.contains(where: { !$0.error.isEmpty }) {
                throw CommandError(.error, "unhealthy cluster")
            }
        }
    }

    /// An endpoint is healthy if it serves a linearizable read and has no alarm. A "permission denied" error counts as
    /// a response, because it comes after consensus on the read.
    private static func check(
        _ endpoint: Endpoint, _ options: GlobalOptions
    ) async -> EndpointHealthReport.Entry {
        var entry = EndpointHealthReport.Entry(endpoint: endpoint.description)
        let client = options.channel(to: [endpoint])
        do throws(CallError) {
            try await client.token(timeout: options.loginTimeout)
        } catch {
            entry.error = error.clientText
            return entry
        }
        let start = ContinuousClock.now
        do throws(CallError) {
            var request = Etcdserverpb_RangeRequest()
            request.key.append(contentsOf: Array("health".utf8))
            let _: Etcdserverpb_RangeResponse = try await client.call(.range, request)
            entry.isHealthy = true
        } catch {
            entry.isHealthy = error.reason == .permissionDenied
            if !entry.isHealthy { entry.error = error.clientText }
        }
        entry.took = GoDuration.text(ContinuousClock.now - start)
        if !entry.isHealthy { return entry }
        do throws(CallError) {
            let response: Etcdserverpb_AlarmResponse = try await client.call(
                .alarm, Etcdserverpb_AlarmRequest())
            if response.alarms.isEmpty { return entry }
            entry.error = "Active Alarm(s): "
            for alarm in response.alarms {
                let isKnown = alarm.alarm == .nospace || alarm.alarm == .corrupt
                entry.error += (isKnown ? alarm.alarm.text : "UNKNOWN") + " "
            }
        } catch {
            entry.error = "Unable to fetch the alarm list"
        }
        entry.isHealthy = false
        return entry
    }

    // MARK: status and hashkv

    struct Status: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "status", abstract: "Prints the status of the endpoints in --endpoints.",
            discussion: """
                EXAMPLES:
                  # Leader, size and log of every member
                  moonctl endpoint status --cluster -w table
                """)

        @OptionGroup var scope: Scope
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: EndpointStatusReport.self)
            var entries: [(endpoint: String, status: Etcdserverpb_StatusResponse)] = []
            let failure = try await each(scope, session, "get the status of endpoint %") {
                endpoint, client throws(CallError) in
                entries.append(
                    (endpoint, try await client.call(.status, Etcdserverpb_StatusRequest())))
            }
            try session.print(EndpointStatusReport(entries: entries))
            if failure != nil { throw CommandError(.error, nil) }
        }
    }

    struct HashKV: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "hashkv", abstract: "Prints the KV history hash for each endpoint in --endpoints.",
            discussion: """
                EXAMPLES:
                  # Whether all members have the same data
                  moonctl endpoint hashkv --cluster
                """)

        @Option(help: "Maximum revision to hash. (default: all revisions)", transform: GoNumber.integer)
        var rev: Int64 = 0
        @OptionGroup var scope: Scope
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: EndpointHashReport.self)
            var request = Etcdserverpb_HashKVRequest()
            request.revision = rev
            var entries: [(endpoint: String, hash: Etcdserverpb_HashKVResponse)] = []
            let failure = try await each(scope, session, "get the hash of endpoint %") {
                endpoint, client throws(CallError) in
                entries.append((endpoint, try await client.call(.hashKV, request)))
            }
            try session.print(EndpointHashReport(entries: entries))
            if let failure { throw CommandError(.error, failure) }
        }
    }

    /// Runs `body` with a client for each endpoint in turn and reports the failed ones.
    /// - Parameter purpose: what failed, with `%` in place of the endpoint.
    /// - Returns: the last failure.
    static func each(
        _ scope: Scope, _ session: Session, _ purpose: String,
        _ body: (String, ClusterChannel) async throws(CallError) -> Void
    ) async throws(CommandError) -> String? {
        try await session.authenticate()
        var failure: String?
        for endpoint in try await session.endpoints(cluster: scope.cluster) {
            let client = session.channel.channel(to: endpoint)
            do throws(CallError) {
                try await body(endpoint.description, client)
            } catch {
                failure = error.clientText
                let what = purpose.replacing("%", with: endpoint.description)
                session.warn("Failed to \(what) (\(error.clientText))")
            }
        }
        return failure
    }
}
