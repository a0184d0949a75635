// Brings commands into the log. A leader proposes them, a follower forwards them, and they are parked while there
// is no leader.
//
// A command is appended by one leader in one term. It is proposed again only when its first entry can never be
// applied; otherwise it could take effect twice. There are three proofs of that:
// - The leader says that it did not append the command.
// - Another entry is applied at the same index.
// - An entry of a later term is applied here. The later leader's log held every committed entry of earlier terms
//   before its own first entry (leader completeness, thesis 3.6.3), so an earlier entry that has not been applied
//   by now never will be.
//
// Until then the outcome is unknown. If the request times out first, the client gets a timeout error.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// Proposes or forwards the commands of this turn.
    func propose(now: Instant) {
        let batch = admitted(proposals)
        proposals.removeAll(keepingCapacity: true)
        guard pendingRequests < configuration.maxPendingProposals,
            backend.pendingBytes <= configuration.maxPendingBytes
        else {
            return reject(batch, .tooManyRequests)
        }
        if raft.role == .leader {
            let space = findSpace(for: batch.lazy.map(\.proposal.entry), now: now)
            for position in space.postponed { waiting.parked.append(.proposal(batch[position])) }
            if !space.postponed.isEmpty { waiting.rejection = (term: raft.term, until: ticker.nextTick) }
            let fitting = space.admitted(of: batch)
            if !fitting.isEmpty, proposeHere(fitting) { quotaLedger.charge(space.cost, through: raft.lastIndex) }
        } else if let leader = raft.leader, leader != raft.id, liveness.isConnected(leader) {
            forward(batch, to: leader)
        } else {
            for proposal in batch { waiting.parked.append(.proposal(proposal)) }
        }
    }

    /// Why a command may not enter the log; nil if it may. Every command passes here: those of clients, of plugins, of the
    /// core and of other members.
    func obstacle(to entry: [UInt8]) -> NodeError? {
        guard serving.admits(entry) else { return .stopped }
        // The host has needed time for the scripts. Another leader may have renewed the lease since.
        if let lease = Command.leaseOfScriptedExpiry(entry), !machine.isExpiring(lease) { return .leaderChanged }
        return mayUse(Command.kind(of: entry)?.featureLevel ?? .oldest) ? nil : .notCapable
    }

    /// Rejects the commands that have an obstacle, and returns the others.
    private func admitted(_ batch: [QueuedProposal]) -> [QueuedProposal] {
        guard batch.contains(where: { obstacle(to: $0.proposal.entry) != nil }) else { return batch }
        return batch.filter { queued in
            guard let error = obstacle(to: queued.proposal.entry) else { return true }
            reject([queued], error)
            return false
        }
    }

    /// Appends a command of the core. Without leadership the command is dropped, because only the leader issues such
    /// commands.
    func proposeOwn(_ entry: [UInt8], waiter: (any ResponseWaiter)? = nil, now: Instant) {
        let proposal = Proposal(entry: entry, waiter: waiter)
        guard raft.role == .leader else {
            if let waiter { respond(waiter, .rejected(.leaderChanged)) }
            return
        }
        proposeHere(admitted([QueuedProposal(proposal: proposal, since: now)]))
    }

    /// Appends commands of the core that have no waiter.
    ///
    /// - Returns: whether all of them are in the log now.
    @discardableResult
    func proposeOwn(_ entries: [[UInt8]], now: Instant) -> Bool {
        guard raft.role == .leader else { return false }
        let batch = admitted(entries.map { QueuedProposal(proposal: Proposal(entry: $0, waiter: nil), since: now) })
        return proposeHere(batch) && batch.count == entries.count
    }

    /// - Returns: whether all commands are in the log now.
    @discardableResult
    private func proposeHere(_ batch: [QueuedProposal]) -> Bool {
        if batch.isEmpty { return true }
        do throws(ProposalError) {
            let range = try append(batch.map(\.proposal.entry))
            // Older proposals at these indexes wait for entries that this log has lost. Another member's log may
            // still hold those entries.
            if waiting.entries.lastIndex >= range.lowerBound {
                var lost: [WaiterQueue.Slot] = []
                waiting.entries.removeLast(from: range.lowerBound) { lost.append($0) }
                waiting.uncertain += lost.reversed()
            }
            var index = range.lowerBound
            for queued in batch {
                waiting.entries.append(index: index, term: raft.term, queued)
                index += 1
            }
            return true
        } catch {
            switch error {
            case .notLeader, .transferring: for queued in batch { proposeAgain(queued) }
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

    /// Appends commands to the leader's log. The first one of each second gets the time (`RevisionTimes`).
    func append(_ entries: consuming [[UInt8]]) throws(ProposalError) -> Range<LogIndex> {
        guard let second = wallClockSecond, second != stampedSecond, machine.featureLevel >= .version06,
            let first = entries.first, first.count + Command.timeSize <= raft.configuration.maxEntryBytes
        else { return try raft.propose(entries) }
        Command.stamp(&entries[0], second: second)
        let range = try raft.propose(entries)
        stampedSecond = second
        return range
    }

    func reject(_ batch: [QueuedProposal], _ error: NodeError) {
        let isLate = error == .timedOut || error == .timedOutByLeaderFailure
        for queued in batch {
            if isLate { reportTimes(queued, until: ticker.lastTick) }
            if let waiter = queued.proposal.waiter { respond(waiter, .rejected(error)) }
        }
        // As in etcd, a request that never reached Raft does not count as a failed proposal.
        switch error {
        case .tooManyRequests, .requestTooLarge, .stopped: break
        default: statistics.failedProposals &+= UInt64(batch.count)
        }
    }

    // MARK: Follower

    private func forward(_ batch: [QueuedProposal], to leader: MemberID) {
        var entries: [[UInt8]] = []
        var bytes = 0
        var first = requestNumber
        func send() {
            if entries.isEmpty { return }
            effects.messages.append(
                .request(
                    PeerRequest(
                        from: raft.id, to: leader, term: raft.term, run: run, number: first,
                        body: .propose(entries))))
            entries.removeAll()
            bytes = 0
            first = requestNumber
        }
        for queued in batch {
            let entry = queued.proposal.entry
            if entry.count + EntryTag.size > raft.configuration.maxEntryBytes {
                reject([queued], .requestTooLarge)
                continue
            }
            if bytes > 0, bytes + entry.count > configuration.maxForwardBytes { send() }
            let tag = EntryTag(run: run, number: requestNumber)
            entries.append(Command.tagged(entry, tag: tag.bytes))
            bytes += entry.count + EntryTag.size
            waiting.add(
                requestNumber, .proposal(queued), term: raft.term, since: queued.since)
            requestNumber += 1
        }
        send()
    }

    /// Sends a question or a membership change to the leader, or parks it until there is a reachable one.
    func forward(_ body: PeerRequest.Body, as kind: PendingRequests.Tagged.Kind, since: Instant) {
        guard pendingRequests < configuration.maxPendingProposals else { return reject(kind, .tooManyRequests) }
        guard let leader = raft.leader, leader != raft.id, liveness.isConnected(leader) else {
            return waiting.park(kind, since: since)
        }
        waiting.add(requestNumber, kind, term: raft.term, since: since)
        let request = PeerRequest(
            from: raft.id, to: leader, term: raft.term, run: run, number: requestNumber, body: body)
        effects.messages.append(.request(request))
        requestNumber += 1
    }

    /// Handles the response of the leader to forwarded requests.
    func handle(_ response: PeerResponse, now: Instant) {
        guard response.run == run, response.number < requestNumber,
            response.count <= requestNumber - response.number
        else { return }
        // Older requests have completed already.
        let first = max(response.number, waiting.taggedOrder.first ?? requestNumber)
        let end = response.number + response.count
        guard first < end else { return }
        for number in first..<end {
            guard let tagged = waiting.take(number) else { continue }
            if case .rejected(.leaderChanged) = response.body, tagged.term == raft.term {
                // The receiver is no longer the leader or is transferring leadership, and its successor is not known
                // yet. Or it has postponed a write because of its quota.
                waiting.rejection = (term: raft.term, until: ticker.nextTick)
            }
            switch (tagged.kind, response.body) {
            case (_, .rejected(.leaderChanged)):
                // It was not appended and never will be, so it can go to the next leader.
                waiting.park(tagged.kind, since: tagged.since)
            case (_, .rejected(let error)): reject(tagged.kind, error)
            case (.question(.renew, let waiter), .leaseRenewed(let seconds)):
                respond(waiter, .leaseRenewed(timeToLiveSeconds: seconds))
            case (.question(.timeToLive, let waiter), .leaseTimeToLive(let status)):
                respond(waiter, .leaseTimeToLive(status))
            default:
                // The response does not match the request. No correct leader sends this. Keep waiting.
                waiting.tagged[number] = tagged
            }
        }
        if raft.leader != nil { leaderFound(now: now) }
    }

    /// Resumes what waited for a leader, and repeats requests to earlier leaders.
    func leaderFound(now: Instant) {
        if waiting.questionsTerm < raft.term { takeBackQuestions() }
        if waiting.parked.isEmpty || raft.transferTarget != nil { return }
        if let leader = raft.leader, !liveness.isConnected(leader) { return }
        if waiting.rejection.term == raft.term, now < waiting.rejection.until { return }
        let parked = waiting.parked
        waiting.parked.removeAll()
        for item in parked {
            switch item {
            case .proposal(let queued): proposals.append(queued)
            case .read(let read): readBatch.append(read)
            case .question(let question, let waiter, let since):
                ask(question, .local(waiter), since: since)
            case .changes(let changes, let waiter, let since):
                changeMembership(changes, .local(waiter), since: since)
            }
        }
    }

    /// Withdraws the requests that earlier leaders did not respond to. Once per term is enough, because every new
    /// request names the current term.
    private func takeBackQuestions() {
        waiting.questionsTerm = raft.term
        for tagged in waiting.takeTagged(before: raft.term, where: \.isQuestion) {
            waiting.park(tagged.kind, since: tagged.since)
        }
    }

    /// Keeps a command for the next leader when its entry does not exist or will never be applied. Commands of the
    /// core are dropped: the next leader creates its own, and a conclusion from one leader's clock (for example
    /// that a lease has expired) must not be carried out by another.
    func proposeAgain(_ queued: QueuedProposal) {
        if queued.proposal.waiter != nil { waiting.parked.append(.proposal(queued)) }
    }

    /// Handles the first applied entry of a new term.
    func laterTermApplied(_ term: Term) {
        waiting.appliedTerm = term
        // Collect in the order of proposal. Entries of this member's own terms are still in its log. An entry that
        // replaces them will be applied too, but perhaps much later.
        var slots = waiting.uncertain.filter { $0.term < term }
        waiting.uncertain.removeAll { $0.term < term }
        waiting.entries.removeAll { slots.append($0) }
        for slot in slots {
            if slot.term < term {
                proposeAgain(slot.proposal)
            } else {
                waiting.entries.append(index: slot.index, term: slot.term, slot.proposal)
            }
        }
        let lost = waiting.takeTagged(before: term) { !$0.isQuestion }
        for tagged in lost {
            switch tagged.kind {
            case .proposal(let queued): proposeAgain(queued)
            case .changes(let changes, let waiter):
                waiting.parked.append(.changes(changes, waiter, since: tagged.since))
            case .question: break
            }
        }
    }
}
