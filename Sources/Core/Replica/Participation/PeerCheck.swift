// Compares a peer's Hello with this member's own data. These are pure functions; `Participation` draws the consequences.
//
// The acceptor compares the incarnations in the Hello message with those in `DATA/member/roster`. It makes the peer's
// incarnation durable before it accepts the peer, so a vote or an acknowledgement counts only if it comes from a
// recorded data directory. A recorded incarnation never changes.
//
// A member also adopts what the peer knows about other members. A member that was away, or has just joined, therefore
// learns all incarnations on its first connection, also those of members that its log does not name yet.
//
// After an import from etcd no incarnation is known. An empty member is then rejected if the membership shows that its
// id has taken part.
//
// A forced member and a cluster that has removed it do not dial each other. So the forced member looks up the peers
// that its settings name. If one does not list it, it sends that peer a hello for a control connection. The peer
// rejects it with code 9, but learns the lineage.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// One Hello, as this member sees it.
struct PeerCheck {
    let hello: PeerHello
    let own: PeerInfo
    let view: MemberView

    private var peer: MemberID { hello.peer }
    private var theirs: PeerInfo { hello.peerInfo }

    /// How the peer's lineage differs from this member's. Nil if it does not, if one of the two has none yet, or if the
    /// peer belongs to another cluster.
    var conflict: DivergedPeer.Conflict? {
        guard let lineage = view.lineage, !own.isWaiting, !theirs.isWaiting, theirs.membershipIndex > 0 else {
            return nil
        }
        if hello.isOfOtherCluster, !standsForThisCluster { return nil }
        let other = theirs.lineage?.identity ?? lineage.identity
        if hello.isOfOtherCluster || !other.isSame(as: lineage.identity) {
            return other.ancestors.isEmpty && lineage.identity.ancestors.isEmpty ? .beginning : .fork
        }
        if directoryMismatch != nil { return .beginning }
        return theirs.lineage?.hasOtherEntries(than: lineage) == true ? .entries : nil
    }

    /// Whether a process with another cluster id was set up as this cluster: with its token, and in the place of its members. The
    /// id alone does not say, because it is random with managed membership, and otherwise changes with the list of members.
    private var standsForThisCluster: Bool {
        if let wanted = view.wanted {
            return !hello.hasOtherToken && wanted.allURLs.contains(where: hello.peerURLs.contains)
                && wanted.mayBeResized(to: theirs.wanted)
        }
        // The id of an initial member follows from the token and its URLs.
        let ours = Set(own.incarnations.entries.map(\.id) + [view.id])
        let others = Set(theirs.incarnations.entries.map(\.id) + [hello.senderID])
        return ours.isSubset(of: others) || others.isSubset(of: ours)
    }

    /// Whether this sole voter has elected itself on an old volume, and no client has written to it.
    func isOutdated(beside other: DivergedPeer) -> Bool {
        view.isSoleVoter && other.conflict == .entries && other.precedence.activeVoters > 1
            && view.lineage?.hasWrites(missingFrom: other.lineage) == false
    }

    /// Whether the peer knows that this member's id has taken part with another data directory.
    var knowsOtherDirectory: Bool {
        theirs.incarnations[view.id].map { $0 != own.incarnation }
            ?? (hello.rejection == .otherDirectory && view.holdsNothing)
    }

    /// Whether clients have written to this member since its restore. Two restores can have the same member ids, so a peer that
    /// knows another directory for it may belong to the abandoned one. `DivergedPeer.prevails` then decides.
    var isRestoreInUse: Bool {
        guard conflict == .fork, let lineage = view.lineage, let other = theirs.lineage else { return false }
        return lineage.identity.cause == .restore && lineage.hasWrites(missingFrom: other)
    }

    /// The entry that the peer has applied, if this sole voter lacks it. Nothing is committed without a sole voter, so its
    /// data directory is then an older copy.
    var entryBeyondSoleVoter: LogIndex? {
        guard view.isSoleVoter, !view.hasUnappliedChange, let applied = theirs.lineage?.appliedIndex else { return nil }
        return applied > view.lastIndex ? applied : nil
    }

    /// Why the two must not communicate because of their data directories.
    var directoryMismatch: HandshakeRejection? {
        if knowsOtherDirectory {
            return HandshakeRejection(
                reason: .otherDirectory,
                message: """
                    \(view.describe(peer)) knows another data directory for \(view.describe(view.id)) than its current one; \
                    \(MemberView.lostDiskAdvice)
                    """)
        }
        if hasLostDirectory {
            return HandshakeRejection(
                reason: .otherDirectory,
                message: """
                    \(view.describe(peer)) has another data directory than the one that belongs to its id. Either it has \
                    lost its data, or two processes run with its name. Its messages are ignored; \
                    \(MemberView.lostDiskAdvice). To replace it: \(view.replacement(of: peer))
                    """)
        }
        guard let third = own.incarnations.conflict(with: theirs.incarnations) else { return nil }
        return HandshakeRejection(
            reason: .otherLineage,
            message: """
                the cluster has two lineages: \(view.describe(view.id)) and \(view.describe(peer)) know different data \
                directories for \(view.describe(third)). That member was started with an empty directory while the members \
                that knew its data were down. The two sides ignore each other; \(MemberView.lostDiskAdvice)
                """)
    }

    /// Whether the peer's id has taken part with another data directory than its present one.
    private var hasLostDirectory: Bool {
        if let known = own.incarnations[peer] { return theirs.incarnation != known }
        // After an import from etcd no incarnation is known.
        let isEmpty = (theirs.lineage?.appliedIndex ?? theirs.membershipIndex) <= RaftLog.bootstrap.snapshotIndex
        return isEmpty && !view.holdsNothing
            && view.member(peer)?.hasTakenPart(in: view.lineage?.identity) == true
    }

    var oldRelease: HandshakeRejection? {
        guard theirs.supportedFeatureLevel < view.featureLevel else { return nil }
        return HandshakeRejection(
            reason: .oldRelease,
            message:
                "the cluster has feature level \(view.featureLevel), which the release of \(view.describe(peer)) does not support; upgrade it"
        )
    }

    /// Whether this member obeys a diverged peer that says that it was removed. A side that can serve never does, and neither
    /// does a member with writes that the diverged peer lacks.
    func acceptsRemoval(by other: DivergedPeer) -> Bool {
        guard hello.rejection == .removed, other.isServing, let own = view.lineage else { return false }
        return (view.hasLostQuorum || own.identity.concededTo != nil) && !own.hasWrites(missingFrom: other.lineage)
    }
}
