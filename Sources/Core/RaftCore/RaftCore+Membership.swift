// Membership changes (thesis, chapter 4): log entries that take effect when they are applied, one at a time.

import MoonraftBase

extension RaftCore {
    /// Appends a membership change and returns its index.
    package mutating func proposeConfigChange(
        _ change: ConfigChange
    ) throws(ProposalError) -> LogIndex {
        try checkMayPropose()
        // Allow one change at a time, including those of earlier leaders that are still in the log. Two overlapping
        // changes could create majorities without a common member.
        guard unappliedConfigChanges.isEmpty else { throw .configChangePending }
        guard hasCommittedInTerm else { throw .notCommittedInTerm }
        do {
            _ = try confState.applying(change)
            try change.checkCaughtUp(
                learners: progress.filter { confState.isLearner($0.id) },
                percent: configuration.learnerPromotionPercent, of: log.stableIndex)
        } catch {
            throw .configChangeRejected(error)
        }
        return append(change)
    }

    /// Applies the membership change at `index` and returns the new membership.
    ///
    /// All entries up to `index` then count as applied. Pass nil if the host rejects the change, by a rule that all
    /// members share. A change that the current membership does not allow has no effect either. The membership at
    /// an index is the same on all members, so they all agree on this.
    @discardableResult
    package mutating func applyConfigChange(
        _ change: ConfigChange?, at index: LogIndex
    ) -> ConfState {
        // A snapshot has arrived in the meantime and brought a later membership.
        guard index > appliedIndex, pendingInstall == nil else { return confState }
        precondition(
            unappliedConfigChanges.first == index && index <= deliveredIndex,
            "change \(index) is not due: \(unappliedConfigChanges), delivered \(deliveredIndex)")
        unappliedConfigChanges.removeFirst()
        appliedIndex = index
        if let change, let result = try? confState.applying(change) {
            adopt(result)
        }
        leaveJointIfDue()
        campaignIfPostponed()
        return confState
    }

    /// Proposes to leave a joint configuration with automatic leave.
    ///
    /// Called whenever this may have become possible. A new leader must also do it, because its predecessor may
    /// have failed before.
    mutating func leaveJointIfDue() {
        guard role == .leader, confState.isJoint, confState.autoLeave,
            unappliedConfigChanges.isEmpty, transferTarget == nil
        else { return }
        _ = append(.leaveJoint)
    }

    /// Marks every membership change except the last one as committed.
    ///
    /// The leader that proposed the last change had applied all earlier ones. Safety depends on this knowledge.
    /// With two changes in the log and neither known to be committed, this member could be elected by a majority of
    /// the oldest membership, and that may have no member in common with a majority of the newest. A crash can lose
    /// the commit index, but not the entries.
    mutating func commitEarlierChanges() {
        if let earlier = unappliedConfigChanges.dropLast().last { raiseCommit(to: earlier) }
    }

    /// Updates `progress` so that it covers exactly the current members.
    mutating func rebuildProgress() {
        let known = progress
        progress = confState.members.map { member in
            if let progress = known.first(where: { $0.id == member }) { return progress }
            // Treat a new member as active, so that the next quorum check does not count it as silent before it could
            // respond.
            return Progress(
                id: member, next: log.lastIndex + 1,
                maxInflight: configuration.maxInflightMessages,
                maxInflightBytes: configuration.maxInflightBytes, isRecentlyActive: true)
        }
    }

    private mutating func append(_ change: ConfigChange) -> LogIndex {
        log.append(term: term, kind: .configChange, data: change.encoded())
        unappliedConfigChanges.append(log.lastIndex)
        noteAppended()
        return log.lastIndex
    }

    mutating func adopt(_ new: ConfState) {
        if role == .leader { reportLeaving(new) }
        confState = new
        rebuildProgress()
        guard role == .leader else { return }
        if !confState.isVoter(id) {
            // Send the commit index to the others before stepping down. Once this member is gone, members that do
            // not know that the change is committed may be unable to elect a leader.
            for position in progress.indices { progress[position].requestAppend() }
            replicate()
            return becomeFollower(term: term, leader: nil)
        }
        if let target = transferTarget, !confState.isVoter(target) { transferTarget = nil }
        for position in progress.indices { progress[position].requestAppend() }
        outbox.isReplicationDue = true
        // The new membership may need a smaller majority.
        advanceCommit()
        confirmReads()
    }

    /// Informs members that are about to leave that the change is committed. Nothing is sent to them afterwards, and
    /// members that have not responded yet could not learn it otherwise.
    private mutating func reportLeaving(_ new: ConfState) {
        let members = new.members
        for position in progress.indices where progress[position].id != id {
            if !members.contains(progress[position].id) { sendCommit(at: position) }
        }
    }

    /// Whether the log holds a membership change that has not taken effect here.
    package var hasUnappliedChange: Bool { !unappliedConfigChanges.isEmpty }

    /// Whether this leader knows that a member has an entry, and has not halted.
    package func hasReplicated(_ index: LogIndex, to member: MemberID) -> Bool {
        member == id || position(of: member).map { progress[$0].match >= index && !progress[$0].isHalted } ?? false
    }
}

extension ConfigChange {
    /// Rejects the promotion of a learner that has less than `percent` of the leader's log. Until it catches up, it could
    /// not contribute to any quorum.
    fileprivate func checkCaughtUp(learners: [Progress], percent: Int, of leaderIndex: LogIndex)
        throws(ConfigChangeError)
    {
        let missing = UInt64(100 - percent)
        let lag = leaderIndex / 100 * missing + leaderIndex % 100 * missing / 100
        for step in changes where step.kind == .addVoter {
            if learners.contains(where: { $0.id == step.id && $0.match + lag < leaderIndex }) {
                throw .learnerBehind(step.id)
            }
        }
    }
}
