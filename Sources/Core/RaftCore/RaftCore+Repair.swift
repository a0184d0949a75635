// A member whose state machine is damaged. Its log is intact, so it still stores entries and votes: the cluster keeps
// its quorum, and nothing that the member has acknowledged is lost. It applies nothing until a snapshot has replaced its
// state.
//
// It may have the only log with the newest entries, so it must be able to win an election. For that it follows the committed
// membership changes, ahead of its state. The snapshot takes it back to the membership of the new state.

import MoonraftBase

extension RaftCore {
    /// A halted member waits this many election timeouts longer than the others before it campaigns. It must campaign in
    /// the end, because it may be the only one with the newest entries. As leader it sends them, and then hands over.
    static let haltedElectionDelay = 3

    /// Stops handing out entries until a snapshot is installed. Entries that were handed out but not reported with
    /// `applied(to:)` are taken back.
    package mutating func halt() {
        isHalted = true
        deliveredIndex = appliedIndex
        election.postponedCampaign = nil
    }

    /// The next committed membership change that keeps this halted member from campaigning; nil if there is none.
    package var changeWhileHalted: Entry? {
        guard isHalted, pendingInstall == nil, role != .leader, !confState.voters.isEmpty,
            let index = unappliedConfigChanges.first, index <= min(commitIndex, log.stableIndex)
        else { return nil }
        return log.entry(at: index)
    }

    /// Lets `changeWhileHalted` take effect. As for `applyConfigChange(_:at:)`, nil stands for a rejected change.
    package mutating func adoptWhileHalted(_ change: ConfigChange?) {
        precondition(changeWhileHalted != nil, "no change is due among \(unappliedConfigChanges), halted \(isHalted)")
        unappliedConfigChanges.removeFirst()
        if let change, let result = try? confState.applying(change) { adopt(result) }
    }

    /// Records on the leader whether a member is halted. Leadership is not handed over to such a member.
    package mutating func report(_ peer: MemberID, isHalted: Bool) {
        guard role == .leader, let position = position(of: peer) else { return }
        progress[position].isHalted = isHalted
    }

    /// Whether the snapshot that is being installed restarts the log. Otherwise no batch carries it, and the host installs
    /// it as soon as `log.stableIndex` has reached its index.
    package var installRestartsLog: Bool { durability.snapshot != nil }

    /// Whether a halted member can take its state from this snapshot and keep its log. The state must not go back,
    /// because watchers have seen it.
    func repairs(_ snapshot: SnapshotMetadata) -> Bool {
        isHalted && pendingInstall == nil && snapshot.index >= appliedIndex
            && log.term(at: snapshot.index) == snapshot.term && snapshot.confState.contains(id)
    }

    /// Accepts a snapshot that `repairs`. The entries after it stay, because the leader may have counted them.
    mutating func beginRepair(with snapshot: SnapshotMetadata) {
        raiseCommit(to: snapshot.index)
        pendingInstall = snapshot
        confState = snapshot.confState
        unappliedConfigChanges = []
        for index in stride(from: snapshot.index + 1, through: log.lastIndex, by: 1)
        where log.entry(at: index)?.kind == .configChange {
            unappliedConfigChanges.append(index)
        }
        rebuildProgress()
    }
}
