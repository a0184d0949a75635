// Brings commands into the log. A leader proposes them, a follower forwards them, and they are parked while there
// is no leader. `ProposalTracker` decides when a command may be proposed again.
//
// The leader remembers the request numbers of each run of a follower, so a follower can repeat its open commands after
// a lost connection. After 1,024 runs in one term, the leader transfers leadership, because only a new term lets it
// forget them.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// Proposes or forwards the commands of this turn.
    func propose(now: Instant) {
        let batch = admitted(proposals.takeQueued().keepingSignatures(if: mayUse(.release09)), now: now)
        guard pendingRequests < configuration.maxPendingProposals,
            !backend.schedule.isBacklogFull
        else {
            return reject(batch, .tooManyRequests)
        }
        if raft.role == .leader {
            guard admitsDeletes(in: batch.lazy.map(\.proposal.entry)) else { return reject(batch, .tooManyRequests) }
            let space = findSpace(for: batch.lazy.map(\.proposal.entry), now: now)
            if space.isDiskFull {
                reject(space.postponed.map { batch[$0] }, .diskFull)
            } else if !space.postponed.isEmpty {
                for position in space.postponed { proposals.park(.proposal(batch[position])) }
                proposals.backOff(term: raft.term, until: ticker.nextTick)
            }
            let fitting = space.admitted(of: batch)
            if !fitting.isEmpty, proposeHere(fitting) {
                leaderState.quotaLedger.charge(space.cost, through: raft.lastIndex)
            }
        } else if let leader = raft.leader, leader != raft.id, liveness.isConnected(leader) {
            forward(batch, to: leader)
        } else {
            for proposal in batch { proposals.park(.proposal(proposal)) }
        }
    }

    /// Why a command may not enter the log; nil if it may. Every command passes here: those of clients, of plugins, of the
    /// core and of other members.
    func rejection(of entry: [UInt8]) -> NodeError? {
        guard serving.admits(entry) else { return .stopped }
        // The host has needed time for the scripts. Another leader may have renewed the lease since.
        if let lease = Command.leaseOfScriptedExpiry(entry), !machine.isExpiring(lease) { return .leaderChanged }
        let level = Command.kind(of: entry).flatMap { machine.configuration.commandLevels[$0] }
        return level.map(mayUse) == false ? .notCapable : nil
    }

    /// Rejects the commands that may not enter the log or that nobody waits for, and returns the others.
    private func admitted(_ batch: [QueuedProposal], now: Instant) -> [QueuedProposal] {
        func failure(of queued: QueuedProposal) -> NodeError? {
            if queued.isAbandoned(at: now) { return .timedOut }
            if configuration.leaseLimit.rejects(queued.proposal.entry, in: machine) { return .leaseFull }
            return rejection(of: queued.proposal.entry)
        }
        guard batch.contains(where: { failure(of: $0) != nil }) else { return batch }
        return batch.filter { queued in
            guard let error = failure(of: queued) else { return true }
            reject([queued], error)
            return false
        }
    }

    /// Appends a command of the core. Without leadership the command is dropped, because only the leader issues such
    /// commands.
    func proposeOwn(_ entry: [UInt8], waiter: (any ResponseWaiter<AppliedProposal>)? = nil, now: Instant) {
        let proposal = Proposal(entry: entry, waiter: waiter)
        guard raft.role == .leader else {
            if let waiter { respond(toProposal: waiter, .failure(.leaderChanged)) }
            return
        }
        proposeHere(admitted([QueuedProposal(proposal: proposal, since: now)], now: now))
    }

    /// Appends an entry that changes nothing, and only carries the time.
    func proposeTime(_ now: Instant) { proposeOwn(Command.leaseCheckpoint([]), now: now) }

    /// Appends commands of the core that have no waiter.
    ///
    /// - Returns: whether all of them are in the log now.
    @discardableResult
    func proposeOwn(_ entries: [[UInt8]], now: Instant) -> Bool {
        guard raft.role == .leader else { return false }
        let queued = entries.map { QueuedProposal(proposal: Proposal(entry: $0, waiter: nil), since: now) }
        let batch = admitted(queued, now: now)
        return proposeHere(batch) && batch.count == entries.count
    }

    /// - Returns: whether all commands are in the log now.
    @discardableResult
    private func proposeHere(_ batch: [QueuedProposal]) -> Bool {
        if batch.isEmpty { return true }
        do throws(ProposalError) {
            let range = try clock.propose(batch.map(\.proposal.entry), to: &raft, machine)
            proposals.track(batch, at: range, term: raft.term)
            return true
        } catch {
            switch error {
            case .notLeader, .transferring: for queued in batch { proposals.retry(.proposal(queued)) }
            case .uncommittedFull: reject(batch, .tooManyRequests)
            case .payloadTooLarge:
                // One command of the batch is too large for the log. Propose them one by one to find it.
                if batch.count > 1 {
                    return batch.reduce(true) { areAppended, queued in proposeHere([queued]) && areAppended }
                }
                reject(batch, .requestTooLarge)
            case .emptyPayload: reject(batch, .requestTooLarge)
            case .configChangePending, .notCommittedInTerm, .configChangeRejected:
                preconditionFailure("proposal of commands rejected: \(error)")
            }
            return false
        }
    }

    func reject(_ batch: [QueuedProposal], _ error: NodeError) {
        let isLate = error == .timedOut || error == .timedOutByLeaderFailure
        for queued in batch {
            if isLate { reportTimes(queued, until: ticker.lastTick) }
            if let waiter = queued.proposal.waiter { respond(toProposal: waiter, .failure(error)) }
        }
        // As in etcd, a request that never reached Raft does not count as a failed proposal.
        switch error {
        case .tooManyRequests, .requestTooLarge, .stopped, .diskFull, .leaseFull: break
        default: statistics.failedProposals &+= UInt64(batch.count)
        }
    }

    // MARK: Follower

    private func forward(_ batch: [QueuedProposal], to leader: MemberID) {
        var entries: [[UInt8]] = []
        var bytes = 0
        var first = proposals.nextTag.number
        func send() {
            if entries.isEmpty { return }
            effects.messages.append(
                .request(
                    PeerRequest(
                        from: raft.id, to: leader, term: raft.term, run: run, number: first,
                        body: .propose(entries))))
            entries.removeAll()
            bytes = 0
            first = proposals.nextTag.number
        }
        for queued in batch {
            let entry = queued.proposal.entry
            if entry.count + EntryTag.size > raft.configuration.maxEntryBytes {
                reject([queued], .requestTooLarge)
                continue
            }
            if bytes > 0, bytes + entry.count > configuration.maxForwardBytes { send() }
            let tag = proposals.track(.proposal(queued), term: raft.term)
            entries.append(Command.tagged(entry, tag: tag.bytes))
            bytes += entry.count + EntryTag.size
        }
        send()
    }

    /// Sends a query or a membership change to the leader, or parks it until there is a reachable one.
    func forward(_ body: PeerRequest.Body, as waiting: WaitingRequest) {
        guard pendingRequests < configuration.maxPendingProposals else { return reject(waiting, .tooManyRequests) }
        guard let leader = raft.leader, leader != raft.id, liveness.isConnected(leader) else {
            return proposals.park(waiting)
        }
        let tag = proposals.track(waiting, term: raft.term)
        let request = PeerRequest(from: raft.id, to: leader, term: raft.term, run: run, number: tag.number, body: body)
        effects.messages.append(.request(request))
    }

    /// Handles the response of the leader to forwarded requests.
    func handle(_ response: PeerResponse, now: Instant) {
        if proposals.openNumbers(of: response).isEmpty { return }
        for request in proposals.receive(response, term: raft.term, retryAt: ticker.nextTick) {
            switch (request, response.body) {
            case (_, .rejected(let error)): reject(request, error)
            case (.query(.renew(_, let requester), _), .leaseRenewed(let seconds)):
                respond(requester, seconds, as: PeerResponse.Body.leaseRenewed)
            case (.query(.timeToLive(_, _, let requester), _), .leaseTimeToLive(let status)):
                respond(requester, status, as: PeerResponse.Body.leaseTimeToLive)
            // The tracker keeps a request that the leader's response does not match.
            default: break
            }
        }
        if raft.leader != nil { leaderFound(now: now) }
    }

    /// Resumes what waited for a leader, and repeats requests to earlier leaders.
    func leaderFound(now: Instant) {
        proposals.withdrawQueries(before: raft.term)
        if !proposals.hasParked || raft.transferTarget != nil { return }
        if let leader = raft.leader, !liveness.isConnected(leader) { return }
        for request in proposals.resume(term: raft.term, now: now) {
            switch request {
            case .proposal(let queued): proposals.enqueue(queued)
            case .read(let waiter, let since): reads.enqueue(ConfirmableRequest(.read(waiter), since: since))
            case .query(let query, let since): ask(query, since: since)
            case .changes(let changes, let waiter, let since):
                changeMembership(changes, .local(waiter), since: since)
            }
        }
    }
}

// The leader handles the requests that followers forward. Replica+Proposals.swift has the follower's side.

extension Replica {
    /// Handles a follower's request. The leader accepts each request number of a run at most once.
    func handle(_ request: PeerRequest, now: Instant) {
        switch forwarded.receive(request, term: raft.term, isLeader: raft.role == .leader) {
        case .accept: serve(request, now: now)
        case .reject: reject(request, .leaderChanged)
        case .rejectAndEndTerm:
            reject(request, .leaderChanged)
            endTerm()
        case .ignore: break
        }
    }

    /// Starts a new term without an election timeout. If no follower can take over now, the repeated request tries again.
    private func endTerm() {
        if isSoleVoter {
            raft.resign(to: nil)
            raft.campaign()
        } else if !handOver(.tooManyRuns) {
            return
        }
        let reason = "other members have restarted \(configuration.maxKnownRuns) times during it"
        effects.logEvents.append(.note(.warning, "this leader ends its term, because \(reason)"))
    }

    private func serve(_ request: PeerRequest, now: Instant) {
        func origin<Value>() -> RequestOrigin<Value> { .peer(request.from, run: request.run, number: request.number) }
        switch request.body {
        case .propose(let entries): proposeForwarded(entries, of: request, now: now)
        case .changeMembership(let bytes):
            guard let changes = ChangeList(decoding: bytes) else {
                return reject(request, .unhealthyCluster)
            }
            changeMembership(changes.changes, origin(), since: now)
        case .renewLease(let id): serve(.renew(id, origin()), of: request.from, now: now)
        case .leaseTimeToLive(let id, let withKeys):
            serve(.timeToLive(id, withKeys: withKeys, origin()), of: request.from, now: now)
        }
    }

    private func proposeForwarded(_ entries: [[UInt8]], of request: PeerRequest, now: Instant) {
        guard request.hasRightTags else {
            effects.warnings.append("member \(request.from) forwarded a command with a wrong tag")
            return reject(request, .requestTooLarge)
        }
        // The sender proposes them again, and rejects them itself once it knows as much as this leader.
        guard entries.allSatisfy({ rejection(of: $0) == nil }) else {
            return reject(request, .leaderChanged)
        }
        guard !backend.schedule.isBacklogFull, admitsDeletes(in: entries) else {
            return reject(request, .tooManyRequests)
        }
        let space = findSpace(for: entries, now: now)
        do throws(ProposalError) {
            let admitted = space.admitted(of: entries)
            if !admitted.isEmpty { _ = try clock.propose(admitted, to: &raft, machine) }
            leaderState.quotaLedger.charge(space.cost, through: raft.lastIndex)
            effects.messages += request.rejections(of: space.postponed, space.isDiskFull ? .diskFull : .leaderChanged)
        } catch {
            switch error {
            case .notLeader, .transferring:
                reject(request, .leaderChanged)
            case .payloadTooLarge, .emptyPayload:
                reject(request, .requestTooLarge)
            case .uncommittedFull, .configChangePending, .notCommittedInTerm, .configChangeRejected:
                reject(request, .tooManyRequests)
            }
        }
    }

    private func reject(_ request: PeerRequest, _ error: NodeError) {
        effects.messages.append(request.rejection(skipping: 0, count: request.count, error))
    }
}

extension PeerRequest {
    fileprivate var hasRightTags: Bool {
        guard case .propose(let entries) = body else { return true }
        return entries.indices.allSatisfy {
            EntryTag(command: entries[$0]) == EntryTag(run: run, number: number + UInt64($0))
        }
    }

    /// Returns commands to their member, with one response for each run of ascending `positions`. After `leaderChanged`
    /// a member of any version proposes a command again at its next tick.
    fileprivate func rejections(of positions: [Int], _ error: NodeError) -> [PeerMessage] {
        var messages: [PeerMessage] = []
        var start = 0
        for end in positions.indices where end + 1 == positions.count || positions[end + 1] != positions[end] + 1 {
            messages.append(rejection(skipping: UInt64(positions[start]), count: UInt64(end + 1 - start), error))
            start = end + 1
        }
        return messages
    }

    fileprivate func rejection(skipping: UInt64, count: UInt64, _ error: NodeError) -> PeerMessage {
        .response(
            PeerResponse(from: to, to: from, run: run, number: number + skipping, count: count, body: .rejected(error)))
    }
}

// The leader keeps the writes of all members within its quotas for the database and the key index, and within its disk.
//
// The member that receives a write checks the quota, but it does not see the unfinished writes of other members, and it
// may lag behind. Only the leader sees them all. It postpones a write that might not fit: the write returns to its
// member and is proposed again at the next tick. If the database is really full, the leader appends the NOSPACE alarm
// first, and every member rejects the write at apply. So the quota decides what enters the log, never how it is applied.
//
// The leader's limit is a sixteenth above its own quota. It counts the measured size of its database, and twice the
// cost of the writes that it has not measured yet, because pages are not always full. If a write might not fit, it
// commits its database to measure it. Commands that need no space do not wait, and a postponed write reserves none.

extension Replica {
    /// Decides which commands the leader may append now. Appends the alarm if the database or the key index is full.
    func findSpace(for entries: some Sequence<[UInt8]>, now: Instant) -> SpaceDecision {
        var decision = SpaceDecision(isDiskFull: backend.disk.rejectsWrites)
        // A full index leaves no space, whatever the size of the database.
        let quota = machine.store.isIndexFull ? 0 : machine.configuration.effectiveQuotaBytes
        if quota == nil, backend.disk.room.bytes == DiskRoom.maxBytes, !decision.isDiskFull { return decision }
        if leaderState.quotaLedger.term != raft.term { leaderState.quotaLedger = QuotaLedger(raft, machine) }
        leaderState.quotaLedger.release(through: machine.appliedIndex)
        var budget = QuotaBudget(
            quotaBytes: quota, measuredBytes: machine.storageBytes,
            unmeasuredBytes: Int64(pendingBytes) + leaderState.quotaLedger.unappliedCost, isCompacting: isCompacting,
            disk: backend.disk)
        // Behind an alarm, writes need no space: they fail at apply.
        var isBehindAlarm = machine.hasNoSpaceAlarm
        for (position, entry) in entries.enumerated() {
            let cost = QuotaCost.entry(entry, store: machine.store)
            if cost == 0, !backend.disk.claimLog(bytes: entry.count) {
                // A delete is never rejected for a full disk. Puts of this batch get their error at the next attempt.
                decision.isDiskFull = false
                decision.postponed.append(position)
                continue
            }
            let verdict = isBehindAlarm ? .fits : budget.claim(cost)
            if verdict == .full {
                let alarm = Command.alarm(.activate, member: raft.id, type: .noSpace, origin: .core)
                isBehindAlarm = proposeOwn([alarm], now: now)
            }
            if verdict == .fits || isBehindAlarm {
                decision.cost += cost
            } else {
                decision.postponed.append(position)
            }
        }
        // A commit replaces the estimate by a measurement, so do not wait for the batch interval.
        if !decision.postponed.isEmpty { backend.schedule.requestCommit() }
        return decision
    }

    /// Admits one large delete at a time. Its tombstones take memory that the estimate of the next one has counted as free, so
    /// that one returns to its member, which estimates it again.
    func admitsDeletes(in entries: some Collection<[UInt8]>) -> Bool {
        let limit = configuration.maxPendingDeleteBytes
        guard entries.contains(where: { RequestCost.deleteBytes(of: $0, in: machine.store) > limit }) else {
            return true
        }
        // A part of that batch may have been postponed.
        if min(leaderState.largeDeleteIndex, raft.lastIndex) > machine.appliedIndex { return false }
        leaderState.largeDeleteIndex = raft.lastIndex + LogIndex(entries.count)
        return true
    }

    /// Runs at each tick.
    func relieveDisk() {
        announce { [isFull = backend.disk.room.isFull] in $0.isDiskFull = isFull }
        if !awaitsSnapshot, let release = backend.disk.takeRelease() { effects.release = release }
        backend.disk.review(raft, participation, liveness)
    }

    package var expectsCompaction: Bool { isCompacting || backend.canCompactForQuota(machine) }

    var exhaustedStorage: StorageUse? { .exhausted(of: machine, pendingBytes: pendingBytes) }
}

extension StorageUse {
    /// For the log.
    var summary: String {
        isIndex
            ? "the key index uses \(bytes) bytes, and limits writes above \(quota)"
            : "the database uses \(bytes) bytes of its quota of \(quota)"
    }

    /// The use of the database or of the key index, whichever is nearer to rejecting writes.
    static func scarcest(of machine: StateMachine) -> StorageUse {
        let store = machine.store
        let index = StorageUse(
            bytes: Int64(store.indexQuotaUse), quota: Int64(store.configuration.indexSoftQuotaBytes), isIndex: true)
        guard let quota = machine.configuration.effectiveQuotaBytes else { return index }
        let database = StorageUse(bytes: machine.storageBytes, quota: quota)
        return index.fraction > database.fraction ? index : database
    }

    /// What has caused a NOSPACE alarm of this member; nil if it has no quota.
    static func exhausted(of machine: StateMachine, pendingBytes: Int) -> StorageUse? {
        let store = machine.store
        if store.isIndexFull || store.isIndexFullOfTombstones {
            return StorageUse(
                bytes: Int64(store.indexQuotaUse), quota: Int64(store.configuration.indexQuotaBytes), isIndex: true)
        }
        let bytes = machine.storageBytes &+ Int64(pendingBytes)
        return machine.configuration.effectiveQuotaBytes.map { StorageUse(bytes: bytes, quota: $0) }
    }
}
