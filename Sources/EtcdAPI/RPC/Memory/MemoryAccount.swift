import DequeModule
import NIOCore
import Synchronization

/// What one connection holds of the ``MemoryPool``, and what it waits for. It outlives the connection while a queue holds one
/// of its calls, so a client gains nothing if it cancels them.
///
/// Unchecked: the event loop is the owner. Other threads may only call ``release(_:)``.
package final class MemoryAccount: MemoryWaiters, @unchecked Sendable {
    /// What a call can wait for. Each has its own queue, and earlier cases are served first.
    enum Demand: Int, CaseIterable {
        /// The next message of a stream whose client has read all earlier ones.
        case message
        /// The response of a unary call, or a chunk of a range.
        case response
        /// The next message of a stream whose client is behind.
        case furtherMessage
        /// The working memory of a read that needs much of it.
        case largeRead
        /// The message of a request, by its size. Shorter ones can pass longer ones.
        case smallBody, mediumBody, largeBody

        private static let maxMediumBytes = 256 << 10

        init(bodyBytes: Int) {
            self =
                bodyBytes <= RPCServerConfiguration.largeMessageBytes
                ? .smallBody : bodyBytes <= Self.maxMediumBytes ? .mediumBody : .largeBody
        }

        var kind: MemoryKind {
            switch self {
            case .message, .response, .furtherMessage: .responses
            case .largeRead: .reads
            case .smallBody, .mediumBody, .largeBody: .bodies
            }
        }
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
    /// Reads and writes of the connection that wait in the ``Scheduler``. The server then holds the connection up, not its client.
    var scheduledTransfers = 0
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
            // A loop without connections has no sweep that would report this.
            if loop.statistics.connectionsOpen == 0 { loop.memory.report() }
        } else if !loop.hasClosed {
            loop.eventLoop.execute { [self] in release(held) }
        }
    }

    func subtract(_ held: MemoryUsage) {
        if held.calls != 0 { add(-held.calls, as: .calls) }
        if held.bodies != 0 { add(-held.bodies, as: .bodies) }
        if held.reads != 0 { add(-held.reads, as: .reads) }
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
        case .largeRead: share.allowsLargeRead && hasCapacity(for: .response)
        case .smallBody, .mediumBody, .largeBody: share.allowsBody(isLong: demand == .largeBody)
        }
    }

    // MARK: Waits

    var hasWaiters: Bool { queues.contains { $0.count > 0 } }

    var isWaitingForBodies: Bool { Demand.allCases.contains { $0.kind == .bodies && isWaiting(for: $0) } }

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
                let flow = Flow(
                    client: client, requestClass: .normal, isLarge: [.mediumBody, .largeBody].contains(demand))
                loop.noteDelay(of: flow, for: .memory, since: waiter.since)
                resume()
                return true
            }
        }
        return false
    }

    // MARK: Eviction

    /// Whether a queue for this kind has not moved since the last sweep. A stream that is behind waits only for its own client.
    func isStarved(of kind: MemoryKind, now: NIODeadline) -> Bool {
        hasWaiters
            && Demand.allCases.contains { demand in
                demand.kind == kind && demand != .furtherMessage && isWaiting(for: demand)
                    && queues[demand.rawValue].movedAt + loop.configuration.sweepInterval <= now
            }
    }

    /// Asks for evictions if this connection waits for others: those of its client, or else those of all clients.
    func reportStarvation(now: NIODeadline) {
        guard hasWaiters else { return }
        let end = now + loop.configuration.sweepInterval * 2
        for kind in MemoryKind.allCases
        where usage[kind] <= MemoryShare.reservedBytesPerConnection && isStarved(of: kind, now: now) {
            if client.memory[kind] >= MemoryShare.reservedBytesPerClient {
                client.starvation.note(kind, until: end)
            } else {
                loop.memory.pool.starvation.withLock { $0.note(kind, until: end) }
            }
        }
    }

    /// Whether another connection waits for memory of this kind that this one holds, while it is up to its client to continue.
    func starvesOthers(of kind: MemoryKind, now: NIODeadline) -> Bool {
        usage[kind] > 0 && scheduledTransfers == 0
            && (client.starvation.includes(kind, at: now)
                || loop.memory.pool.starvation.withLock { $0.includes(kind, at: now) })
    }

    /// Whether the connection must be closed, so that others get its memory.
    ///
    /// - Parameter stalledSince: since when its client has read or sent nothing; nil if the server does not wait for that.
    func mustEvict(now: NIODeadline, stalledSince: () -> NIODeadline?) -> Bool {
        guard starvesOthers(of: .responses, now: now) || starvesOthers(of: .bodies, now: now),
            let since = stalledSince()
        else { return false }
        return since + loop.configuration.evictionTimeout <= now
    }
}

/// What one request adds to the ``MemoryAccount`` of its connection. It is released with its owner at the latest.
struct MemoryCharge: ~Copyable {
    /// Nil for the server's own requests, which nobody pays for.
    private(set) var account: MemoryAccount?
    private(set) var held = MemoryUsage()
    /// The part of `held.calls` that belongs to incomplete messages.
    private var incompleteBytes = 0

    init(_ account: MemoryAccount? = nil) { self.account = account }

    deinit { if held.total > 0 { account?.release(held) } }

    /// Whether memory is reserved for the whole message of the request.
    var hasBody: Bool { held.bodies > 0 }

    /// Whether the request must be rejected, because its connection holds too much.
    var isExceeded: Bool { !hasBody && account?.isExceeded == true }

    /// Releases everything. Further charges go to `next`.
    @inline(__always)
    mutating func reset(to next: MemoryAccount?) {
        account?.subtract(held)
        held = MemoryUsage()
        incompleteBytes = 0
        account = next
    }

    @inline(__always)
    mutating func add(_ bytes: Int, as kind: MemoryKind) {
        if bytes == 0 { return }
        held[kind] += bytes
        account?.add(bytes, as: kind)
    }

    @inline(__always)
    mutating func set(_ kind: MemoryKind, to bytes: Int) { add(bytes - held[kind], as: kind) }

    /// Notes how many bytes have arrived that no handler has taken. A reservation includes them.
    mutating func setIncomplete(_ bytes: Int) {
        let charged = hasBody ? 0 : bytes
        add(charged - exchange(&incompleteBytes, with: charged), as: .calls)
    }

    /// Reserves memory for a message, and for the copy that the handler makes of it.
    mutating func reserveBody(_ bytes: Int) {
        set(.bodies, to: 2 * bytes)
        setIncomplete(0)
    }

    /// Charges a whole message that a unary handler gets. A compressed one can have outgrown its reservation.
    mutating func addMessage(_ bytes: Int) { add(max(0, bytes - held.bodies), as: .calls) }
}
