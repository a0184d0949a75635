import MoonraftMVCC
import MoonraftRaftCore

/// What a replica knows about damage to its own data and to that of other members.
struct Integrity {
    /// The maximum number of damaged records that a sole voter names in its log.
    static let maxReportedRecords = 1_000

    /// A repair of this member.
    struct Repair {
        var since: UInt64
        /// When to ask the leader for a snapshot again.
        var nextRequest: UInt64 = 0
        /// When the operator was last told that the repair has not finished.
        var reportedAt: UInt64?
    }

    /// The entries up to here may have been applied in an earlier run.
    let lastIndexAtStart: LogIndex
    var repair: Repair?
    /// On a sole voter: whether its database is damaged, and the records that it has reported.
    var isUnrepairable = false
    var reportedRecords: Set<Revision> = []
    /// The last content of the `MembershipStore`.
    var savedMembership: SavedMembership?
    /// Whether all members have announced `Command.Kind.repairs`. Updated at each tick.
    var isSupportedByAll = false

    /// The leader's request for the running hash, until its entry is applied.
    var hashRequest: (round: Int64, index: LogIndex, includesHistory: Bool)?

    // On the leader.
    var runningHashes: DivergenceCheck
    var historyHashes: DivergenceCheck
    /// When the histories are compared next; nil when they are not.
    var nextHistoryComparison: UInt64? = 0
    /// The leader's own response to its last request, until the next tick.
    var ownHash: IntegrityMessage.Body?
    var nextComparison: UInt64 = 0
    /// The damaged members that got a snapshot, and when each may get the next one; `.max` during the transfer.
    var nextRepair: [NodeID: UInt64] = [:]

    /// The members that have asked for a repair, and when they last did.
    var haltedPeers: [(id: NodeID, at: UInt64)] = []

    /// Forgets what belongs to one leader.
    mutating func leaderChanged() {
        hashRequest = nil
        ownHash = nil
        runningHashes.restart()
        historyHashes.restart()
        nextRepair = [:]
        haltedPeers = []
        repair?.nextRequest = 0
    }
}
