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

    var hello: PeerHello
    var conflict: Conflict
    var seenAt: Instant

    var id: MemberID { hello.peer }
    var precedence: Precedence { hello.peerInfo.precedence }
    /// A member that has lost its state shows none, and counts as the oldest.
    var lineage: LineageSummary { hello.peerInfo.lineage ?? LineageSummary() }
    var isServing: Bool { precedence.hasLeader && !precedence.hasConceded }

    func hasWrites(missingFrom own: LineageSummary) -> Bool {
        !precedence.isUnused && lineage.hasWrites(missingFrom: own)
    }

    /// Whether this member's side must stop serving. Both sides evaluate this function. An outdated Hello can only hide writes
    /// of its sender, so it delays a concession and does not cause one.
    func prevails(over side: Precedence, _ own: LineageSummary) -> Bool {
        let isOlder = lineage.isOlder(than: own)
        // If both have conceded, they have counted each other's voters at different moments.
        if precedence.hasConceded { return side.hasConceded && isOlder }
        guard precedence.hasLeader else { return side.isUnused && !precedence.isUnused }
        // Otherwise each restart of a member could move the clients to the other lineage.
        if side.concession == .direct { return true }
        if side.isUnused != precedence.isUnused { return side.isUnused }
        // Without a leader only serializable reads are left. Clients would take them for an earlier state of the other side.
        guard side.hasLeader else { return conflict != .beginning }
        let isCopy = side.copies.contains(lineage.identity.id)
        if isCopy != precedence.copies.contains(own.identity.id) { return !isCopy }
        // Whether an unapplied entry changes anything shows as soon as its leader has committed an entry.
        guard !lineage.hasUnappliedWrite, !own.hasUnappliedWrite else { return false }
        let theirs = Claim(of: lineage, against: own)
        let ours = Claim(of: own, against: lineage)
        if theirs != ours { return theirs > ours }
        return precedence.activeVoters == side.activeVoters ? isOlder : precedence.activeVoters > side.activeVoters
    }
}

/// What clients lose if a lineage is given up for another.
private enum Claim: Comparable {
    case nothing
    /// Writes from before the latest force or restore that separates the two.
    case earlierWrites
    case writes

    init(of own: LineageSummary, against other: LineageSummary) {
        let inherited = own.identity.isChild(of: other.identity, by: .force) ? own.identity.forkIndex : 0
        let write = own.lastWrite
        guard write.index > inherited, own.hasWrites(missingFrom: other) else {
            self = .nothing
            return
        }
        // The other need not descend from this one: a second restore of one backup replaces the first.
        let isReplaced =
            !other.identity.ancestors.isEmpty && own.identity.isOlder(than: other.identity)
            && write.second < other.identity.beganAt / 1_000_000
        // Otherwise a loser that restarts with `--force-new-cluster` would win with the writes with which it has lost.
        let isForcedAgain = own.identity.ancestors.contains(other.identity.id) && write.index <= own.identity.forkIndex
        self = isReplaced || isForcedAgain ? .earlierWrites : .writes
    }
}

/// The other lineages that this member has met recently.
struct DivergedPeers {
    /// A member dials again within two seconds, so a diverged peer is forgotten soon after its process has stopped.
    static let lifetime: Duration = .seconds(10)
    /// More than a cluster has members. Beyond it, each new diverged peer replaces the last one.
    static let maxCount = 32

    /// In the order in which they were first met, so the message for the operator does not change.
    private(set) var all: [DivergedPeer] = []
    /// The diverged peer that keeps this member from serving, as it was when it last prevailed.
    private(set) var winner: DivergedPeer?

    /// - Returns: whether the process was not known as a diverged peer.
    mutating func meet(_ diverged: DivergedPeer) -> Bool {
        if let position = all.firstIndex(where: { $0.hello.isOfSameDirectory(as: diverged.hello) }) {
            all[position] = diverged
            return false
        }
        if all.count == Self.maxCount { all.removeLast() }
        all.append(diverged)
        return true
    }

    mutating func forget(_ hello: PeerHello) { all.removeAll { $0.hello.isOfSameDirectory(as: hello) } }

    /// - Parameter view: nil if there are no diverged peers.
    mutating func decide(_ side: Precedence, _ view: MemberView?, now: Instant) {
        all.removeAll { now > $0.seenAt + Self.lifetime }
        let previous = winner.take()
        guard let view, let own = view.announcedLineage else { return }
        winner = all.first { $0.prevails(over: side, own) }
        // A concession outlasts an election on the other side.
        if winner == nil, side.concession == .direct, let previous, now <= previous.seenAt + Self.lifetime,
            !hasWithdrawn(previous.lineage.identity.id, view)
        {
            winner = previous
        }
    }

    /// The value that `Lineage.concededTo` should have. Only a leader asks.
    func lastingWinner(_ view: MemberView, isUnused: Bool) -> UInt64? {
        guard let own = view.lineage else { return nil }
        if let recorded = own.identity.concededTo {
            return winner == nil && hasWithdrawn(recorded, view) ? nil : recorded
        }
        guard let winner, winner.isServing else { return nil }
        // With its writes, a copy would win as soon as the original has restarted.
        let isWrittenCopy =
            winner.precedence.copies.contains(own.identity.id) && own.hasWrites(missingFrom: winner.lineage)
        guard isWrittenCopy || winner.hasWrites(missingFrom: own) else { return nil }
        // A new or restored cluster that nobody has used only waits until the operator has stopped the old one.
        let isFresh = isUnused || (own.identity.cause == .restore && !own.hasWrites(missingFrom: winner.lineage))
        return isFresh ? nil : winner.lineage.identity.id
    }

    /// Whether a lineage has shown that it will not go on, so that a concession to it would stop both sides. Either it has conceded
    /// too, or it needs the quorum that this side has: a deposed leader counts its voters for a while.
    private func hasWithdrawn(_ id: UInt64, _ view: MemberView) -> Bool {
        all.contains { peer in
            let isOutvoted = peer.conflict == .entries && view.confState.isVoter(peer.id) && !peer.precedence.hasLeader
            return peer.lineage.identity.id == id && (peer.precedence.hasConceded || isOutvoted)
        }
    }
}

/// How strong one member's side is. Every Hello carries it.
package struct Precedence: Equatable, Sendable {
    /// Whether a side has stopped serving in favour of another. The numbers are part of the peer protocol.
    package enum Concession: UInt8, Sendable {
        case none
        /// This member leads, and has decided it.
        case direct
        /// This member follows that decision. It does not pass it on.
        case relayed
    }

    package var concession = Concession.none
    /// Whether the cluster has never held any data.
    package var isUnused = false
    /// The voters that this member is in contact with, itself included; 0 without a leader.
    package var activeVoters = 0
    /// The lineages that began while this side had all its voters (`FullService`).
    package var copies: [UInt64] = []

    package init() {}

    /// - Parameter connected: the members that this one is in contact with, itself included.
    init(_ raft: RaftCore, _ machine: StateMachine, connected: [MemberID]) {
        isUnused = machine.isUnused
        concession = machine.hasConceded ? .relayed : .none
        let voters = raft.confState.voters
        let reached = voters.count(where: connected.contains)
        // A sole voter is as good as elected. A follower may not reach all voters of its leader's quorum.
        let leads = raft.role == .leader || (voters == [raft.id] && !raft.confState.isJoint)
        let follows = raft.leader.map(connected.contains) == true && machine.appliedTerm == raft.term
        if leads ? reached > voters.count / 2 : follows { activeVoters = max(reached, voters.count / 2 + 1) }
    }

    package var hasLeader: Bool { activeVoters > 0 }
    var hasConceded: Bool { concession != .none }
}
