import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// A process that belongs to another history of this member's cluster.
struct Rival: Equatable {
    /// How the two histories have parted.
    enum Conflict: Equatable {
        /// They have one identity, but different committed entries. A majority has forgotten what it had acknowledged.
        case entries
        /// One is a restore or a forced new cluster of the other, or both are of a third.
        case fork
        /// They began separately, on the same addresses or with the same ids.
        case beginning
    }

    var id: MemberID
    var incarnation: UInt64
    /// Its member and addresses, for messages.
    var name: String
    var conflict: Conflict
    /// Whether it has this member's cluster id.
    var isOfSameCluster: Bool
    var standing: Standing
    /// Nil for a release before 0.6.
    var history: HistorySummary?
    var isOlder: Bool
    var seenAt: Instant
    /// Whether its id is a voter of this member's membership.
    var isVoter = false
    var peerURLs: [String] = []
    var permittedFeatureLevel = FeatureLevel.oldest

    /// Whether the rival holds writes that the operator may not know to be missing. A restore drops the later writes of its
    /// parent on purpose, so of other clusters only a restored one counts, and only if it has accepted writes.
    func hasWrites(missingFrom own: HistorySummary) -> Bool {
        guard let history, !standing.isUnused else { return false }
        if isOfSameCluster { return !own.contains(history) && !history.hasOnlyBegunTerms(beside: own) }
        return conflict == .fork && !isOlder && history.identity.id != 0
            && history.revision > history.identity.firstRevision
    }

    /// Whether this member's side has the quorum that the rival would need. A deposed leader counts its voters for a while, and
    /// can win a comparison. That concession must not stand, because the rival will never lead again.
    fileprivate func isOutvoted(by own: Standing) -> Bool {
        conflict == .entries && isVoter && own.hasLeader && !standing.hasLeader
    }
}

/// The other histories that this member has met recently, and whether it may serve beside them.
struct Rivals {
    /// A member dials again within two seconds, so a rival is forgotten soon after its process has stopped.
    static let lifetime: Duration = .seconds(10)
    /// More than a cluster has members. Beyond it, each new rival replaces the last one.
    static let maxCount = 32

    /// In the order in which they were first met, so the message for the operator does not change.
    private(set) var all: [Rival] = []
    private(set) var concession = Standing.Concession.none
    /// The rival because of which this member serves nobody. Nil for a relayed concession.
    private(set) var winner: Rival?

    /// Each proposal asks. It is stored, because computing it would copy all of `Participation` out of the replica.
    private(set) var mayServe = true

    /// - Returns: whether the process was not known as a rival.
    mutating func meet(_ rival: Rival) -> Bool {
        if let position = all.firstIndex(where: { $0.id == rival.id && $0.incarnation == rival.incarnation }) {
            all[position] = rival
            return false
        }
        if all.count == Self.maxCount { all.removeLast() }
        all.append(rival)
        return true
    }

    mutating func forget(_ id: MemberID, incarnation: UInt64) {
        all.removeAll { $0.id == id && $0.incarnation == incarnation }
    }

    /// Whether the messages of a peer must not reach Raft. With any other conflict, a clone may have the id of a
    /// peer of this history.
    func hasOtherEntries(_ id: MemberID) -> Bool { all.contains { $0.id == id && $0.conflict == .entries } }

    /// - Parameter hasPeerConceded: whether a connected member of this side has conceded directly.
    mutating func decide(_ own: Standing, hasPeerConceded: Bool, now: Instant) {
        defer { mayServe = concession == .none && winner == nil }
        all.removeAll { now > $0.seenAt + Self.lifetime }
        winner = all.first { !$0.isOutvoted(by: own) && own.loses(to: $0.standing, isRivalOlder: $0.isOlder) }
        concession = winner != nil ? .direct : hasPeerConceded ? .relayed : .none
        guard concession == .none, !own.hasLeader else { return }
        // Without a leader only serializable reads are left. Clients would take them for an earlier state of the history
        // that goes on, if the two share their past.
        winner = all.first { $0.conflict != .beginning && $0.standing.hasLeader && !$0.standing.hasConceded }
    }
}
