import ArgumentParser
import Moonraft
import MoonraftGoText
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
