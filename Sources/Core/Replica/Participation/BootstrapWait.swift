// At the very first start, a majority cannot tell whether a member is new or has lost its disk, because the members
// that know may be down. An initial member with an empty log therefore neither votes nor campaigns until all initial
// members have sent it their Hello. By default only a member of the running cluster can shorten this wait, because a
// majority of empty members would otherwise begin an empty cluster. A member that was added as a voter waits too.
// A member that was added as a learner need not wait, because commits do not depend on its acknowledgements.
//
// A majority that was restored from one backup has the data that the operator wants. It waits for one election
// timeout, to notice a member of the same cluster that still runs.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension RaftCore {
    /// Whether the log holds nothing but the initial membership.
    var holdsNothing: Bool { lastIndex <= RaftLog.bootstrap.snapshotIndex }

    /// Whether this member has seen no election. A restored one begins in a high term, so its term does not tell.
    func awaitsFirstElection(in lineage: Lineage) -> Bool {
        holdsNothing && vote == 0 && leader == nil
            && (term <= RaftLog.bootstrap.snapshotTerm || lineage.cause == .restore)
    }
}

/// The wait of a voter that has no data yet.
struct BootstrapWait {
    enum Step: Equatable {
        case wait
        /// Tell the operator why this member waits. A limit of zero means none.
        case report(limit: Duration)
        /// Take part without the awaited members.
        case giveUp(after: Duration)
    }

    /// Members whose Hello has not arrived yet.
    private(set) var awaited: [MemberID]
    private var since: Instant
    /// Whether a member that takes part has admitted this one. It then cannot begin a cluster of its own.
    private var hasMetCluster: Bool
    /// An awaited member that takes part in another cluster.
    private var stranger: MemberID?
    /// How many more peers with this member's backup would complete a majority.
    private var missingRestoredPeers: Int
    /// Whether the operator has been told of the wait.
    private(set) var isReported = false
    private let configuration: ReplicaConfiguration

    init(for awaited: [MemberID], hasMetCluster: Bool, _ configuration: ReplicaConfiguration, now: Instant) {
        self.awaited = awaited
        self.hasMetCluster = hasMetCluster
        self.configuration = configuration
        missingRestoredPeers = (awaited.count + 1) / 2
        since = now
    }

    /// - Parameter hasSameBackup: whether both members were restored from one backup.
    mutating func met(_ peer: MemberID, isWaiting: Bool, hasSameBackup: Bool, now: Instant) {
        let wasUnlimited = configuration.bootstrapWait == .zero && limit == .zero
        if stranger == peer { stranger = nil }
        if !isWaiting { hasMetCluster = true }
        if hasSameBackup, awaited.contains(peer) { missingRestoredPeers -= 1 }
        if wasUnlimited, limit > .zero { since = now }
        awaited.removeAll { $0 == peer }
    }

    /// The list of initial members has probably grown, and the stranger has the data.
    ///
    /// - Returns: whether this is news.
    mutating func metInOtherCluster(_ peer: MemberID) -> Bool {
        guard awaited.contains(peer), !isRestoredMajority, stranger == nil else { return false }
        stranger = peer
        return true
    }

    mutating func tick(now: Instant) -> Step {
        let waited = now - since
        if limit > .zero, waited >= limit { return .giveUp(after: limit) }
        guard !isReported, waited >= configuration.electionTimeout else { return .wait }
        isReported = true
        return .report(limit: limit)
    }

    private var isRestoredMajority: Bool { missingRestoredPeers <= 0 }

    /// Zero for no limit.
    private var limit: Duration {
        if isRestoredMajority { return configuration.electionTimeout }
        let configured = configuration.bootstrapWait
        if configured > .zero { return hasMetCluster || stranger == nil ? configured : .zero }
        return hasMetCluster ? configuration.joinWait : .zero
    }
}
