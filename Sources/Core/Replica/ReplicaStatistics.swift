/// Counters since the start, for metrics.
package struct ReplicaStatistics: Sendable {
    package static let zero = ReplicaStatistics()

    package var leaderChanges: UInt64 = 0
    package var failedProposals: UInt64 = 0
    /// Bytes of all commands that requests have proposed.
    package var proposedBytes: UInt64 = 0
    /// Read index rounds that were rejected or ended by a change of leader.
    package var failedReads: UInt64 = 0
    /// Read index rounds that were not confirmed in time.
    package var slowReads: UInt64 = 0
    /// Heartbeats that this leader sent more than two intervals after the previous ones.
    package var lateHeartbeats: UInt64 = 0
    package var leasesGranted: UInt64 = 0
    package var compactionSteps: UInt64 = 0
    package var leasesRevoked: UInt64 = 0
    package var leasesExpired: UInt64 = 0
    package var leasesRenewed: UInt64 = 0
    /// Peer messages that Raft rejected.
    package var rejectedMessages: UInt64 = 0
    /// How often this member has found damage in its database, and has completed a repair.
    package var damageFindings: UInt64 = 0
    package var repairs: UInt64 = 0
    /// Running hashes of members that this member has compared as leader.
    package var hashComparisons: UInt64 = 0
    package var snapshotsInstalled: UInt64 = 0
    /// How often this member resigned as leader because its disk stalled.
    package var stallResignations: UInt64 = 0
}
