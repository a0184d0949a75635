import ArgumentParser
import FoundationEssentials
import Glibc
import MoonraftWire

/// `lock`: holds a named lock until a signal arrives, or while a program runs.
struct LockCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "lock", abstract: "Acquires a named lock.",
        discussion: """
            EXAMPLES:
              # Hold a lock until Ctrl-C
              moonctl lock backup
              # Only one machine runs this at a time
              moonctl lock backup -- /usr/local/bin/backup --all
            """)

    @Argument(help: "The name of the lock.") var name: RawArgument
    @Argument(help: "A program to run while the lock is held.") var program: [RawArgument] = []
    @Option(help: "Timeout for the session, in seconds. (default: 10)", transform: GoNumber.integer) var ttl: Int64 = 10
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: Etcdserverpb_RangeResponse.self)
        Interruption.catchSignals()
        let lease = try await SessionLease(seconds: ttl, session)
        var request = V3lockpb_LockRequest()
        request.name = Data(name.bytes)
        request.lease = lease.id
        let lock: V3lockpb_LockResponse
        do throws(CommandError) {
            lock = try await WaitingCall(session: session, lease: lease).call(.lock, request)
        } catch {
            // The next process in the queue must not wait for this one.
            try? await lease.revoke(session)
            throw error
        }

        if program.isEmpty {
            try session.print(try await session.pair(lock.key, lostText: "lock lost on init"))
            try await Interruption.wait(with: lease)
            return try await lease.revoke(session)
        }
        let failure = await ChildProcess.runAside(
            program.map(\.bytes),
            adding: [
                "ETCD_LOCK_KEY=\(String(decoding: lock.key, as: UTF8.self))", "ETCD_LOCK_REV=\(lock.header.revision)",
            ])
        try await lease.revoke(session)
        if let failure {
            session.warn("Error: \(failure.reason)")
            Glibc.exit(failure.code)
        }
    }
}

extension Session {
    /// The key that holds the position in a queue.
    func pair(_ key: Data, lostText: String) async throws(CommandError) -> Etcdserverpb_RangeResponse {
        var request = Etcdserverpb_RangeRequest()
        request.key = key
        let response: Etcdserverpb_RangeResponse = try await call(.range, request)
        if response.kvs.isEmpty { throw CommandError(.error, lostText) }
        return response
    }
}
