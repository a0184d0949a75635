// A connection is unauthenticated while the server requires a login and no call on the connection has proved an
// identity. Such connections get a small share of memory (here) and of time (`TurnBudget`).

import NIOConcurrencyHelpers
import NIOCore

/// Whether one connection is unauthenticated, and how much memory it holds in that state.
package final class ClientShare: @unchecked Sendable {
    // Unchecked: only the event loop uses `isTrusted` and `owedTime`. The lock of `UnauthenticatedMemory` guards the
    // other properties.
    let loop: ServerLoop
    /// Time that requests used after a wait. It is charged to the connection's next turn.
    var owedTime = TimeAmount.zero
    private var isTrusted = false
    private var bytes = 0
    private var hasClosed = false

    init(_ loop: ServerLoop) { self.loop = loop }

    var isUnauthenticated: Bool { !isTrusted && loop.loginPolicy?.requiresLogin == true }

    /// Whether the connection has ended. Any thread may read this.
    package var isClosed: Bool { loop.unauthenticatedMemory.lock.withLock { hasClosed } }

    /// Whether the connection holds less than its guaranteed minimum.
    var isBelowAssured: Bool {
        loop.unauthenticatedMemory.lock.withLock { bytes } < loop.configuration.assuredBytesPerUnauthenticatedClient
    }

    /// From now on, the connection has the limits of an ordinary client. Its memory no longer counts towards the limit
    /// for unauthenticated clients.
    func trust() {
        isTrusted = true
        release(.max)
    }

    func closed() { loop.unauthenticatedMemory.lock.withLock { hasClosed = true } }

    /// Unauthenticated clients that have used up their memory must not keep a new client from logging in. So each
    /// connection has a small guaranteed minimum, and may exceed that by one item, such as a page.
    fileprivate func take(_ count: Int) -> Bool {
        let (memory, limits) = (loop.unauthenticatedMemory, loop.configuration)
        return memory.lock.withLock {
            let fits =
                bytes + count <= limits.maxBytesPerUnauthenticatedClient
                && memory.bytes + count <= limits.maxUnauthenticatedBytes
            guard fits || bytes < limits.assuredBytesPerUnauthenticatedClient else { return false }
            bytes += count
            memory.bytes += count
            return true
        }
    }

    fileprivate func release(_ count: Int) {
        let memory = loop.unauthenticatedMemory
        memory.lock.withLock {
            let released = min(count, bytes)
            bytes -= released
            memory.bytes -= released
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
