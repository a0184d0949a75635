import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// A process that belongs to another lineage of this member's cluster.
struct DivergedPeer: Equatable {
    /// How the two lineages have parted.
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
    var precedence: Precedence
    /// Nil for a release before 0.6.
    var lineage: LineageSummary?
    var isOlder: Bool
    var seenAt: Instant
    /// Whether its id is a voter of this member's membership.
    var isVoter = false
    var peerURLs: [String] = []
    var permittedFeatureLevel = FeatureLevel.oldest

    /// Whether the diverged peer holds writes that the operator may not know to be missing. A restore drops the later
    /// writes of its parent on purpose, so of other clusters only a restored one counts, and only if it has accepted writes.
    func hasWrites(missingFrom own: LineageSummary) -> Bool {
        guard let lineage, !precedence.isUnused else { return false }
        if isOfSameCluster { return !own.contains(lineage) && !lineage.hasOnlyBegunTerms(beside: own) }
        return conflict == .fork && !isOlder && lineage.identity.id != 0
            && lineage.revision > lineage.identity.firstRevision
    }

    /// Whether this member's side has the quorum that the diverged peer would need. A deposed leader counts its voters
    /// for a while, and can win a comparison. That concession must not stand, because the diverged peer will never lead again.
    fileprivate func isOutvoted(by own: Precedence) -> Bool {
        conflict == .entries && isVoter && own.hasLeader && !precedence.hasLeader
    }
}

/// The other lineages that this member has met recently, and whether it may serve beside them.
struct DivergedPeers {
    /// A member dials again within two seconds, so a diverged peer is forgotten soon after its process has stopped.
    static let lifetime: Duration = .seconds(10)
    /// More than a cluster has members. Beyond it, each new diverged peer replaces the last one.
    static let maxCount = 32

    /// In the order in which they were first met, so the message for the operator does not change.
    private(set) var all: [DivergedPeer] = []
    private(set) var concession = Precedence.Concession.none
    /// The diverged peer that keeps this member from serving. Nil for a relayed concession.
    private(set) var winner: DivergedPeer?

    /// Each proposal asks. It is stored, because computing it would copy all of `Participation` out of the replica.
    private(set) var mayServe = true

    /// - Returns: whether the process was not known as a diverged peer.
    mutating func meet(_ diverged: DivergedPeer) -> Bool {
        if let position = all.firstIndex(where: { $0.id == diverged.id && $0.incarnation == diverged.incarnation }) {
            all[position] = diverged
            return false
        }
        if all.count == Self.maxCount { all.removeLast() }
        all.append(diverged)
        return true
    }

    mutating func forget(_ id: MemberID, incarnation: UInt64) {
        all.removeAll { $0.id == id && $0.incarnation == incarnation }
    }

    /// Whether the messages of a peer must not reach Raft. With any other conflict, a clone may have the id of a
    /// peer of this lineage.
    func hasOtherEntries(_ id: MemberID) -> Bool { all.contains { $0.id == id && $0.conflict == .entries } }

    /// - Parameter hasPeerConceded: whether a connected member of this side has conceded directly.
    mutating func decide(_ own: Precedence, hasPeerConceded: Bool, now: Instant) {
        defer { mayServe = concession == .none && winner == nil }
        all.removeAll { now > $0.seenAt + Self.lifetime }
        winner = all.first { !$0.isOutvoted(by: own) && own.loses(to: $0.precedence, isOtherOlder: $0.isOlder) }
        concession = winner != nil ? .direct : hasPeerConceded ? .relayed : .none
        guard concession == .none, !own.hasLeader else { return }
        // Without a leader only serializable reads are left. Clients would take them for an earlier state of the lineage
        // that goes on, if the two share their past.
        winner = all.first { $0.conflict != .beginning && $0.precedence.hasLeader && !$0.precedence.hasConceded }
    }
}
