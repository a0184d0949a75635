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
