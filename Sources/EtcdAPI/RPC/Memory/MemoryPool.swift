import Synchronization

/// The memory that a server has for its clients, on all event loops. Any thread may use it.
///
/// The pool only counts. Each connection has a ``MemoryAccount``, and ``MemoryShare`` decides what that may take.
package final class MemoryPool: Sendable {
    private let currentLimit: @Sendable () -> Int
    private let limitBytes: Atomic<Int>
    private let calls = Atomic(0)
    private let bodies = Atomic(0)
    private let reads = Atomic(0)
    private let responses = Atomic(0)
    private let subscriptions = Atomic(0)
    /// Set while even clients that hold little get no memory.
    let starvation = Mutex(Starvation())
    /// The open connections of all event loops.
    let connections = Atomic(0)
    /// What unauthenticated connections hold together. It has a limit of its own (``ClientShare``).
    let unauthenticatedBytes = Mutex(0)

    /// - Parameter limit: returns the size of the pool in bytes. Event loops call it about once a second.
    package init(limit: @escaping @Sendable () -> Int) {
        currentLimit = limit
        limitBytes = Atomic(limit())
    }

    package var limit: Int { limitBytes.load(ordering: .relaxed) }

    /// What the event loops have reported.
    package var usage: MemoryUsage {
        MemoryUsage(
            calls: calls.load(ordering: .relaxed), bodies: bodies.load(ordering: .relaxed),
            reads: reads.load(ordering: .relaxed),
            responses: responses.load(ordering: .relaxed), subscriptions: subscriptions.load(ordering: .relaxed))
    }

    func updateLimit() { limitBytes.store(currentLimit(), ordering: .relaxed) }

    func add(_ change: MemoryUsage) {
        calls.add(change.calls, ordering: .relaxed)
        bodies.add(change.bodies, ordering: .relaxed)
        reads.add(change.reads, ordering: .relaxed)
        responses.add(change.responses, ordering: .relaxed)
        subscriptions.add(change.subscriptions, ordering: .relaxed)
    }
}

/// What a client uses memory for. The kinds share one pool. They are counted apart because each has its own form of
/// back-pressure, and because requests that wait must not block the responses that would end their wait.
package enum MemoryKind: CaseIterable, Sendable {
    /// Unary calls, and request bytes that have arrived without a reservation.
    case calls
    /// Reservations for the messages of requests, which the client sends afterwards.
    case bodies
    /// The working memory of large read-only transactions, until their responses begin.
    case reads
    /// Responses and events that the client has not read.
    case responses
    /// What stays until the client ends it: streams, watchers, and calls that wait for a lock.
    case subscriptions
}

/// Bytes of each ``MemoryKind``.
package struct MemoryUsage: Equatable, Sendable {
    var calls = 0
    var bodies = 0
    var reads = 0
    var responses = 0
    var subscriptions = 0

    var total: Int { calls + bodies + reads + responses + subscriptions }

    package internal(set) subscript(kind: MemoryKind) -> Int {
        @inline(__always) get {
            switch kind {
            case .calls: calls
            case .bodies: bodies
            case .reads: reads
            case .responses: responses
            case .subscriptions: subscriptions
            }
        }
        @inline(__always) set {
            switch kind {
            case .calls: calls = newValue
            case .bodies: bodies = newValue
            case .reads: reads = newValue
            case .responses: responses = newValue
            case .subscriptions: subscriptions = newValue
            }
        }
    }
}

/// Decides what one connection may take from the ``MemoryPool``. All amounts are bytes.
///
/// The rule is that of dynamic thresholds (Choudhury and Hahne, 1998): a client may hold a multiple of what is still free. So
/// nobody waits while much is free, and something always remains for clients that hold little. A connection counts its own
/// bytes twice. It therefore stops before its client does, and leaves something for the client's other connections.
struct MemoryShare {
    /// The approximate memory of a call and of the objects that serve it.
    static let callBytes = 1536
    /// A connection may hold this much of calls, and of responses, whatever the others hold.
    static let reservedBytesPerConnection = 32 << 10
    /// A client that holds less of a kind gets more even if the other kinds have left nothing free.
    static let reservedBytesPerClient = 128 << 10
    /// A read is large if it needs more working memory than this.
    static let largeReadBytes = 1 << 20
    /// More free memory than this allows no longer queues, because they would only add latency.
    private static let maxUsefulBytes = 512 << 20

    /// Divisors of the free memory. Requests get little, because the log cannot take more of them at a time.
    private static let callDivisor = 2
    private static let bodyDivisor = 8
    private static let largeReadDivisor = 2
    /// Multiples of it. Subscriptions get much, because they cannot wait.
    private static let watcherMultiple = 8
    private static let streamMultiple = 16

    var limit: Int
    /// The open connections of all clients.
    var connections = 1
    /// What all clients hold.
    var pool = MemoryUsage()
    /// What the connection's client holds on this event loop.
    var client = MemoryUsage()
    var connection = MemoryUsage()
    /// The weight of the client.
    var weight = 1.0

    /// Back-pressure takes a round trip. The last quarter of the pool is for what arrives meanwhile.
    private var headroom: Int { limit / 4 }

    private var maxSubscriptions: Int { limit / 3 * 2 }

    /// It is negative while the headroom is in use.
    var free: Int { min(limit - headroom - pool.total, Self.maxUsefulBytes) }

    /// What the connection may send before the server has seen any of it.
    var inFlightBytes: Int { headroom / max(1, connections) }

    /// Whether the connection may go on sending requests without reservations.
    var allowsCalls: Bool {
        connection.calls <= Self.reservedBytesPerConnection
            || client.calls + connection.calls <= free / Self.callDivisor
    }

    /// Whether the connection may reserve memory for another message. Its only one has a higher threshold, and a still higher
    /// one if it is short. So it does not wait for the slow uploads of other connections.
    func allowsBody(isLong: Bool) -> Bool {
        let divisor = connection.bodies > 0 ? Self.bodyDivisor : isLong ? Self.bodyDivisor / 2 : Self.bodyDivisor / 4
        return Double(client.bodies + connection.bodies) <= Double(free / divisor) * weight
            || (client.bodies < Self.reservedBytesPerClient && pool.bodies < limit / 2)
    }

    /// Whether the connection may get another response, of any size.
    ///
    /// - Parameter isBehind: whether the stream has unread responses. Such streams stop before the others of their connection.
    func allowsResponse(isBehind: Bool) -> Bool {
        client.responses + (isBehind ? 2 : 1) * connection.responses <= free
            || (client.responses < Self.reservedBytesPerClient && pool.responses < limit - headroom)
    }

    /// Whether a large read may begin. It can hold its memory for a long time, so no client is guaranteed one: with one on each
    /// event loop, a client could fill the pool. But one may begin if only the other kinds fill it, such as the waiting requests.
    var allowsLargeRead: Bool { pool.reads <= max(free / Self.largeReadDivisor, 0) }

    /// Whether the client may add a subscription. One that does not fit is rejected, because no wait would end. So only
    /// other subscriptions count here: the other kinds give way by back-pressure.
    ///
    /// - Parameter isStream: streams have the higher threshold, so that a client with too many watchers can renew its leases.
    func allowsSubscription(isStream: Bool) -> Bool {
        client.subscriptions / (isStream ? Self.streamMultiple : Self.watcherMultiple) <= maxSubscriptions
            - pool.subscriptions
            || (client.subscriptions < Self.reservedBytesPerClient && pool.subscriptions < limit - headroom)
    }

    /// Whether back-pressure has failed: the whole pool is in use, and this connection or its client is a cause.
    func isExceeded(by kind: MemoryKind) -> Bool {
        pool.total > limit && (connection[kind] > limit / max(1, connections) || client[kind] > headroom)
    }
}
