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
}
