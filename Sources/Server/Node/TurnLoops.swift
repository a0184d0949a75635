import MoonraftRaftCore

/// An event loop that can run turns. Any thread.
package protocol TurnLoop: AnyObject, Sendable {
    /// Whether the caller runs on this loop.
    var isCurrent: Bool { get }
    /// Makes the loop call `Node.runTurns`.
    func wakeForTurn()
}

/// The loops that send what a sync releases. Such a loop must wake up after the sync anyway, so it runs the next turn
/// too. The state of the replica then stays in the cache of one core. Without a loop, the log thread runs that turn.
package struct TurnLoops: Sendable {
    /// The loop of all clients; nil if there are several.
    var clients: (any TurnLoop)?
    /// The loop of the connections to other members.
    var peers: (any TurnLoop)?

    package init(clients: (any TurnLoop)? = nil, peers: (any TurnLoop)? = nil) {
        self.clients = clients
        self.peers = peers
    }

    /// Whether the calling thread may write the log itself, which saves two wake-ups. It can do nothing else meanwhile.
    ///
    /// - Parameter hasOtherWork: whether other requests or inputs are waiting.
    func mayWaitForDisk(isLogIdleAndQuick: Bool, role: Role, hasPeers: Bool, hasOtherWork: Bool) -> Bool {
        guard isLogIdleAndQuick else { return false }
        guard hasPeers else { return !hasOtherWork }
        // If the disk hangs, a loop with clients must still send them to other members. The peer loop has none, and the
        // leader waits for a follower's sync before it sends more. A leader must keep its heartbeats going.
        return peers?.isCurrent == true && (role == .follower || !hasOtherWork)
    }
}
