// Connects the replica with `Participation`, and says whether this member serves.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// A member that has been without a leader for this many election timeouts is not in an ordinary election.
    private static let lostQuorumTimeouts = 3

    /// What this member sends to its peers in its Hello.
    package var peerInfo: PeerInfo { participation.peerInfo }

    /// What this member's state and log show about its past; nil while it has no state.
    package var lineageSummary: LineageSummary? { machine.lineageSummary(with: raft.log) }

    /// What only an operator can do to make this member serve; nil if there is nothing.
    package var advice: String? { participation.advice }

    /// Whether this member serves clients.
    package var serving: Serving {
        if participation.isEvicted { return .evicted }
        if isRepairing { return .repairing }
        if !participation.mayServe || machine.hasConceded { return .otherLineage }
        if isStalled, isLeftBehind { return .stalled }
        if machine.lineage.needsRevisionBump { return .awaitingRevision }
        if machine.importing?.isReadable == true { return machine.store.isSealed ? .awaitingMigration : .readOnly }
        if configuration.awaitsMigration, machine.isUnused || machine.store.isSealed { return .awaitingMigration }
        if machine.store.isSealed { return .importing }
        guard let wanted = membership.management.wanted, raft.confState.voters.count <= wanted.size / 2 else {
            return .yes
        }
        return machine.isUnused ? .forming : .yes
    }

    /// Whether the disk has completed nothing for longer than a request may take. Only a limited number of entries are
    /// applied ahead of the log. The backend may lag until its backlog makes this member reject writes. The clients of a sole
    /// voter have nowhere else to go.
    var isStalled: Bool {
        func isOverdue(_ since: Instant?) -> Bool {
            since.map { ticker.lastTick > $0 + configuration.requestTimeout } ?? false
        }
        let backlogSince = backend.blockingSince(lastIndex: raft.log.lastIndex)
        return (isOverdue(ticker.diskSilentSince) || isOverdue(backlogSince)) && !isSoleVoter
    }

    /// Whether the cluster works without this stalled member. If all disks hang, its data is as new as any.
    private var isLeftBehind: Bool {
        guard let since = ticker.diskSilentSince, raft.commitIndex == min(raft.appliedIndex, raft.log.stableIndex)
        else { return true }
        // Stalled members do not respond to heartbeats, so a leader that lasts has a quorum of working disks.
        return raft.leader != nil && ticker.lastTick > since + configuration.requestTimeout * 2
    }

    var view: MemberView {
        let keepsUp = raft.leader.map(isConnected) == true && machine.appliedTerm == raft.term
        return MemberView(
            own: member, members: machine.members, departed: departedMembers, confState: raft.confState,
            lastIndex: raft.lastIndex, hasUnappliedChange: raft.hasUnappliedChange, lineage: lineageSummary,
            appliedWrite: keepsUp ? machine.lastWrite : nil, featureLevel: machine.featureLevel,
            wanted: membership.management.wanted, hasLostQuorum: hasLostQuorum)
    }

    // MARK: Handshakes

    /// Makes an initial member that has never voted wait for the others.
    func beginBootstrapWait() {
        guard raft.awaitsFirstElection(in: machine.lineage), raft.confState.isVoter(raft.id) else { return }
        participation.beginWait(
            for: machine.members, own: raft.id, hasMetCluster: false, configuration, now: ticker.lastTick)
    }

    /// Gives a joining member the list of the cluster's members. Call it before the first input.
    package func join(_ members: [Member]) {
        guard raft.holdsNothing, members.contains(where: { $0.id == raft.id && !$0.isLearner }) else { return }
        participation.beginWait(for: members, own: raft.id, hasMetCluster: true, configuration, now: ticker.lastTick)
    }

    func receivedHello(_ hello: PeerHello, now: Instant) {
        carryOut(participation.receive(hello, view, now: now), now: now)
        reviewPrecedence(now)
    }

    /// Runs at each tick while this member waits for the other initial members.
    func continueBootstrapWait(_ now: Instant) { carryOut(participation.continueWait(view, now: now), now: now) }

    private func carryOut(_ decision: Participation.Decision, now: Instant) {
        effects.handshakes += decision.effects
        effects.warnings += decision.warnings
        if decision.leadsFirstElection, raft.configuration.preVote {
            participation.scheduleFirstElection(at: now + configuration.tickInterval * 2)
        }
    }

    /// Starts the first election of a new cluster when it is due. Repeats its pre-vote at each tick, because the other members
    /// may still be waiting or connecting.
    func holdFirstElection(_ now: Instant) {
        if participation.isFirstElectionDue(now: now), raft.awaitsFirstElection(in: machine.lineage) { raft.campaign() }
    }

    /// Changes this member's Hello, and sends it if it differs.
    func announce(_ change: (inout PeerInfo) -> Void) { effects.handshakes += participation.announce(change) }

    /// Tells the peers what this member has applied. Needed after the entries that decide whether two members agree: the
    /// first of a term or of a lineage, and membership changes.
    func announceLineage() {
        announce { [summary = view.announcedLineage] in $0.lineage = summary }
    }

    /// After a majority has lost entries, a new leader puts others in their place, and its Hello shows no conflict until it has
    /// committed them. Raft compares only the message with the log. It would miss a compacted entry, and acknowledge a later one
    /// that has the same index and term because that term has had two leaders.
    func checkAgreesWithPast(_ message: Message) throws(StepError) {
        guard case .append(let request) = message.body, message.term >= raft.term else { return }
        if let known = participation.contradiction, known.leader == message.from, known.term == message.term {
            throw .conflictBelowCommit(index: known.index, commit: raft.commitIndex)
        }
        guard request.previousIndex < raft.log.snapshotIndex, let own = machine.lineageSummary else { return }
        let claimed = [(request.previousIndex, request.previousTerm)] + request.entries.map { ($0.index, $0.term) }
        if let (index, _) = claimed.first(where: { $0.0 <= own.appliedIndex && own.contradicts($0) }) {
            throw .conflictBelowCommit(index: index, commit: raft.commitIndex)
        }
    }

    /// Before this member follows a leader, it gives up its entries of a term that had another leader in that one's log. A
    /// leader sends its Hello again when it is elected, so the Hello shows its whole log.
    func discardReusedTerm(before message: Message) throws(StepError) {
        switch message.body {
        case .append, .heartbeat, .snapshot: break
        default: return
        }
        guard message.term > raft.term || (message.term == raft.term && message.from != raft.leader),
            let index = firstIndex(ofTermReusedBy: message.from)
        else { return }
        try raft.discardEntries(from: index, before: message)
    }

    /// Whether `message` reports a commit in or after a reused term. It names the entry by index and term, so this member would
    /// commit its own entries in place of the sender's.
    func reportsCommitOfReusedTerm(_ message: Message) -> Bool {
        guard let point = message.commitPoint, point.index > raft.commitIndex else { return false }
        return firstIndex(ofTermReusedBy: message.from).map { $0 <= point.index } ?? false
    }

    private func firstIndex(ofTermReusedBy peer: MemberID) -> UInt64? {
        participation.info(of: peer)?.lineage.flatMap { lineageSummary?.firstIndex(ofTermReusedIn: $0) }
    }

    /// Handles a message that Raft has rejected.
    func stepFailed(_ error: StepError, for message: Message) {
        let peer = message.from
        switch error {
        case .secondLeader(let term, let known, let claims):
            effects.fatal = view.secondLeader(known, claims, term: term)
        case .commitBeyondLog(let commit, _):
            let reason = view.outdatedDirectory(reportedBy: peer, knownIndex: commit)
            if membership.management.wanted == nil {
                effects.fatal = reason
            } else {
                effects.handshakes += participation.leave(reason)
            }
        case .conflictBelowCommit(let index, let commit):
            participation.contradiction = (peer, message.term, index)
            // The Hello messages show the conflict as soon as the leader has committed anything.
            announceLineage()
            effects.warnings.append(view.otherEntry(ofLeader: peer, at: index, commit: commit))
        // Messages that a removed member had already sent are normal.
        case .unknownPeer(let id) where machine.isRemoved(id): break
        case .unknownPeer, .misaddressed, .malformed, .notInSnapshot:
            effects.warnings.append("message of member \(peer): \(error)")
        }
    }

    // MARK: Other lineages

    func isConnected(_ id: MemberID) -> Bool {
        id == raft.id || (liveness.isConnected(id) && !participation.ignores(id) && raft.confState.contains(id))
    }

    private var hasLostQuorum: Bool {
        guard raft.leader == nil, !raft.confState.voters.isEmpty, !participation.isWaiting else { return false }
        let waited = configuration.tickInterval * leadership.leaderlessTicks
        return waited > configuration.electionTimeout * Self.lostQuorumTimeouts
            && raft.confState.voters.count(where: isConnected) <= raft.confState.voters.count / 2
    }

    /// Decides whether this side may serve. Runs at each tick, and whenever something that it depends on has changed.
    func reviewPrecedence(_ now: Instant) {
        let couldServe = participation.mayServe
        let view = participation.hasDivergedPeers ? view : nil
        let connected = raft.confState.members.filter(isConnected)
        let precedence = Precedence(raft, machine, connected: connected)
        let isLeader = precedence.hasLeader && (raft.role == .leader || isSoleVoter)
        participation.fullService.observe(
            isComplete: precedence.hasLeader && serving == .yes && raft.confState.voters.allSatisfy(connected.contains),
            at: configuration.wallClockOffset + now.uptime)
        if participation.mustAnnounce(machine.lastWrite) { announceLineage() }
        effects.handshakes += participation.review(precedence, isLeader: isLeader, connected: connected, view, now: now)
        // An entry that is not applied yet may be this very command.
        if let view, isLeader, hasAppliedInTerm, machine.appliedIndex == raft.lastIndex {
            let winner = participation.divergedPeers.lastingWinner(view, isUnused: machine.isUnused)
            let lineage = machine.lineage
            if winner != lineage.concededTo { proposeOwn([Command.concede(lineage, to: winner)], now: now) }
        }
        if couldServe, !participation.mayServe {
            rejectRequests(.stopped)
        } else if !couldServe, participation.mayServe {
            effects.logEvents.append(
                .note(.info, "this member serves clients again: the other lineage is gone, or has conceded"))
            // No client could renew a lease meanwhile.
            if hasAppliedInTerm { takeOverLeases(now) }
        }
        advise(currentAdvice)
    }

    private var currentAdvice: String? {
        if !participation.mayServe { return view.concession(to: participation.divergedPeers.winner) }
        if isStalled, backend.disk.room.isFull {
            return "the disk of this member is full; see \"A full disk\" in docs/operating/sizing.md"
        }
        if isStalled {
            return "the disk of this member does not respond; see \"A disk hangs\" in \(MemberView.mistakesPage)"
        }
        if let awaited = participation.overdueMembers { return view.waiting(for: awaited) }
        // A member without data is no survivor, and one that stops needs no quorum.
        guard hasLostQuorum, !raft.holdsNothing, stopDeadline == nil else { return nil }
        return view.lostQuorum(missing: raft.confState.voters.filter { !isConnected($0) })
    }

    private func advise(_ text: String?) {
        guard participation.advise(text) else { return }
        effects.isAdviceChanged = true
        // The wait has a warning of its own.
        if let text, !participation.isWaiting {
            effects.logEvents.append(.note(participation.mayServe ? .warning : .error, text))
        }
    }

    /// Runs at each tick of a leader.
    func recordLineage(_ now: Instant) {
        guard machine.isLineagePending || participation.hasDivergedPeers, mayUse(.oldest),
            let lineage = lineageSummary,
            let lastCheck = leaderState.beginLineageCheck(interval: configuration.electionTimeout, now: now)
        else { return }
        if machine.isLineagePending {
            let time = UInt64(clamping: (configuration.wallClockOffset + now.uptime).wholeMicroseconds)
            proposeOwn(Command.beginLineage(id: run, time: time), now: now)
        }
        for member in participation.membersWithOtherWrites(than: lineage, since: lastCheck) {
            raiseAlarm(.otherLineage, for: member, now: now)
        }
    }

    func raiseAlarm(_ type: AlarmType, for member: MemberID, now: Instant) {
        if machine.alarms.contains(Alarm(member: member, type: type)) { return }
        proposeOwn(Command.alarm(.activate, member: member, type: type, origin: .core), now: now)
    }
}

// Compares the members' data (Integrity/HashComparison.swift), and draws the consequences. A member that differs from a
// majority of independent copies repairs itself (Replica+Repair.swift). Otherwise nobody knows which copy is right: the
// leader raises the CORRUPT alarm, and no copy is replaced until more members, or the operator, have decided.
//
// A database becomes its own origin after a round in which the histories of all voters were equal. The leader starts
// such a round when two members report the same origin. A member that has found damage reports nothing, so its copy
// never counts.

extension Replica {
    // MARK: Every member

    func hashRequested(_ request: HashRequest) {
        guard !awaitsSnapshot else { return }
        let isConfirmed = integrity.receive(request, appliedIndex: machine.appliedIndex)
        if isConfirmed, machine.origin != raft.id {
            machine.origin = raft.id
            backend.schedule.applied(bytes: 0)
        }
        if integrity.isHashDue(after: machine.appliedIndex) { reportHash() }
    }

    /// Runs directly after the requested entry has been applied.
    func reportHash() {
        let step = integrity.hash(
            runningHash: machine.runningHash, origin: machine.origin, revision: machine.store.currentRevision,
            compactRevision: machine.store.compactRevision)
        switch step {
        case .report(let report): send(report)
        case .compute(let job): effects.hashHistory = job
        case nil: break
        }
    }

    func historyHashed(_ job: HistoryHashJob, hash: UInt32) {
        if let report = integrity.finish(job, hash: hash) { send(report) }
    }

    private func send(_ report: HashReport) {
        guard let leader = raft.leader else { return }
        if leader == raft.id { integrity.keepOwnReport(report) } else { send(.hashReport(report), to: leader) }
    }

    // MARK: The leader

    /// Runs at each tick.
    func compareHashes(_ now: Instant) {
        for report in integrity.takeOwnReports() { compare(report, of: raft.id, now: now) }
        guard raft.role == .leader, hasAppliedInTerm, !isDamaged, raft.progress.count > 1 else { return }
        guard machine.hasComparableHash else { return }
        let peers = raft.progress.filter { participation.info(of: $0.id) != nil }
        let current = peers.filter {
            isReachable($0.id) && raft.hasReplicated(membership.management.caughtUpIndex, to: $0.id)
                && participation.info(of: $0.id)?.isDamaged != true
        }
        let disputes = machine.alarms.filter { $0.type == .dispute }
        if integrity.comparison.takeSettlement() {
            for alarm in disputes {
                proposeOwn(Command.alarm(.deactivate, member: alarm.member, type: .dispute, origin: .core), now: now)
            }
        }
        let situation = HashComparison.Situation(
            lastIndex: raft.lastIndex, compactRevision: machine.store.compactRevision, voters: raft.confState.voters,
            current: current.map(\.id) + [raft.id], isDisputed: !disputes.isEmpty)
        guard !peers.isEmpty, let request = integrity.comparison.nextRequest(situation, now: now) else { return }
        for peer in peers { send(.hashRequest(request), to: peer.id) }
        hashRequested(request)
    }

    func compare(_ report: HashReport, of member: MemberID, now: Instant) {
        // No alarm can be proposed during a leadership transfer. The next leader compares again.
        guard raft.role == .leader, raft.transferTarget == nil, !isDamaged, raft.confState.contains(member) else {
            return
        }
        statistics.hashComparisons &+= 1
        switch integrity.comparison.add(report, of: member, now: now) {
        case .open: break
        case .outvoted(let members):
            for member in members where !machine.alarms.contains(where: { $0.type == .corrupt }) {
                effects.warnings.append(
                    "member \(member) has other data than the cluster after the same log entry")
                if member == raft.id { found(.diverged, now: now) } else { send(.diverged, to: member) }
            }
        case .unclear:
            if !machine.hasCorruptAlarm {
                effects.warnings.append(
                    "the members have other data after the same log entry, and too few independent copies agree to tell who is "
                        + "right; see \"The members differ\" in \(MemberView.mistakesPage)")
            }
            for voter in raft.confState.voters { raiseAlarm(.dispute, for: voter, now: now) }
        }
    }
}
