import MoonraftBase

/// The timing, protocol options and limits of a `RaftCore`. Times are in ticks of the host.
package struct RaftConfiguration: Sendable, Equatable {
    /// This member's id; never 0.
    package var id: MemberID

    /// A follower starts an election when it has heard from no leader for a random time in `electionTicks ..< 2 ×
    /// electionTicks`.
    package var electionTicks: Int = 10

    /// The leader's heartbeat interval; must be less than `electionTicks`.
    package var heartbeatTicks: Int = 1

    /// For this many election timeouts, a leader's data counts as a sign of life although no heartbeat arrives.
    static let maxTimeoutsWithoutHeartbeat = 4

    /// Ask for votes before raising the term. A member that was disconnected then returns without disturbing the
    /// cluster (thesis 9.6).
    package var preVote: Bool = true

    /// A leader without contact to a quorum steps down within an election timeout, and members with a working
    /// leader ignore candidates (thesis 4.2.3, 6.2).
    package var checkQuorum: Bool = true

    /// The payload of the entry with which a leader begins its term.
    package var firstEntry: [UInt8] = []

    /// Payload bytes in one append message. A larger single entry is still sent.
    package var maxEntriesBytesPerMessage: Int = 1 << 20

    /// Append messages in flight to one member. At this limit nothing more is sent until one is acknowledged, or
    /// reported as received.
    package var maxInflightMessages: Int = 256

    /// Payload bytes of the append messages in flight to one member. At this limit nothing more is sent until one is
    /// acknowledged, so the last message may exceed it. It must be below `maxRetainedBytes`; otherwise a member that
    /// merely uses its full window would need a snapshot. It also limits how far a member applies ahead of its own disk.
    package var maxInflightBytes: Int = 32 << 20

    /// Payload bytes proposed by this leader and not yet handed out for applying. At this limit proposals are
    /// rejected. One batch of any size is accepted when nothing is outstanding.
    package var maxUncommittedBytes: Int = 256 << 20

    /// New entries that a leader batches while earlier ones are not committed (``ReplicationPolicy/gathersEntries``). At this
    /// limit it writes and sends them.
    package var maxGatheredEntries: Int = 256

    /// Payload bytes of one proposal. Larger ones are rejected.
    package var maxEntryBytes: Int = 16 << 20

    /// Payload bytes handed out for applying in one `Ready`. The rest follows in the next ones.
    package var maxCommittedBytesPerReady: Int = 16 << 20

    /// Entries kept before the host's compaction point. A member that is further behind gets a snapshot.
    package var maxRetainedEntries: Int = 20_000

    /// Entries that a leader keeps before the compaction point for members that respond but lag or are receiving a
    /// snapshot. Without them a snapshot that takes longer than writing `maxRetainedEntries` would be outdated on
    /// arrival, and so would the next one.
    package var maxCatchUpEntries: Int = 400_000

    /// Payload bytes kept before the compaction point, regardless of the two limits above.
    package var maxRetainedBytes: Int = 64 << 20

    /// Read requests that wait for a quorum; further ones are rejected.
    package var maxPendingReads: Int = 10_000

    /// Responses that wait for the disk; further ones are dropped, as if the network had lost them.
    package var maxHeldMessages: Int = 65_536

    /// How much of the leader's own log a learner must have before it can become a voter, in percent (etcd: 90). 0
    /// disables the check.
    package var learnerPromotionPercent: Int = 90

    /// Makes the default configuration of member `id`.
    package init(id: MemberID) { self.id = id }

    /// The name of the first field with an invalid value; nil when all are valid.
    var firstInvalidField: String? {
        if id == 0 { return "id" }
        if heartbeatTicks < 1 { return "heartbeatTicks" }
        if electionTicks <= heartbeatTicks || electionTicks > 1 << 30 { return "electionTicks" }
        if maxEntriesBytesPerMessage < 1 { return "maxEntriesBytesPerMessage" }
        if maxInflightMessages < 1 { return "maxInflightMessages" }
        if maxInflightBytes < 1 { return "maxInflightBytes" }
        if maxUncommittedBytes < 1 { return "maxUncommittedBytes" }
        if maxEntryBytes < 1 { return "maxEntryBytes" }
        if maxCommittedBytesPerReady < 1 { return "maxCommittedBytesPerReady" }
        if maxRetainedEntries < 0 { return "maxRetainedEntries" }
        if maxCatchUpEntries < 0 { return "maxCatchUpEntries" }
        if maxRetainedBytes < 0 { return "maxRetainedBytes" }
        if maxPendingReads < 1 { return "maxPendingReads" }
        if maxHeldMessages < 1 { return "maxHeldMessages" }
        if !(0...100).contains(learnerPromotionPercent) { return "learnerPromotionPercent" }
        return nil
    }
}

extension RaftConfiguration {
    /// The last entry that the limits on the number of retained entries let `RaftCore.compactLog` delete.
    ///
    /// - Parameter followers: nil if this member does not know how far the others are.
    func compactionTarget(upTo limit: LogIndex, keepingFrom wanted: LogIndex?, followers: [Progress]?) -> LogIndex {
        func back(_ count: Int) -> LogIndex { limit - min(limit, UInt64(count)) }
        var target = back(maxRetainedEntries)
        if let followers {
            var slowest = LogIndex.max
            var slowestActive = LogIndex.max
            for peer in followers where peer.id != id {
                slowest = min(slowest, peer.match)
                if peer.isRecentlyActive { slowestActive = min(slowestActive, peer.reach) }
            }
            target = min(target, max(slowestActive, back(maxCatchUpEntries)))
            // Entries that every member has are no longer needed.
            target = max(target, min(limit, slowest))
        }
        if let wanted {
            // Tiny entries take much more memory than their bytes.
            let maxWanted = maxRetainedBytes / (4 * MemoryLayout<Entry>.stride)
            target = min(target, max(wanted - min(wanted, 1), back(maxWanted)))
        }
        return target
    }
}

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
