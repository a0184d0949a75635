// Installing a snapshot (thesis, chapter 5). The log restarts after it, and the snapshot brings its membership.

import MoonraftBase

extension RaftCore {
    /// Records that the state machine now holds `snapshot`, which was handed out in a `PersistBatch`.
    package mutating func installed(snapshot: SnapshotMetadata) {
        precondition(
            pendingInstall == snapshot,
            "installed \(snapshot.index), pending \(String(describing: pendingInstall?.index))")
        pendingInstall = nil
        isHalted = false
        appliedIndex = snapshot.index
        deliveredIndex = snapshot.index
    }

    /// The snapshot that the host is installing; nil when there is none.
    package var snapshotBeingInstalled: SnapshotMetadata? { pendingInstall }

    /// Whether this member leads and some member needs a snapshot.
    package var isSendingSnapshots: Bool { role == .leader && progress.contains(where: \.needsSnapshot) }

    /// Whether this leader cannot bring `member` up to date from its log.
    package func needsSnapshot(_ member: MemberID) -> Bool { progress.contains { $0.id == member && $0.needsSnapshot } }

    /// The voters that need a snapshot, if the other voters that respond are no quorum.
    ///
    /// - Parameter isWorking: false for a member that the host knows to be of no help.
    package func awaitedSnapshots(isWorking: (MemberID) -> Bool) -> [MemberID] {
        guard role == .leader else { return [] }
        let others = Quorum.outcome(confState) { voter in
            voter == id
                || isWorking(voter) && progress.contains { $0.id == voter && $0.isRecentlyActive && !$0.needsSnapshot }
        }
        return others == .won ? [] : progress.filter { $0.needsSnapshot && confState.isVoter($0.id) }.map(\.id)
    }

    /// Members with a snapshot transfer in progress during which half of the log retention limit has been used up. If
    /// the other half is used up as well, the snapshot is outdated on arrival and another one must be sent.
    package var pressedSnapshots: [MemberID] {
        guard role == .leader else { return [] }
        return progress.compactMap { peer in
            guard case .snapshot(let pending) = peer.state, pending < lastIndex else { return nil }
            let isPressed =
                lastIndex - pending > UInt64(configuration.maxCatchUpEntries) / 2
                || log.holdsMore(than: configuration.maxRetainedBytes / 2, after: pending)
            return isPressed ? peer.id : nil
        }
    }

    /// Accepts the leader's snapshot, unless the log already has all of its entries.
    mutating func acceptSnapshot(_ snapshot: SnapshotMetadata) throws(StepError) {
        guard let leader else { return }
        try checkAgreesWithCommitted(index: snapshot.index, term: snapshot.term)
        if repairs(snapshot) {
            beginRepair(with: snapshot)
            return respond(.accepted(match: snapshot.index), to: leader)
        }
        guard snapshot.index > commitIndex else {
            let match = provenMatch(compared: snapshot.index, leaderCommit: snapshot.index)
            return respond(.accepted(match: match), to: leader)
        }
        if log.term(at: snapshot.index) == snapshot.term {
            // The log has all of these entries. The message only says that they are committed.
            raiseCommit(to: snapshot.index)
            return respond(.accepted(match: snapshot.index), to: leader)
        }
        guard snapshot.confState.contains(id) else { throw .notInSnapshot }
        // Only one at a time. Drop this one; the leader continues with the response to the first.
        guard pendingInstall == nil else { return }
        durability.overwritten(from: commitIndex + 1)
        log.reset(index: snapshot.index, term: snapshot.term, committed: commitIndex)
        durability.snapshot = snapshot
        pendingInstall = snapshot
        commitIndex = snapshot.index
        confState = snapshot.confState
        unappliedConfigChanges = []
        rebuildProgress()
        respond(.accepted(match: snapshot.index), to: leader)
    }
}
