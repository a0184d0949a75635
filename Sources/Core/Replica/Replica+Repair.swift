// Repairs a member whose database is damaged, missing, or different from that of the majority.
//
// The member halts: it stops applying and committing, rejects its clients' requests, and hands over leadership. It keeps
// its log and its vote (RaftCore+Repair.swift). It asks the leader for a snapshot until one has replaced its state.
//
// A sole voter has nobody to ask. It goes on serving the records that are intact, and reports the others.
//
// The member asks the leader for a snapshot at its applied index or later. If its log contains that entry, the log
// stays, because the leader may have counted the entries after it. The file replaces the database once the log is
// durable up to there. `DATA/member/membership` holds the members and the voters, so all this also works without a
// database.

import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// Whether this member waits for a good copy of the database. It must not serve clients meanwhile.
    package var isRepairing: Bool { integrity.isRepairing }

    /// Whether the database is damaged, with or without a repair.
    package var isDamaged: Bool { integrity.isDamaged }

    /// Runs at each tick.
    func checkIntegrity(_ now: Instant) {
        noticeDamagedRecords(now)
        forgetRepairedPeers(now)
        compareHashes(now)
        let isDamaged = isDamaged
        let disputed = machine.hasCorruptAlarm ? raft.confState.members.filter(machine.isDisputed) : []
        announce {
            $0.isDamaged = isDamaged
            $0.disputedMembers = disputed
        }
        guard isRepairing else { return }
        followMembershipWhileHalted()
        seekRepair(now)
        if !backend.isInstalling, let duration = integrity.takeOverdueReport(now: now) {
            effects.logEvents.append(
                .repairWaits(since: duration, leader: raft.leader.map(name), isLeader: role == .leader))
        }
    }

    /// Runs at each tick.
    func reportLogRepair(_ now: Instant) {
        let awaited = raft.isLogIncomplete && raft.leader == nil ? raft.awaitedVoters.map(name) : []
        if let logEvent = integrity.followLogRepair(isLogIncomplete: raft.isLogIncomplete, awaited: awaited, now: now) {
            effects.logEvents.append(logEvent)
        }
    }

    // MARK: The damaged member

    /// Handles the damaged records that reads have found.
    func noticeDamagedRecords(_ now: Instant) {
        let revisions = machine.store.takeDamage()
        if !revisions.isEmpty { found(.records(revisions), now: now) }
    }

    func found(_ damage: Damage, now: Instant) {
        if case .failedCommit = damage { backend.schedule.endCommit() }
        // A file that is being replaced no longer matters.
        if backend.installation?.isLoading == true { return }
        let finding = integrity.found(damage, isSoleVoter: isSoleVoter, now: now, keys: machine.store.keys(at:))
        effects.logEvents += finding.logEvents
        if !finding.logEvents.isEmpty { statistics.damageFindings &+= 1 }
        switch finding.reaction {
        case .proceed: break
        case .halt: halt(now)
        case .exit(let reason): effects.fatal = reason
        }
    }

    /// Handles an entry that has changed nothing on a sole voter, because its outcome depends on a damaged record.
    func failedOnDamage(_ entry: Entry) {
        // A replay could not tell this failure from a success before the damage, so the entry should not be replayed.
        backend.schedule.requestCommit()
        guard integrity.mayBeReplay(entry.index) else { return }
        guard entry.index > machine.forcedMembershipIndex else {
            // The operator skips it. Later writes now get lower revisions than their clients were told.
            machine.lineage.needsRevisionBump = true
            return
        }
        effects.fatal = """
            entry \(entry.index) of the log cannot be replayed, because its outcome depends on a damaged record. It may have \
            been acknowledged. Restore a backup, or start once with --force-new-cluster to skip it; see "A damaged \
            database" in docs/operating/recovery.md
            """
    }

    private func halt(_ now: Instant) {
        effects.logEvents.append(.repairStarted)
        raft.halt()
        leaderState.halt()
        machine.demote()
        if backend.isDefragmenting { effects.interruptDefragmentation = true }
        // The other members may still apply these requests, as after a stop.
        rejectRequests(.stopped)
        handOver(.damaged)
        seekRepair(now)
    }

    /// Lets committed membership changes take effect in Raft, so that this member can win an election. The state machine
    /// would not reject them: the leader has checked each one against the same members (`mayProposeChange`).
    private func followMembershipWhileHalted() {
        while let entry = raft.changeWhileHalted { raft.adoptWhileHalted(LoggedChange(entry).change) }
    }

    /// Asks the leader for a snapshot. A leader hands over first.
    private func seekRepair(_ now: Instant) {
        guard raft.role != .leader else { return }
        guard !backend.isInstalling, let leader = raft.leader, integrity.takeRepairRequest(now: now) else {
            return
        }
        // The file of an earlier repair may go only if an intact copy is about to arrive.
        if participation.info(of: leader)?.isDamaged != true, !machine.hasCorruptAlarm {
            effects.makeRoomForRepair = true
        }
        send(.repairRequest(index: raft.appliedIndex), to: leader)
    }

    /// A halted member cannot compact its log, so it stops taking entries at the limit for unapplied bytes.
    var isHaltedLogFull: Bool { raft.isHalted && raft.log.payloadBytes > configuration.maxPendingBytes }

    /// Runs after each installed snapshot.
    func stateReplaced(_ now: Instant) {
        guard let duration = integrity.snapshotInstalled(now: now) else { return }
        statistics.repairs &+= 1
        effects.logEvents.append(.repairFinished(revision: machine.store.currentRevision, took: duration))
    }

    // MARK: Messages

    func send(_ body: IntegrityMessage.Body, to peer: MemberID) {
        effects.messages.append(.integrity(IntegrityMessage(from: raft.id, to: peer, body: body)))
    }

    func handle(_ message: IntegrityMessage, now: Instant) {
        switch message.body {
        case .hashRequest(let request): if message.from == raft.leader { hashRequested(request) }
        case .hashReport(let report): compare(report, of: message.from, now: now)
        case .diverged:
            if message.from == raft.leader { found(.diverged, now: now) }
        case .repairRequest(let index): repair(message.from, from: index, now: now)
        }
    }

    // MARK: The leader

    /// Sends a snapshot to a damaged member. Raft goes on sending it entries, so it still counts for the quorum.
    private func repair(_ peer: MemberID, from index: LogIndex, now: Instant) {
        guard raft.role == .leader, let progress = raft.progress.first(where: { $0.id == peer }) else { return }
        raft.report(peer, isHalted: true)
        leaderState.repairRequests.received(from: peer, now: now)
        // A snapshot that Raft has asked for repairs the member too.
        if case .snapshot = progress.state { return }
        // While the members differ, the damaged one may be the only one that is right.
        guard !isDamaged, !machine.hasCorruptAlarm, hasAppliedInTerm, raft.appliedIndex >= index,
            leaderState.repairRequests.beginTransfer(to: peer, now: now)
        else { return }
        effects.logEvents.append(.repairRequested(name(peer)))
        let metadata = SnapshotMetadata(index: raft.appliedIndex, term: machine.appliedTerm, confState: raft.confState)
        let message = Message(from: raft.id, to: peer, term: raft.term, body: .snapshot(metadata))
        enqueueSnapshot(message, isRepair: true, now: now)
    }

    /// A halted member asks once in each election timeout, so one that has stopped asking may lead again.
    private func forgetRepairedPeers(_ now: Instant) {
        let deadline = now - configuration.electionTimeout * 2
        for peer in leaderState.repairRequests.takeRepaired(silentSince: deadline) {
            raft.report(peer, isHalted: false)
        }
    }

    /// Ignores the member's requests for a while. After a success they were sent before the snapshot arrived.
    func repairTransferEnded(to peer: MemberID, succeeded: Bool, now: Instant) {
        let retry = ReplicaConfiguration.repairRetry
        leaderState.repairRequests.transferEnded(
            to: peer, nextAt: now + (succeeded ? configuration.tickInterval : retry))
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
        if let effect = membership.save(machine.members, at: point, own: raft.id) { effects.handshakes.append(effect) }
    }
}
