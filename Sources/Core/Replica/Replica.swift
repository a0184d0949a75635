// Makes all decisions of one member, in the order that safety needs.
//
// The replica does no I/O, reads no clock and starts no threads. The host feeds it requests, ticks, peer messages and
// completions, and takes `Effects`: what to persist, send, apply, respond, commit and copy. The node and the simulator
// run the same code.
//
// The extensions connect Raft and the state machine with the values below. Each of these owns its state, returns
// decisions and never receives the replica, so it can be read and tested alone. New state belongs in one of them.
// Interface holds the inputs, responses and effects, Peers the messages to other members, and Disk what is needed to
// start.

import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine

/// A member's Raft core, state machine and waiting requests. One thread at a time owns it.
package final class Replica {
    package internal(set) var raft: RaftCore
    package let machine: StateMachine
    package let configuration: ReplicaConfiguration
    /// What this member publishes about itself.
    let member: Member
    /// Identifies this run in entry tags; different in every run.
    let run: UInt64

    /// Effects that the host has not taken yet.
    var effects = Effects()
    package internal(set) var statistics = ReplicaStatistics()

    package var clock = LogClock()
    /// When a member that is stopping gives up its wait for the next leader.
    var stopDeadline: Instant?

    // Requests.
    var proposals: ProposalTracker
    var reads = ReadIndexQueue()
    var forwarded: ForwardedRequests

    // The cluster.
    var participation: Participation
    var membership: Membership
    var liveness = PeerLiveness()
    var leadership: Leadership
    var leaderState = LeaderState()

    // Timers.
    var ticker: Ticker
    var leases: LeaseSchedule

    // The database.
    var backend: BackendWork
    var integrity: Integrity

    package init(
        raft: RaftCore, machine: StateMachine, member: Member, run: UInt64, peerInfo: PeerInfo,
        savedMembership: SavedMembership? = nil, configuration: ReplicaConfiguration, now: Instant
    ) {
        self.raft = raft
        self.machine = machine
        self.member = member
        self.run = run
        self.configuration = configuration
        forwarded = ForwardedRequests(term: raft.term, maxRuns: configuration.maxKnownRuns)
        proposals = ProposalTracker(run: run, appliedTerm: machine.appliedTerm)
        leadership = Leadership(configuration, now: now)
        membership = Membership(configuration, members: machine.members, saved: savedMembership)
        var peerInfo = peerInfo
        peerInfo.supportedFeatureLevel = machine.configuration.supportedFeatureLevel
        peerInfo.maxFeatureLevel = configuration.maxFeatureLevel
        peerInfo.candidacy.priority = configuration.handOver.priority
        peerInfo.membershipIndex = raft.appliedIndex
        peerInfo.lineage = machine.lineageSummary(with: raft.log)
        peerInfo.precedence = Precedence(raft, machine, connected: [raft.id])
        if let wanted = configuration.wantedMembers { peerInfo.wanted = wanted.summary }
        participation = Participation(
            peerInfo: peerInfo, beganEmpty: raft.lastIndex <= RaftLog.bootstrap.snapshotIndex,
            electionTimeout: configuration.electionTimeout)
        ticker = Ticker(configuration, now: now)
        leases = LeaseSchedule(tickInterval: configuration.tickInterval, now: now)
        backend = BackendWork(
            configuration, appliedIndex: machine.appliedIndex, compactRevision: machine.store.compactRevision, now: now)
        integrity = Integrity(
            configuration, lastIndex: raft.lastIndex, compactRevision: machine.store.compactRevision, now: now)
        if machine.appliedIndex > 0, machine.origin == 0 { machine.origin = raft.id }
        effects.peers = machine.members
        effects.removedPeers = departedMembers
        if hasLeft { membership.removalApplied(now: now) }
        beginBootstrapWait()
        if machine.appliedIndex == raft.appliedIndex { saveMembership() }
    }

    // MARK: Inputs

    /// Starts an election at once. A sole voter need not wait for a timeout.
    package func campaign() {
        if !participation.isEvicted { raft.campaign() }
    }

    /// Feeds one input. `now` is monotonic.
    package func handle(_ input: ReplicaInput, now: Instant) {
        switch input {
        case .propose(let proposal):
            statistics.proposedBytes &+= UInt64(proposal.entry.count)
            proposals.enqueue(QueuedProposal(proposal: proposal, since: now))
        case .read(let waiter): read(waiter, now: now)
        case .isUpToDateLeader(let waiter):
            respond(waiter, .success(role == .leader && hasAppliedInTerm && raft.appliedIndex == commitIndex))
        case .leaseRenew(let id, let waiter):
            ask(.renew(id, .local(waiter)), since: now)
        case .leaseTimeToLive(let id, let withKeys, let waiter):
            ask(.timeToLive(id, withKeys: withKeys, .local(waiter)), since: now)
        case .leaseKeys(let id, let user, let detail, let waiter):
            respond(waiter, .success(machine.leaseKeys(id, for: user, detail)))
        case .leaseAccess(let id, let user, let waiter):
            respond(waiter, .success(machine.mayUse(lease: id, by: user)))
        case .dryRun(let entry, let waiter):
            respond(waiter, .success(backend.isInstalling ? nil : machine.dryRun(entry)))
        case .leases(let user, let waiter): respond(waiter, .success(machine.leaseIDs(for: user)))
        case .leaseSummaries(let limit, let waiter):
            respond(waiter, .success(machine.leaseSummaries(limit, now: leases.time(at: now))))
        case .grantedLeases(let ids, let limit, let waiter):
            respond(waiter, .success(machine.grantedLeases(ids, limit: limit)))
        case .members(let waiter): respond(waiter, .success(machine.members))
        case .alarms(let waiter): respond(waiter, .success(Alarm.onTheWire(machine.alarms)))
        case .changeMembership(let changes, let waiter):
            changeMembership(changes, .local(waiter), since: now)
        case .transferLeadership(let target, let waiter):
            transferLeadership(to: target, waiter, now: now)
        case .commitToBackend(let waiter): commitToBackend(waiter)
        case .appliedLog(let index, let waiter):
            respond(waiter, awaitsSnapshot || isDamaged ? .failure(.stopped) : .success(appliedLog(from: index)))
        case .consumed(let index): backend.consumed(through: index)
        case .defragment(let waiter): defragment(waiter)
        case .received(let message): receive(message, now: now)
        case .receiving(let peer):
            noteHeard(peer, now)
            raft.receiving(from: peer)
        case .receivedHello(let hello): receivedHello(hello, now: now)
        case .reachable(let peer):
            liveness.connected(peer)
            backend.outgoingSnapshots.reconnected(peer)
            // The last member of a new cluster must not take writes before the level has risen.
            if raft.role == .leader, hasAppliedInTerm { raiseFeatureLevel(now) }
            guard peer == raft.leader else { return }
            effects.messages += proposals.reconnected(from: raft.id, to: peer, term: raft.term, now: now)
            leaderFound(now: now)
        case .gone(let peer):
            if peer == raft.leader { leadership.heardAt = nil }
            liveness.forgetLastHeard(from: peer)
            if !participation.isEvicted { raft.reportGone(peer, unreachable: liveness.unreachable) }
        case .unreachable(let peer):
            if peer == raft.leader, let heard = liveness.lastHeard(from: peer) { leadership.heardAt = heard }
            liveness.disconnected(peer)
            raft.reportUnreachable(peer)
        case .roundTripMeasured(let peer, let time): liveness.measured(roundTrip: time, to: peer)
        case .persisted(let sequence): persisted(sequence, now: now)
        case .syncMeasured(let time): leadership.succession.own.measured(syncTime: time)
        case .backendCommitted(let pending): backendCommitted(pending, now: now)
        case .diskMeasured(let room): effects.logEvents += backend.disk.measured(room)
        case .snapshotArrived(let message): snapshotArrived(message)
        case .snapshotInstalled(let state): snapshotInstalled(state, now: now)
        case .snapshotSent(let peer, let succeeded):
            snapshotSent(to: peer, succeeded: succeeded, now: now)
        case .snapshotInterrupted(let peer, let reusedBytes):
            snapshotSent(to: peer, succeeded: false, reusedBytes: reusedBytes, now: now)
        case .defragmented(let outcome): defragmented(outcome)
        case .historyHashed(let job, let hash): historyHashed(job, hash: hash)
        case .damaged(let damage): found(damage, now: now)
        case .scrubbed: if integrity.foundNoDamage(now: now) { effects.logEvents.append(.damageGone) }
        case .keySubscriptions(let keys): leases.subscribe(to: keys)
        case .wantedMembers(let wanted): want(wanted)
        case .leaderPriority(let priority): leadership.succession.own.priority = priority
        case .storagePolicy(let policy): backend.adopt(policy, machine, now: now)
        case .joinRequest(let request): handle(request, now: now)
        case .announceStop: announceStop(now)
        case .stop: beginStop(now)
        }
    }

    private func receive(_ message: PeerMessage, now: Instant) {
        guard !participation.isEvicted, !participation.ignores(message.from) else { return }
        noteHeard(message.from, now)
        switch message {
        case .raft(let message):
            // A snapshot must arrive with its data (`snapshotArrived`). Raft would otherwise wait for the
            // installation of a file that does not exist.
            if case .snapshot = message.body {
                statistics.rejectedMessages &+= 1
                effects.warnings.append(
                    "member \(message.from) sent a snapshot message without its data")
                return
            }
            // The leader repeats what is dropped here.
            if case .append(let append) = message.body, isHaltedLogFull || backend.drops(append, raft) {
                return
            }
            step(message)
        case .request(let request): handle(request, now: now)
        case .response(let response): handle(response, now: now)
        case .integrity(let message): handle(message, now: now)
        }
    }

    private func noteHeard(_ peer: MemberID, _ now: Instant) {
        liveness.received(from: peer, isMember: machine.members.contains { $0.id == peer }, now: now)
    }

    func step(_ message: Message) {
        let term = raft.term
        let target = raft.transferTarget
        do throws(StepError) {
            try checkAgreesWithPast(message)
            try discardReusedTerm(before: message)
            try raft.step(reportsCommitOfReusedTerm(message) ? message.withoutCommitPoint : message)
            if raft.term != term { leadership.termRaised(by: message.from, handingOverTo: target) }
            applyEarly()
        } catch {
            statistics.rejectedMessages &+= 1
            stepFailed(error, for: message)
        }
    }

    private func persisted(_ sequence: UInt64, now: Instant) {
        raft.persisted(through: sequence)
        ticker.persisted(through: sequence)
        backend.persisted(through: sequence)
        handOutCommit(now)
        applyEarly()
    }

    /// A full disk needs its commits to free space, so they must not come to wait for a log that has none.
    private func applyEarly() {
        if raft.commitIndex > raft.log.stableIndex, !backend.disk.room.isFull { raft.applyEarly { $0.mayApplyEarly } }
    }

    // MARK: Effects

    /// Applies what is committed and returns all pending effects. Call it until `hasEffects` is false.
    package func takeEffects(now: Instant) -> Effects {
        if proposals.hasQueued { propose(now: now) }
        if reads.isRoundDue { confirm(now: now) }
        if membership.hasChanges { proposeChanges() }
        raft.policy.gathersEntries = leaderState.pace.isQuick(
            commit: raft.commitIndex, limit: configuration.quickCommitTime, now: now)
        if raft.hasReady { takeReady(now: now) }
        while backend.hasJobs, let job = nextBackendJob { begin(job, now: now) }
        if ticker.isCheckDue, !raft.hasReady {
            ticker.invariantsChecked()
            checkInvariants()
        }
        // Swap instead of copying: a copy costs a reference count for each array.
        var taken = Effects()
        swap(&taken, &effects)
        return taken
    }

    /// Whether `takeEffects` would return anything.
    package var hasEffects: Bool {
        raft.hasReady || proposals.hasQueued || reads.isRoundDue || effects.hasAny
            || (backend.hasJobs && nextBackendJob != nil) || membership.isChangeDue
    }

    private func takeReady(now: Instant) {
        let ready = raft.takeReady()
        if let soft = ready.softState { roleChanged(soft, now: now) }
        for message in ready.messages {
            if case .snapshot = message.body {
                enqueueSnapshot(message, now: now)
            } else {
                effects.messages.append(.raft(message))
            }
        }
        if let batch = ready.persist {
            let lastIndex = raft.role == .leader ? batch.entries.last?.index : nil
            ticker.beginPersisting(batch.sequence, lastIndex: lastIndex, now: now)
            if let lastIndex { leaderState.pace.handedOut(lastIndex, now: now) }
            if let snapshot = batch.snapshot { backend.markerHandedOut(snapshot, sequence: batch.sequence) }
            effects.persist = batch
        }
        if !ready.committed.isEmpty { apply(ready.committed, now: now) }
        for context in ready.abandonedReads { abandon(context) }
        for state in ready.readStates {
            for (query, since) in reads.confirm(state) { serve(query, since: since, readIndex: state.index, now: now) }
        }
        if ready.softState != nil { reads.takeWaiting(beyond: raft.commitIndex).forEach(park) }
        if raft.leader != nil, proposals.hasParked { leaderFound(now: now) }
        if reads.hasConfirmed { serveReads(now: now) }
    }

    private func roleChanged(_ soft: SoftState, now: Instant) {
        effects.softState = soft
        if leadership.isChange(to: soft.leader) { statistics.leaderChanges &+= 1 }
        effects.logEvents += leadership.changed(
            to: soft, own: raft.id, isMember: raft.isMember, now: now,
            electionTimeout: configuration.electionTimeout, heard: liveness.lastHeard, name: name)
        integrity.leaderChanged()
        leaderState = LeaderState(after: leaderState)
        backend.outgoingSnapshots.leaderChanged()
        // A new leader takes over the leases after it has applied what earlier leaders wrote about them.
        machine.demote()
        if soft.role == .leader { announceLineage() } else { rejectQueuedChanges() }
        reviewPrecedence(now)
        if let waiter = membership.leaderChanged(to: soft.leader, now: now) { completeMove(waiter) }
        if soft.leader == nil { proposals.leaderLost(now: now) } else { leaderFound(now: now) }
        guard stopDeadline != nil, soft.role != .leader else { return }
        effects.isStopped = true
        // The last member of a cluster that is being stopped has no majority, and that is no error.
        effects.logEvents.removeAll { if case .leaderLost(_, _, .noMajority) = $0 { true } else { false } }
    }
}

extension Replica {
    package var term: Term { raft.term }
    package var role: Role { raft.role }
    package var leader: MemberID? { raft.leader }
    package var commitIndex: LogIndex { raft.commitIndex }
    package var lastIndex: LogIndex { raft.lastIndex }
    package var isLearner: Bool { raft.confState.isLearner(raft.id) }

    /// Whether this leader has applied an entry of its current term.
    package var hasAppliedInTerm: Bool { leaderState.hasAppliedInTerm }

    /// Whether this member is the only voter.
    package var isSoleVoter: Bool {
        raft.confState.voters.count == 1 && raft.confState.voters[0] == raft.id && raft.confState.votersOutgoing.isEmpty
    }

    /// Requests that wait for an entry, for a leader or for the leader's response.
    package var pendingRequests: Int { proposals.count }

    /// Whether reads may be served from the applied state without a round. This holds when this member is the only
    /// voter, is the leader, and has applied an entry of its term. No other member can then have acknowledged a write,
    /// and every write acknowledged here has been applied.
    package var canReadWithoutRound: Bool {
        hasAppliedInTerm && raft.role == .leader && raft.confState.voters.count == 1
            && raft.confState.votersOutgoing.isEmpty
    }

    /// Whether this member has been removed and its vote is no longer needed. During a joint configuration a member
    /// that is being removed still votes, because its vote may be needed to leave that configuration.
    package var hasLeft: Bool {
        raft.appliedIndex > 0 && hasDeparted(raft.id)
    }

    func hasDeparted(_ id: MemberID) -> Bool { machine.isRemoved(id) && !raft.confState.contains(id) }

    /// Removed members whose votes are no longer needed. The transport must refuse their connections.
    var departedMembers: [MemberID] {
        machine.removedMembers.filter(hasDeparted)
    }

    /// When `tick` must be called next.
    package var nextWake: Instant { min(ticker.nextTick, leases.nextWake, backendWake) }
}

// What must hold between Raft, the state machine and the replica's own values. A violation is a bug, and going on could
// spread it to other members, so the process stops.

extension Replica {
    /// Runs once after each tick, when Raft has nothing more to report.
    func checkInvariants() {
        precondition(
            raft.isHalted == isRepairing, "Raft is halted: \(raft.isHalted), but a repair runs: \(isRepairing)")
        precondition(
            raft.snapshotBeingInstalled == backend.installation?.metadata,
            "Raft installs \(String(describing: raft.snapshotBeingInstalled)), the replica \(String(describing: backend.installation))"
        )
        precondition(
            awaitsSnapshot || machine.appliedIndex == raft.appliedIndex,
            "the state is at entry \(machine.appliedIndex), Raft has applied \(raft.appliedIndex)")
        precondition(
            awaitsSnapshot || machine.appliedTerm <= raft.term,
            "the state has an entry of term \(machine.appliedTerm) in term \(raft.term)")
        precondition(
            !hasAppliedInTerm || (raft.role == .leader && machine.appliedTerm == raft.term && !isRepairing),
            "a \(raft.role) of term \(raft.term) acts as leader with the state of term \(machine.appliedTerm)")
        precondition(
            !isRepairing || serving.level == .nothing, "a member under repair is \(serving)")
        precondition(
            !machine.lineage.needsRevisionBump || serving != .yes,
            "a restored member serves before its revision is raised")
        precondition(
            awaitsSnapshot || machine.appliedIndex == 0 || machine.origin != 0,
            "the state at entry \(machine.appliedIndex) has no origin")
        precondition(
            backend.schedule.releasedIndex <= machine.appliedIndex || awaitsSnapshot,
            "the log is released up to \(backend.schedule.releasedIndex), the state is at \(machine.appliedIndex)")
    }
}

/// Counters since the start, for metrics.
package struct ReplicaStatistics: Sendable {
    package static let zero = ReplicaStatistics()

    package var leaderChanges: UInt64 = 0
    package var failedProposals: UInt64 = 0
    /// Bytes of all commands that requests have proposed.
    package var proposedBytes: UInt64 = 0
    /// Read index rounds that were rejected or ended by a change of leader.
    package var failedReads: UInt64 = 0
    /// Read index rounds that were not confirmed in time.
    package var slowReads: UInt64 = 0
    /// Heartbeats that this leader sent more than two intervals after the previous ones.
    package var lateHeartbeats: UInt64 = 0
    package var leasesGranted: UInt64 = 0
    package var compactionSteps: UInt64 = 0
    package var leasesRevoked: UInt64 = 0
    package var leasesExpired: UInt64 = 0
    package var leasesRenewed: UInt64 = 0
    /// Peer messages that Raft rejected.
    package var rejectedMessages: UInt64 = 0
    /// How often this member has found damage in its database, and has completed a repair.
    package var damageFindings: UInt64 = 0
    package var repairs: UInt64 = 0
    /// Running hashes of members that this member has compared as leader.
    package var hashComparisons: UInt64 = 0
    package var snapshotsInstalled: UInt64 = 0
    /// How often this member resigned as leader because its disk stalled.
    package var stallResignations: UInt64 = 0
}
