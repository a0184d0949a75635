// A connection is unauthenticated while the server requires a login and no call on the connection has proved an
// identity. Such connections get a small share of memory (here) and of time (`QuantumBudget`).

import MoonraftBase
import NIOConcurrencyHelpers
import NIOCore
import Synchronization

/// Whether one connection is unauthenticated, and how much memory it holds in that state.
package final class ClientShare: @unchecked Sendable {
    // Unchecked: the event loop is the owner of all variables. A call can end on any thread, so the
    // rest is locked.
    let loop: ServerLoop
    let memory: MemoryAccount
    let address: Client
    let acceptedAt = NIODeadline.now()
    /// It is made when an operator first lists the connection.
    private lazy var connectionID = ConnectionSummary.makeID()
    /// Time that requests used after a wait. It is charged to the connection's next quantum.
    var unchargedTime = TimeAmount.zero
    private var isTrusted = false
    private let bytes = Mutex(0)
    private let hasClosed = Atomic(false)

    init(_ loop: ServerLoop, peer: PeerAddress = PeerAddress(nil)) {
        self.loop = loop
        address = loop.clients.client(at: peer)
        memory = MemoryAccount(loop, client: address)
    }

    /// The user of its latest call, or else its address.
    var client: Client { memory.client }

    /// The flow in which the connection's socket is read and written.
    var flow: Flow { Flow(client: client, requestClass: .transfer) }

    /// Reads or writes the socket when the client has its turn.
    func scheduleTransfer(_ work: @escaping () -> Void) {
        memory.scheduledTransfers += 1
        loop.scheduler.add(to: flow) { [memory] in
            memory.scheduledTransfers -= 1
            work()
        }
    }

    var isUnauthenticated: Bool { !isTrusted && loop.loginPolicy?.requiresLogin == true }

    /// Whether the connection has ended. Any thread may read this.
    package var isClosed: Bool { hasClosed.load(ordering: .relaxed) }

    /// Whether the connection holds less than its guaranteed minimum.
    var isBelowReserved: Bool {
        bytes.withLock { $0 } < loop.configuration.reservedBytesPerUnauthenticatedClient
    }

    /// From now on, the connection has the limits of an ordinary client. Its memory no longer counts towards the limit
    /// for unauthenticated clients.
    func trust() {
        loop.assertOwner()
        isTrusted = true
        release(.max)
    }

    func summary(of peer: PeerAddress, lastReadAt: NIODeadline, openCalls: Int) -> ConnectionSummary {
        ConnectionSummary(
            id: connectionID, peer: peer, user: client.user, acceptedAt: acceptedAt, lastReadAt: lastReadAt,
            openCalls: openCalls)
    }

    func closed() { hasClosed.store(true, ordering: .relaxed) }

    /// Unauthenticated clients that have used up their memory must not keep a new client from logging in. So each
    /// connection has a small guaranteed minimum, and may exceed that by one item, such as a page.
    fileprivate func take(_ count: Int) -> Bool {
        let limits = loop.configuration
        return bytes.withLock { own in
            loop.memory.pool.unauthenticatedBytes.withLock { all in
                let fits =
                    own + count <= limits.maxBytesPerUnauthenticatedClient
                    && all + count <= limits.maxUnauthenticatedBytes
                guard fits || own < limits.reservedBytesPerUnauthenticatedClient else { return false }
                own += count
                all += count
                return true
            }
        }
    }

    fileprivate func release(_ count: Int) {
        bytes.withLock { own in
            let released = min(count, own)
            own -= released
            loop.memory.pool.unauthenticatedBytes.withLock { $0 -= released }
        }
    }
}

/// The memory that one unauthenticated request holds. It only grows, and is released with the last reference to it.
///
/// A request may outlive its stream, for example in the queue for passwords. Every such queue holds the call, and the
/// call holds its reservation. So a client gains nothing if it cancels its calls.
final class Reservation {
    let share: ClientShare
    /// Whether the credentials of the request have been checked.
    var hasAskedForIdentity = false
    private var bytes = 0

    init(_ share: ClientShare) { self.share = share }

    deinit { share.release(bytes) }

    /// Returns false if the connection is unauthenticated and has no room for `count` more bytes.
    func add(_ count: Int) -> Bool {
        guard share.isUnauthenticated else { return true }
        guard share.take(count) else { return false }
        bytes += count
        return true
    }
}

// Charges unauthenticated calls to the share of their connection.

/// Identifies clients for the server. The services of an event loop provide it.
package protocol ClientIdentifier: LoginPolicy {
    /// Whether the metadata or the certificate of a call proves an identity. It does not wait and reads no message.
    func identifies(_ call: ServerCall) -> Bool
}

extension ServerCall {
    /// Whether the call began on an unauthenticated connection, and no call has proved an identity there since.
    @inline(__always)
    package var isFromUnauthenticatedClient: Bool { reservation?.share.isUnauthenticated == true }

    /// The share of the connection, if the call began while the connection was unauthenticated.
    package var unauthenticatedShare: ClientShare? { reservation?.share }

    /// Gives the call's connection the limits of an ordinary client.
    @inline(__always)
    package func trustConnection() { reservation?.share.trust() }

    /// Checks the credentials of an unauthenticated call. Returns false if its connection is still unauthenticated.
    package func proveIdentity() -> Bool {
        guard isFromUnauthenticatedClient else { return true }
        guard (loop.loginPolicy as? any ClientIdentifier)?.identifies(self) == true else { return false }
        trustConnection()
        return true
    }

    /// Charges memory to an unauthenticated client until nothing refers to the call any more. Returns false if there is
    /// no room.
    ///
    /// The first call of a client may be large, or one of thousands. So the server checks the credentials as soon as
    /// the connection needs more than its guaranteed minimum, and again before it rejects the call.
    @inline(__always)
    package func reserve(_ bytes: Int) -> Bool { reservation.map { reserve(bytes, $0) } ?? true }

    private func reserve(_ bytes: Int, _ reservation: Reservation) -> Bool {
        guard reservation.share.isUnauthenticated else { return true }
        if !reservation.hasAskedForIdentity, !reservation.share.isBelowReserved {
            reservation.hasAskedForIdentity = true
            return proveIdentity() || reservation.add(bytes)
        }
        return reservation.add(bytes) || proveIdentity()
    }

    /// For an unauthenticated client, the time of `work` counts like the time of its input.
    func chargingTime(_ work: () -> Void) {
        guard let share = unauthenticatedShare, share.isUnauthenticated else { return work() }
        let start = NIODeadline.now()
        work()
        share.unchargedTime = share.unchargedTime + (.now() - start)
    }

    /// Charges a new call with its metadata, if its connection is unauthenticated. Returns false if there is no room.
    @inline(__always)
    func join(_ share: ClientShare) -> Bool {
        guard share.isUnauthenticated else { return true }
        reservation = Reservation(share)
        return reserve(loop.configuration.unauthenticatedCallBytes + metadata.byteCount)
    }

    /// A placeholder for an unauthenticated HTTP/1 request while its body arrives. It has credentials and a
    /// reservation, but no method. Nil if the connection is authenticated.
    static func placeholder(_ share: ClientShare, _ peer: PeerAddress, authorization: String?) -> ServerCall? {
        guard share.isUnauthenticated else { return nil }
        let call = ServerCall(loop: share.loop)
        call.formerPeer = peer
        call.gateway.share = share
        call.reservation = Reservation(share)
        if let authorization {
            Array("authorization".utf8).withUnsafeBytes { name in
                Array(authorization.utf8).withUnsafeBytes { call.metadata.append(name: name, value: $0) }
            }
        }
        return call
    }
}

extension RPCStatus {
    package static let unauthenticatedLimit = RPCStatus(
        .resourceExhausted, "moonraft: too many calls or bytes of clients without a login")
}
