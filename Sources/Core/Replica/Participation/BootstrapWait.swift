// At the very first start, a majority cannot tell whether a member is new or has lost its disk, because the members
// that know may be down. An initial member with an empty log therefore neither votes nor campaigns until all initial
// members have sent it their Hello. By default only a member of the running cluster can shorten this wait, because a
// majority of empty members would otherwise begin an empty cluster. A member that was added as a voter waits too.
// A member that was added as a learner need not wait, because commits do not depend on its acknowledgements.

import MoonraftRaftCore

/// The wait of a voter that has no data yet.
struct BootstrapWait {
    enum Step: Equatable {
        case wait
        /// Tell the operator why this member waits. The limit is in nanoseconds; 0 for none.
        case report(limit: UInt64)
        /// Take part without the awaited members.
        case giveUp(after: UInt64)
    }

    /// Members whose Hello has not arrived yet.
    private(set) var awaited: [NodeID]
    private var since: UInt64
    /// Whether a member that takes part has admitted this one. It then cannot begin a cluster of its own.
    private var hasMetCluster: Bool
    /// An awaited member that takes part in another cluster.
    private var stranger: NodeID?
    /// Whether the operator has been told of the wait.
    private(set) var isReported = false
    private let configuration: ReplicaConfiguration

    init(for awaited: [NodeID], hasMetCluster: Bool, _ configuration: ReplicaConfiguration, now: UInt64) {
        self.awaited = awaited
        self.hasMetCluster = hasMetCluster
        self.configuration = configuration
        since = now
    }

    mutating func met(_ peer: NodeID, isWaiting: Bool, now: UInt64) {
        if stranger == peer { stranger = nil }
        if !isWaiting, !hasMetCluster {
            hasMetCluster = true
            if configuration.bootstrapWaitMilliseconds == 0 { since = now }
        }
        awaited.removeAll { $0 == peer }
    }

    /// The list of initial members has probably grown, and the stranger has the data.
    ///
    /// - Returns: whether this is news.
    mutating func metInOtherCluster(_ peer: NodeID) -> Bool {
        guard awaited.contains(peer), stranger == nil else { return false }
        stranger = peer
        return true
    }

    mutating func tick(now: UInt64) -> Step {
        let waited = now &- min(now, since)
        if limit > 0, waited >= limit { return .giveUp(after: limit) }
        guard !isReported, waited >= configuration.electionNanoseconds else { return .wait }
        isReported = true
        return .report(limit: limit)
    }

    /// In nanoseconds; 0 for no limit.
    private var limit: UInt64 {
        let configured = configuration.bootstrapWaitMilliseconds
        guard hasMetCluster else { return stranger == nil ? configured &* 1_000_000 : 0 }
        return (configured > 0 ? configured : configuration.joinWaitMilliseconds) &* 1_000_000
    }
}
