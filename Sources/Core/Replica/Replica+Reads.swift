// Linearizable reads and lease renewals. Both need a proof that this member was still the leader after the request
// arrived (thesis 6.4). One read index request is in flight at a time, and everything that arrives meanwhile shares the
// next one. Under load this gives few large rounds; one request per turn cost a cluster twice the CPU per read. etcd
// does the same (server/etcdserver, linearizableReadLoop).
//
// The leader renews leases by its own clock, not through the log. A leader that has been replaced without noticing
// must not do that (etcd issues 14758 and 20590). Each renewal is therefore confirmed like a read, and counts from
// the moment it was requested. If the confirmation took so long that another leader may have started its own count
// of the lease, the renewal is confirmed again.

import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// Whether requests wait for a confirmation and none is in flight.
    var hasReadsToConfirm: Bool { !readBatch.isEmpty && waiting.confirming.isEmpty }

    func read(_ waiter: any ReplyWaiter, now: UInt64) {
        guard readBatch.count < configuration.maxPendingReads else {
            return answer(waiter, .refused(.tooManyRequests))
        }
        readBatch.append(Confirmable(.read(waiter), since: now))
    }

    /// Starts one confirmation for all collected requests.
    func confirm(now: UInt64) {
        let batch = readBatch
        readBatch.removeAll(keepingCapacity: true)
        guard waiting.confirming.count < configuration.maxPendingProposals else {
            return refuse(batch, .tooManyRequests)
        }
        let context = readNumber
        readNumber &+= 1
        do throws(ReadIndexError) {
            try raft.readIndex(context: context)
            waiting.confirming.append((context, batch))
        } catch {
            switch error {
            case .noLeader:
                if pendingRequests + batch.count > configuration.maxPendingProposals {
                    return refuse(batch, .tooManyRequests)
                }
                for item in batch { park(item) }
            case .tooManyPending: refuse(batch, .tooManyRequests)
            case .duplicateContext: preconditionFailure("read context \(context) used twice")
            }
        }
    }

    private func park(_ item: Confirmable) {
        switch item.kind {
        case .read: waiting.parked.append(.read(item))
        case .question(let question, .local(let waiter)):
            waiting.parked.append(.question(question, waiter, since: item.since))
        case .question(_, let requester): answer(requester, .refused(.leaderChanged))
        }
    }

    /// Handles a confirmation that ended because the leader changed.
    func abandon(_ context: UInt64) {
        guard let batch = waiting.takeConfirming(context) else { return }
        statistics.failedReads &+= 1
        // Nothing has been done for these requests yet, so they can go to the next leader.
        for item in batch { park(item) }
    }

    private func refuse(_ batch: [Confirmable], _ error: NodeError) {
        statistics.failedReads &+= 1
        for item in batch {
            switch item.kind {
            case .read(let waiter): answer(waiter, .refused(error))
            case .question(_, let requester): answer(requester, .refused(error))
            }
        }
    }

    /// Serves the confirmed reads whose index has been applied.
    func serveReads(now: UInt64) {
        let applied = machine.appliedIndex
        guard installing == nil, waitingReads.contains(where: { $0.index <= applied }) else { return }
        let ready = waitingReads.filter { $0.index <= applied }
        waitingReads.removeAll { $0.index <= applied }
        for state in ready {
            guard let batch = waiting.takeConfirming(state.context) else { continue }
            for item in batch {
                switch item.kind {
                case .read(let waiter): answer(waiter, .readReady(term: raft.term))
                case .question(let question, let requester):
                    confirmed(question, requester, since: item.since, now: now)
                }
            }
        }
    }

    // MARK: Leases

    /// Sends the request to the leader. If this member is the leader, it responds after a confirmation.
    func ask(_ question: LeaderQuestion, _ requester: Requester, since: UInt64) {
        if raft.role == .leader {
            readBatch.append(Confirmable(.question(question, requester), since: since))
            return
        }
        guard case .local(let waiter) = requester else {
            return answer(requester, .refused(.leaderChanged))
        }
        guard pendingRequests < configuration.maxPendingProposals else {
            return answer(waiter, .refused(.tooManyRequests))
        }
        guard let leader = raft.leader, leader != raft.id, !unreachable.contains(leader) else {
            waiting.parked.append(.question(question, waiter, since: since))
            return
        }
        let body: PeerRequest.Body =
            switch question {
            case .renew(let id): .renewLease(id)
            case .timeToLive(let id, let withKeys): .leaseTimeToLive(id, withKeys: withKeys)
            }
        waiting.add(requestNumber, .question(question, waiter), term: raft.term, since: since)
        effects.messages.append(
            .request(
                PeerRequest(
                    from: raft.id, to: leader, term: raft.term, run: run, number: requestNumber,
                    body: body)))
        requestNumber += 1
    }

    private func confirmed(
        _ question: LeaderQuestion, _ requester: Requester, since: UInt64, now: UInt64
    ) {
        guard raft.role == .leader, hasAppliedInTerm else {
            // This member lost leadership while the request waited. Nothing has been done for it yet, so ask the next
            // leader.
            return ask(question, requester, since: since)
        }
        switch question {
        case .renew(let id):
            // A new leader starts to count leases one election timeout late (`promote`). That covers a confirmation
            // that took less than half an election timeout.
            if now &- since > configuration.electionNanoseconds / 2, !canReadWithoutRound {
                readBatch.append(Confirmable(.question(question, requester), since: now))
                return
            }
            renew(id, requester, since: since, now: now)
        case .timeToLive(let id, let withKeys):
            let status = machine.leaseTimeToLive(
                id, now: leaseClock.read(now), withKeys: withKeys)
            answer(requester, .leaseTimeToLive(status))
        }
    }

    private func renew(_ id: Int64, _ requester: Requester, since: UInt64, now: UInt64) {
        switch machine.leaseRenew(id, now: leaseClock.read(now)) {
        case .renewed(let seconds):
            statistics.leasesRenewed &+= 1
            answer(requester, .leaseRenewed(timeToLiveSeconds: seconds))
        case .checkpointFirst(let command):
            proposeOwn(command, waiter: RenewalAfterCheckpoint(id, requester, since: now), now: now)
        case .notFound, .expired:
            answer(requester, .leaseRenewed(timeToLiveSeconds: nil))
        case .notLeader:
            answer(requester, .refused(.leaderChanged))
        }
    }

    /// Handles the result of the checkpoint that must precede a renewal.
    func renewalCheckpointed(_ renewal: RenewalAfterCheckpoint, _ outcome: ReplicaAnswer) {
        if case .refused(let error) = outcome {
            return answer(renewal.requester.value, .refused(error))
        }
        ask(.renew(renewal.id), renewal.requester.value, since: renewal.since)
    }

    /// Responds to a local client, or to the member that forwarded the request.
    func answer(_ requester: Requester, _ body: PeerReply.Body) {
        switch requester {
        case .local(let waiter):
            switch body {
            case .refused(let error): answer(waiter, .refused(error))
            case .leaseRenewed(let seconds):
                answer(waiter, .leaseRenewed(timeToLiveSeconds: seconds))
            case .leaseTimeToLive(let status): answer(waiter, .leaseTimeToLive(status))
            }
        case .peer(let peer, let run, let number):
            effects.messages.append(
                .reply(
                    PeerReply(
                        from: raft.id, to: peer, run: run, number: number, count: 1, body: body)))
        }
    }
}
