import Moonraft
import MoonraftWire

/// What `lock` and `elect` have in common.
enum QueuedLock {
    /// Waits in a queue until this process is the first or a signal arrives, and then runs `body`.
    static func acquire<Output: Sendable>(
        _ name: Key, value: Value = "", ttl: Int64, _ session: Session,
        _ body: @escaping @Sendable (Lock) async throws -> Output
    ) async throws(CommandError) -> Output {
        try await session.authenticate()
        Interruption.catchSignals()
        var queue = WaitQueue(session.client, name: name, value: value)
        queue.rejoins = false
        let entered = OneShot<Void>()
        do {
            return try await supervise { [queue] in
                // As in etcdctl.
                try await queue.withFirstPlace(ttl: .seconds(ttl > 0 ? ttl : 60)) { lock in
                    entered.resolve(())
                    return try await body(lock)
                }
            } by: {
                try await Interruption.wait()
                if entered.value == nil { throw CancellationError() }
            }
        } catch MoonraftError.Code.leaseLost {
            throw CommandError(.error, "session expired")
        } catch {
            throw CommandError(error)
        }
    }

    /// Prints the key of the lock, and keeps the lock until a signal arrives.
    static func hold(_ lock: Lock, _ session: Session) async throws {
        let response: Etcdserverpb_RangeResponse = try await session.call(
            .range, Etcdserverpb_RangeRequest.with { $0.key = lock.key.bytes })
        if response.kvs.isEmpty { throw CommandError(.error, "session expired") }
        try session.print(response)
        try await Interruption.wait()
    }
}
