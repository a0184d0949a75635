import FoundationEssentials
import Glibc
import Wire

/// `lock`: holds a named lock until a signal arrives, or while a program runs.
enum LockCommand {
    static let command = Command(
        name: "lock", usage: "lock <lockname> [exec-command arg1 arg2 ...]", summary: "Acquires a named lock",
        flags: [Flag("ttl", .integer(10), "timeout for session")],
        run: run)

    @Sendable private static func run(_ invocation: Invocation) async throws(CommandError) {
        guard let name = invocation.arguments.first else {
            throw .badArguments("lock takes one lock name argument and an optional command to execute")
        }
        let program = Array(invocation.arguments.dropFirst())
        let session = try Session(invocation, printing: Etcdserverpb_RangeResponse.self)
        Interruption.catchSignals()
        let lease = try await SessionLease(seconds: invocation.integer("ttl"), session)
        var request = V3lockpb_LockRequest()
        request.name = Data(name)
        request.lease = lease.id
        let lock: V3lockpb_LockResponse
        do throws(CommandError) {
            lock = try await WaitingCall(session: session, lease: lease).answer(.lock, request)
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
            program,
            adding: [
                "ETCD_LOCK_KEY=\(String(decoding: lock.key, as: UTF8.self))", "ETCD_LOCK_REV=\(lock.header.revision)",
            ])
        try await lease.revoke(session)
        if let failure {
            session.warn("Error: \(failure.reason)")
            exit(failure.code)
        }
    }
}

extension Session {
    /// The key that shows the place in a queue.
    func pair(_ key: Data, lostText: String) async throws(CommandError) -> Etcdserverpb_RangeResponse {
        var request = Etcdserverpb_RangeRequest()
        request.key = key
        let reply: Etcdserverpb_RangeResponse = try await call(.range, request)
        if reply.kvs.isEmpty { throw CommandError(.error, lostText) }
        return reply
    }
}
