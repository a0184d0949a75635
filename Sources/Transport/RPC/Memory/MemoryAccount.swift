import DequeModule
import NIOCore

/// What one connection holds of the ``MemoryPool``, and what it waits for. It outlives the connection while a queue holds one
/// of its calls, so a client gains nothing if it cancels them.
///
/// Unchecked: the event loop is the owner. Other threads may only call ``release(_:)``.
package final class MemoryAccount: MemoryWaiters, @unchecked Sendable {
    /// What a call can wait for. Each has its own queue, and earlier cases are served first.
    enum Demand: Int, CaseIterable {
        /// The next message of a stream whose client has read all earlier ones.
        case message
        /// The response of a unary call.
        case response
        /// The next message of a stream whose client is behind.
        case furtherMessage
        case smallBody
        case largeBody
    }

    /// A place in a queue. A call has at most one, which bounds the queues.
    final class Waiter {
        let demand: Demand
        fileprivate let since: NIODeadline
        /// Nil once the wait has ended.
        fileprivate var resume: (() -> Void)?

        fileprivate init(_ demand: Demand, since: NIODeadline, _ resume: @escaping () -> Void) {
            self.demand = demand
            self.since = since
            self.resume = resume
        }
    }

    private struct Queue {
        var waiters: Deque<Waiter> = []
        /// The waiters that have not been cancelled.
        var count = 0
        /// When the queue began or last moved.
        var movedAt = NIODeadline.uptimeNanoseconds(0)
    }

    let loop: ServerLoop
    private(set) var usage = MemoryUsage()
    var isEnqueued = false
    /// By ``Demand``. Most connections never wait, and have none.
    private var queues: [Queue] = []

    /// The user of the connection's latest call, or else its address. It pays for all that the connection holds.
    var client: Client {
        didSet {
            for kind in MemoryKind.allCases {
                oldValue.memory[kind] -= usage[kind]
                client.memory[kind] += usage[kind]
            }
        }
    }

    init(_ loop: ServerLoop, client: Client) {
        self.loop = loop
        self.client = client
    }

    // MARK: Charges

    /// - Parameter bytes: negative to release them.
    @inline(__always)
    package func add(_ bytes: Int, as kind: MemoryKind) {
        loop.assertOwner()
        usage[kind] += bytes
        assert(usage[kind] >= 0, "\(client.name) holds \(usage[kind]) bytes of \(kind)")
        client.memory[kind] += bytes
        loop.memory.add(bytes, as: kind)
    }

    /// Any thread may call this, because any thread can drop the last reference to a call.
    func release(_ held: MemoryUsage) {
        if loop.eventLoop.inEventLoop {
            subtract(held)
        } else if !loop.hasClosed {
            loop.eventLoop.execute { [self] in subtract(held) }
        }
    }

    func subtract(_ held: MemoryUsage) {
        if held.calls != 0 { add(-held.calls, as: .calls) }
        if held.bodies != 0 { add(-held.bodies, as: .bodies) }
        if held.responses != 0 { add(-held.responses, as: .responses) }
        if held.subscriptions != 0 { add(-held.subscriptions, as: .subscriptions) }
    }

    // MARK: Capacity

    @inline(__always)
    var share: MemoryShare {
        let memory = loop.memory
        return MemoryShare(
            limit: memory.pool.limit, connections: memory.pool.connections.load(ordering: .relaxed),
            pool: memory.usage, client: client.memory, connection: usage, weight: client.weight)
    }

    /// Whether the client may add a watcher, or wait for another lock.
    package var allowsSubscription: Bool { share.allowsSubscription(isStream: false) }

    /// Whether further requests must be rejected.
    var isExceeded: Bool { share.isExceeded(by: .calls) }

    func hasCapacity(for demand: Demand) -> Bool {
        switch demand {
        case .message, .furtherMessage: share.allowsResponse(isBehind: demand == .furtherMessage)
        case .response:
            // The other half is for responses that have been begun.
            usage.responses <= loop.configuration.maxBufferedBytesPerConnection / 2
                && share.allowsResponse(isBehind: false)
        case .smallBody, .largeBody: share.allowsBody
        }
    }

    // MARK: Waits

    var hasWaiters: Bool { queues.contains { $0.count > 0 } }

    func isWaiting(for demand: Demand) -> Bool { !queues.isEmpty && queues[demand.rawValue].count > 0 }

    /// Calls `resume` when there is capacity and the earlier waiters have had theirs, never before this call returns.
    func wait(for demand: Demand, then resume: @escaping () -> Void) -> Waiter {
        if queues.isEmpty { queues = Demand.allCases.map { _ in Queue() } }
        if !isWaiting(for: demand) { queues[demand.rawValue].movedAt = loop.now }
        let waiter = Waiter(demand, since: loop.now, resume)
        queues[demand.rawValue].waiters.append(waiter)
        queues[demand.rawValue].count += 1
        loop.memory.enqueue(self)
        return waiter
    }

    /// Ends a wait. Returns what would have been called; nil if the wait had ended already.
    func remove(_ waiter: Waiter) -> (() -> Void)? {
        guard let resume = waiter.resume.take() else { return nil }
        let index = waiter.demand.rawValue
        queues[index].count -= 1
        // Cancelled waiters are removed together once they are the majority.
        if queues[index].waiters.count > 2 * queues[index].count {
            queues[index].waiters.removeAll { $0.resume == nil }
        }
        return resume
    }

    func resumeNextWaiter() -> Bool {
        for demand in Demand.allCases where isWaiting(for: demand) && hasCapacity(for: demand) {
            while let waiter = queues[demand.rawValue].waiters.popFirst() {
                guard let resume = remove(waiter) else { continue }
                loop.now = .now()
                queues[demand.rawValue].movedAt = loop.now
                let flow = Flow(client: client, requestClass: .normal, isLarge: demand == .largeBody)
                loop.noteDelay(of: flow, for: .memory, since: waiter.since)
                resume()
                return true
            }
        }
        return false
    }

    // MARK: Eviction

    /// Tells the pool if a queue has not moved since the last sweep. Only a connection that works may call this.
    func reportStarvation(now: NIODeadline) {
        if queues.isEmpty { return }
        let interval = loop.configuration.sweepInterval
        let isStarved = Demand.allCases.contains { demand in
            // A stream that is behind waits for its own client. So does a message behind others of its connection.
            let waitsForItself =
                switch demand {
                case .message, .response: false
                case .furtherMessage: true
                case .smallBody, .largeBody: usage.bodies > 0
                }
            return !waitsForItself && isWaiting(for: demand) && queues[demand.rawValue].movedAt + interval <= now
        }
        if isStarved { loop.memory.pool.noteStarvation(until: now + interval + interval) }
    }

    /// Whether something that has made no progress since that time must give its memory to others.
    func mustEvict(stalledSince: NIODeadline, now: NIODeadline) -> Bool {
        stalledSince + loop.configuration.evictionTimeout <= now && loop.memory.pool.hasStarvation(at: now)
    }
}
