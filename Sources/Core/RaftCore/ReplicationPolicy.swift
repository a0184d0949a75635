/// How a leader trades messages for latency. Every choice is safe, and the host may change it at any time.
package struct ReplicationPolicy: Sendable {
    /// Which entries a leader offers to its followers.
    package enum CommitOffers: Sendable, CaseIterable {
        case off
        /// Entries that a quorum has without this follower.
        case committed
        /// Also entries whose quorum lacks only this follower. Reads must then wait for them.
        case completingQuorum
    }

    /// Whether new entries wait until the earlier ones are committed. They then share one message to each member and
    /// one sync there, but take up to one commit longer.
    package var gathersEntries = false
    package var commitOffers = CommitOffers.off
    /// Whether a heartbeat round for reads may begin while another is in flight.
    package var overlapsReadRounds = false
    /// Whether to send the messages of RaftCore+SlowDisk.swift. All members must know them.
    package var sendsNotices = false
}
