import NIOCore
import NIOPosix
import Synchronization

/// A value that arrives once. Unlike with a task or a future, each waiter can give up on its own.
package final class OneShot<Value: Sendable>: Sendable {
    private struct State {
        var value: Value?
        var waiters: [Int: AsyncStream<Value>.Continuation] = [:]
        var lastID = 0
    }

    private let state = Mutex(State())

    package init() {}

    package var value: Value? { state.withLock { $0.value } }

    /// Only the first call counts.
    package func resolve(_ value: Value) {
        let waiters = state.withLock { state -> [AsyncStream<Value>.Continuation] in
            guard state.value == nil else { return [] }
            state.value = value
            return Array(state.waiters.values)
        }
        for waiter in waiters { waiter.yield(value) }
    }

    /// Nil if the deadline passes first or the task is cancelled.
    @discardableResult
    package func wait(until deadline: ContinuousClock.Instant? = nil) async -> Value? {
        if let value { return value }
        let (stream, continuation) = AsyncStream<Value>.makeStream()
        let id = state.withLock { state in
            state.lastID += 1
            state.waiters[state.lastID] = continuation
            if let value = state.value { continuation.yield(value) }
            return state.lastID
        }
        let timer = deadline.map {
            MultiThreadedEventLoopGroup.singleton.any().schedule(at: $0) { continuation.finish() }
        }
        defer {
            timer?.cancel()
            _ = state.withLock { $0.waiters.removeValue(forKey: id) }
        }
        return await stream.first { _ in true }
    }
}
