/// How a leader trades messages for latency. Every choice is safe, and the host may change it at any time.
package struct ReplicationPolicy: Sendable {
    /// Whether new entries wait until the earlier ones are committed. They then share one message to each member and
    /// one sync there, but take up to one commit longer.
    package var gathersEntries = false
    /// Whether followers may commit before the leader (RaftCore+CommitOffers.swift). Reads then wait for these entries.
    package var offersCommits = false
    /// Whether a heartbeat round for reads may begin while another is in flight.
    package var overlapsReadRounds = false
}
