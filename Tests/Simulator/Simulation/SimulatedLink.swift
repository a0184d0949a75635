import MoonraftBase
import MoonraftRaftCore

/// A machine. One process at a time listens there, and the network connects addresses. They count from 1.
typealias Address = UInt64

/// The connection that a process dials to a peer and uses for its own messages.
final class SimulatedLink {
    let peer: MemberID
    /// The peer's process that has admitted the connection; nil while it is closed.
    var run: Int?
    /// When the peer last responded to a ping.
    var heardAt: Nanoseconds = 0
    /// Whether the dialler's Hello has changed since it was last sent.
    var needsHello = false

    init(peer: MemberID) { self.peer = peer }
}
