import MoonraftRaftCore

/// The replica's state for handshakes.
struct Handshakes {
    var peerInfo: PeerInfo
    /// The newest command that each peer knows.
    var newestCommands: [NodeID: UInt8] = [:]
    /// Members whose Hello has not arrived yet; empty once this member participates.
    var awaited: [NodeID] = []
    var waitingSince: UInt64
    /// Whether the wait has been reported to the operator.
    var hasReportedWait = false
    /// When this member starts the first election of a new cluster; nil if it does not.
    var firstElectionAt: UInt64?
}
