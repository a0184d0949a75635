import MoonraftRaftCore

/// The replica's state for handshakes.
struct Handshakes {
    var peerInfo: PeerInfo
    /// What each peer said in its last Hello.
    var reported: [NodeID: PeerInfo] = [:]
    /// Members whose Hello has not arrived yet; empty once this member participates.
    var awaited: [NodeID] = []
    var waitingSince: UInt64
    /// Whether a member that takes part has admitted this one. It then cannot begin a cluster of its own.
    var hasMetCluster = false
    /// An awaited member that takes part in another cluster.
    var stranger: NodeID?
    /// Whether this process has begun with an empty log.
    var beganEmpty = false
    /// When a member of another cluster last dialled this sole voter as one of its own.
    var claimedAt: UInt64?
    /// Whether the wait has been reported to the operator.
    var hasReportedWait = false
    /// When this member starts the first election of a new cluster; nil if it does not.
    var firstElectionAt: UInt64?
}
