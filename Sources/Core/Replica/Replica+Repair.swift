// Repairs a member whose database is damaged, missing, or different from that of the majority.
//
// The member halts: it stops applying and committing, rejects its clients' requests, and hands over leadership. It keeps
// its log and its vote (RaftCore+Repair.swift). It asks the leader for a snapshot until one has replaced its state.
//
// A sole voter has nobody to ask. It goes on serving the records that are intact, and reports the others.

import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// Whether this member waits for a good copy of the database. It must not serve clients meanwhile.
    package var isRepairing: Bool { integrity.repair != nil }

    /// Whether the database is damaged, with or without a repair.
    package var isDamaged: Bool { isRepairing || integrity.isUnrepairable }

    /// Whether all members can read a database with checksums.
    package var allSupportRepairs: Bool { integrity.isSupportedByAll }

    func supportsRepairs(_ id: NodeID) -> Bool { newestCommand(of: id) >= Command.Kind.repairs }

    /// Runs at each tick.
    func tendIntegrity(_ now: UInt64) {
        integrity.isSupportedByAll = machine.appliedIndex > 0 && machine.members.allSatisfy { supportsRepairs($0.id) }
        noticeDamagedRecords(now)
        forgetRepairedPeers(now)
        if let own = integrity.ownHash.take() {
            take(IntegrityMessage(from: raft.id, to: raft.id, body: own), now: now)
        }
        guard isRepairing else { return requestHashes(now) }
        seekRepair(now)
        reportLongRepair(now)
    }

    // MARK: The damaged member

    /// Handles the damaged records that reads have found.
    func noticeDamagedRecords(_ now: UInt64) {
        let revisions = machine.store.takeDamage()
        if !revisions.isEmpty { found(.records(revisions), now: now) }
    }

    func found(_ damage: Damage, now: UInt64) {
        if case .failedCommit = damage { backend.committed() }
        // A file that is being replaced no longer matters.
        if case .loading? = installing?.stage { return }
        if isRepairing { return }
        guard isSoleVoter else {
            report(damage, isRepairable: true)
            return halt(now)
        }
        if case .failedCommit(let reason) = damage { return effects.fatal = reason }
        report(damage, isRepairable: false)
        integrity.isUnrepairable = true
    }

    /// Handles an entry that has changed nothing on a sole voter, because its outcome depends on a damaged record.
    func failedOnDamage(_ entry: Entry) {
        // A replay could not tell this failure from a success before the damage, so the entry should not be replayed.
        backend.nextCommit = 0
        guard entry.index <= integrity.lastIndexAtStart, entry.index > machine.forcedMembershipIndex else { return }
        effects.fatal = """
            entry \(entry.index) of the log cannot be replayed, because its outcome depends on a damaged record. It may have \
            been acknowledged. Restore a backup, or start once with --force-new-cluster to skip it; see "A damaged \
            database" in docs/operating/disaster-recovery.md
            """
    }

    /// The scrub has read the whole file without finding damage. On a sole voter, a compaction may have deleted it.
    func foundNoDamage() {
        guard integrity.isUnrepairable else { return }
        integrity.isUnrepairable = false
        integrity.reportedRecords = []
        effects.logEvents.append(.damageGone)
    }

    private func report(_ damage: Damage, isRepairable: Bool) {
        switch damage {
        case .records(let revisions):
            let room = Integrity.maxReportedRecords - integrity.reportedRecords.count
            let new = revisions.filter { !integrity.reportedRecords.contains($0) }.prefix(room)
            if new.isEmpty { return }
            integrity.reportedRecords.formUnion(new)
            let keys = machine.store.keys(at: Set(new))
            for revision in new {
                effects.logEvents.append(
                    .recordDamaged(revision: revision.main, key: keys[revision], isRepairable: isRepairable))
            }
        case .file(let reason), .failedCommit(let reason):
            if integrity.isUnrepairable { return }
            effects.logEvents.append(.databaseDamaged(reason: reason, isRepairable: isRepairable))
        }
        statistics.damageFindings &+= 1
    }

    private func halt(_ now: UInt64) {
        integrity.repair = Integrity.Repair(since: now)
        integrity.hashRequest = nil
        statistics.repairsStarted &+= 1
        effects.logEvents.append(.repairStarted)
        raft.halt()
        hasAppliedInTerm = false
        machine.demote()
        // The hash of a damaged copy must not count for any majority.
        ownReport = nil
        if defragmentation.underWay != nil { effects.interruptDefragmentation = true }
        // The other members may still apply these requests, as after a stop.
        rejectRequests(.stopped)
        seekRepair(now)
    }

    /// Asks the leader for a snapshot. A leader hands over first.
    private func seekRepair(_ now: UInt64) {
        if raft.role == .leader {
            if let target = raft.bestTransferTarget { try? raft.transferLeadership(to: target) }
            return
        }
        guard let repair = integrity.repair, now >= repair.nextRequest, installing == nil, let leader = raft.leader,
            supportsRepairs(leader)
        else { return }
        integrity.repair?.nextRequest = now &+ configuration.electionNanoseconds
        send(.repairRequest(index: raft.appliedIndex), to: leader)
    }

    private func reportLongRepair(_ now: UInt64) {
        guard let repair = integrity.repair, installing == nil else { return }
        let wait = (repair.reportedAt == nil ? 10 : 60) &* configuration.electionNanoseconds
        guard now &- (repair.reportedAt ?? repair.since) >= wait else { return }
        integrity.repair?.reportedAt = now
        effects.logEvents.append(
            .repairWaits(since: now &- repair.since, leader: raft.leader.map(name), isLeader: role == .leader))
    }

    /// A halted member cannot compact its log, so it stops taking entries at the limit for unapplied bytes.
    var isHaltedLogFull: Bool { raft.isHalted && raft.log.payloadBytes > configuration.maxPendingBytes }

    /// Runs after each installed snapshot.
    func stateReplaced(_ now: UInt64) {
        ownReport = nil
        integrity.hashRequest = nil
        integrity.reportedRecords = []
        guard let repair = integrity.repair.take() else { return }
        integrity.isUnrepairable = false
        statistics.repairs &+= 1
        effects.logEvents.append(.repairFinished(revision: machine.store.currentRevision, took: now &- repair.since))
    }

    // MARK: Messages

    func send(_ body: IntegrityMessage.Body, to peer: NodeID) {
        effects.messages.append(.integrity(IntegrityMessage(from: raft.id, to: peer, body: body)))
    }

    func take(_ message: IntegrityMessage, now: UInt64) {
        switch message.body {
        case .hashRequest(let round, let index, let includesHistory):
            if message.from == raft.leader { hashRequested((round, index, includesHistory), now: now) }
        case .historyHash(let round, let hash): compareHistory(of: message.from, round: round, hash: hash, now: now)
        case .hash(let round, let hash):
            compareRunningHash(of: message.from, round: round, hash: hash, now: now)
        case .diverged:
            if message.from == raft.leader { found(.diverged, now: now) }
        case .repairRequest(let index): repair(message.from, from: index, now: now)
        }
    }

    // MARK: The leader

    /// Sends a snapshot to a damaged member. Raft goes on sending it entries, so it still counts for the quorum.
    private func repair(_ peer: NodeID, from index: LogIndex, now: UInt64) {
        guard raft.role == .leader, let progress = raft.progress.first(where: { $0.id == peer }) else { return }
        raft.report(peer, isHalted: true)
        integrity.haltedPeers = integrity.haltedPeers.filter { $0.id != peer } + [(peer, now)]
        // A snapshot that Raft has asked for repairs the member too.
        if case .snapshot = progress.state { return }
        guard !isDamaged, hasAppliedInTerm, raft.appliedIndex >= index, now >= integrity.nextRepair[peer] ?? 0 else {
            return
        }
        integrity.nextRepair[peer] = .max
        effects.logEvents.append(.repairRequested(name(peer)))
        let metadata = SnapshotMetadata(index: raft.appliedIndex, term: machine.appliedTerm, confState: raft.confState)
        oweSnapshot(Message(from: raft.id, to: peer, term: raft.term, body: .snapshot(metadata)), isRepair: true)
    }

    /// A halted member asks once in each election timeout, so one that has stopped asking may lead again.
    private func forgetRepairedPeers(_ now: UInt64) {
        for peer in integrity.haltedPeers where now &- peer.at > 2 &* configuration.electionNanoseconds {
            raft.report(peer.id, isHalted: false)
            integrity.haltedPeers.removeAll { $0.id == peer.id }
        }
    }

    /// Ignores the member's requests for a while. After a success they were sent before the snapshot arrived.
    func repairTransferEnded(to peer: NodeID, succeeded: Bool, now: UInt64) {
        guard integrity.nextRepair[peer] != nil else { return }
        let retry = configuration.repairRetryMilliseconds &* 1_000_000
        integrity.nextRepair[peer] = now &+ (succeeded ? configuration.tickNanoseconds : retry)
    }

    // MARK: The membership outside the database

    /// Saves the applied membership if it has changed.
    func saveMembership() {
        if machine.appliedIndex == 0 || isRepairing { return }
        saveMembership(
            SnapshotMetadata(index: machine.appliedIndex, term: machine.appliedTerm, confState: raft.confState))
    }

    /// Also runs before the marker of a snapshot is written, so the log never starts after an unsaved change.
    func saveMembership(_ point: SnapshotMetadata) {
        let saved = integrity.savedMembership
        let members = machine.members.isEmpty ? saved?.members ?? [] : machine.members
        var new: SavedMembership? = SavedMembership(
            index: point.index, term: point.term, confState: point.confState, members: members)
        if point.confState.voters == [raft.id], point.confState.votersOutgoing.isEmpty { new = nil }
        if new == saved { return }
        if let new, let saved, saved.index <= new.index, new.isEquivalent(to: saved) { return }
        integrity.savedMembership = new
        effects.handshakes.append(.saveMembership(new))
    }
}
