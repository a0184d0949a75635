import ArgumentParser
import MoonraftRPC
import MoonraftWire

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
    private static let reconnectPause = Duration.milliseconds(500)
    /// The largest TTL accepted from a server, in seconds. It is etcd's own limit.
    private static let longestTTL: Int64 = 9_000_000_000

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
        let deadline = ContinuousClock.now + session.options.commandTimeout
        let response: Etcdserverpb_LeaseKeepAliveResponse
        do throws(RPCStatus) {
            let stream = try await session.client.stream(.leaseKeepAlive, deadline: deadline)
            guard let renewal = try renew(id, stream, until: deadline) else {
                throw RPCStatus(.deadlineExceeded, "context deadline exceeded")
            }
            if renewal.ttl <= 0 {
                throw RPCStatus(.notFound, "etcdserver: requested lease not found")
            }
            response = renewal
        } catch {
            session.explain(session.client)
            throw CommandError(.badConnection, error.clientText)
        }
        try session.print(response)
    }

    /// Returns when the lease has expired or was revoked.
    private static func keepAlive(_ id: Int64, _ session: Session) async throws(CommandError) {
        var deadline = ContinuousClock.now + session.options.dialTimeout + .seconds(1)
        var stream: BlockingStream?
        while ContinuousClock.now < deadline {
            let response: Etcdserverpb_LeaseKeepAliveResponse
            do throws(RPCStatus) {
                if stream == nil {
                    stream = try await session.client.stream(.leaseKeepAlive, deadline: deadline)
                }
                guard let stream, let renewal = try renew(id, stream, until: deadline) else { return }
                response = renewal
                session.client.tokenWasAccepted()
            } catch {
                stream = nil
                if session.client.forgetToken(rejectedWith: error.message) { continue }
                switch error.code {
                case .deadlineExceeded: return
                case .unavailable:
                    session.client.moveOn(ifTurnedAwayWith: error)
                    try? await Task.sleep(for: reconnectPause)
                    continue
                default: throw CommandError(.badConnection, error.clientText)
                }
            }
            if response.ttl <= 0 { return }
            let ttl = Duration.seconds(min(response.ttl, longestTTL))
            deadline = ContinuousClock.now + ttl
            try session.print(response)
            try? await Task.sleep(for: ttl / 3)
        }
    }

    /// Sends one renewal and waits for the response; nil when the deadline has passed.
    static func renew(
        _ id: Int64, _ stream: BlockingStream, until deadline: ContinuousClock.Instant
    ) throws(RPCStatus) -> Etcdserverpb_LeaseKeepAliveResponse? {
        var request = Etcdserverpb_LeaseKeepAliveRequest()
        request.id = id
        stream.send(try ClusterClient.encode(request))
        let left = max(.zero, deadline - ContinuousClock.now)
        switch stream.receive(timeout: left.timeAmount) {
        case .message(let bytes): return try ClusterClient.decode(bytes)
        case .closed(let status, _):
            throw status.code == .ok ? RPCStatus(.unavailable, "the server ended the stream") : status
        case .timedOut: return nil
        }
    }
}
