// Linearizable reads and lease renewals. Both need a proof that this member was still the leader after the request
// arrived (`ReadIndexQueue`).
//
// The leader renews leases by its own clock, not through the log. A leader that has been replaced without noticing
// must not do that (etcd issues 14758 and 20590). Each renewal is therefore confirmed like a read, and counts from
// the moment it was requested. If the confirmation took so long that another leader may have started its own count
// of the lease, the renewal is confirmed again.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    func read(_ waiter: any ResponseWaiter, now: Instant) {
        guard reads.queuedCount < configuration.maxPendingReads else {
            return respond(waiter, .rejected(.tooManyRequests))
        }
        reads.enqueue(ConfirmableRequest(.read(waiter), since: now))
    }

    /// Starts one confirmation for all collected requests.
    func confirm(now: Instant) {
        let context = reads.beginRound()
        do throws(ReadIndexError) {
            try raft.readIndex(context: context)
        } catch {
            let batch = reads.abandon(context)
            switch error {
            case .noLeader:
                if pendingRequests + batch.count > configuration.maxPendingProposals {
                    return reject(batch, .tooManyRequests)
                }
                for item in batch { park(item) }
            case .tooManyPending: reject(batch, .tooManyRequests)
            case .duplicateContext: preconditionFailure("read context \(context) used twice")
            }
        }
    }

    private func park(_ item: ConfirmableRequest) {
        switch item.kind {
        case .read(let waiter): proposals.park(.read(waiter, since: item.since))
        case .query(let query, .local(let waiter)):
            proposals.park(.query(query, waiter, since: item.since))
        case .query(_, let requester): respond(requester, .rejected(.leaderChanged))
        }
    }

    /// Handles a confirmation that ended because the leader changed.
    func abandon(_ context: UInt64) {
        let batch = reads.abandon(context)
        if batch.isEmpty { return }
        statistics.failedReads &+= 1
        // Nothing has been done for these requests yet, so they can go to the next leader.
        for item in batch { park(item) }
    }

    private func reject(_ batch: [ConfirmableRequest], _ error: NodeError) {
        statistics.failedReads &+= 1
        for item in batch { reject(item, error) }
    }

    /// Serves the confirmed reads whose index has been applied.
    func serveReads(now: Instant) {
        guard !backend.isInstalling else { return }
        let batch = reads.takeReadable(appliedIndex: machine.appliedIndex)
        if let oldest = batch.first { backend.outgoingSnapshots.observe(now - oldest.since) }
        for item in batch {
            switch item.kind {
            case .read(let waiter): respond(waiter, .readReady(term: raft.term))
            case .query(let query, let requester):
                confirmed(query, requester, since: item.since, now: now)
            }
        }
    }

    // MARK: Leases

    /// Sends the request to the leader. If this member is the leader, it responds after a confirmation.
    func ask(_ query: LeaderQuery, _ requester: RequestOrigin, since: Instant) {
        if raft.role == .leader {
            reads.enqueue(ConfirmableRequest(.query(query, requester), since: since))
            return
        }
        guard case .local(let waiter) = requester else {
            return respond(requester, .rejected(.leaderChanged))
        }
        let body: PeerRequest.Body =
            switch query {
            case .renew(let id): .renewLease(id)
            case .timeToLive(let id, let withKeys): .leaseTimeToLive(id, withKeys: withKeys)
            }
        forward(body, as: .query(query, waiter, since: since))
    }

    private func confirmed(
        _ query: LeaderQuery, _ requester: RequestOrigin, since: Instant, now: Instant
    ) {
        guard raft.role == .leader, hasAppliedInTerm else {
            // This member lost leadership while the request waited. Nothing has been done for it yet, so ask the next
            // leader.
            return ask(query, requester, since: since)
        }
        switch query {
        case .renew(let id):
            // A new leader starts to count leases one election timeout late (`promote`). That covers a confirmation
            // that took less than half an election timeout.
            if now - since > configuration.electionTimeout / 2, !canReadWithoutRound {
                reads.enqueue(ConfirmableRequest(.query(query, requester), since: now))
                return
            }
            renew(id, requester, since: since, now: now)
        case .timeToLive(let id, let withKeys):
            let status = machine.leaseTimeToLive(
                id, now: leases.time(at: now), withKeys: withKeys)
            respond(requester, .leaseTimeToLive(status))
        }
    }

    private func renew(_ id: Int64, _ requester: RequestOrigin, since: Instant, now: Instant) {
        switch machine.leaseRenew(id, now: leases.time(at: now)) {
        case .renewed(let seconds):
            statistics.leasesRenewed &+= 1
            respond(requester, .leaseRenewed(timeToLiveSeconds: seconds))
        case .checkpointFirst(let command):
            proposeOwn(command, waiter: RenewalAfterCheckpoint(id, requester, since: now), now: now)
        case .notFound, .expired:
            respond(requester, .leaseRenewed(timeToLiveSeconds: nil))
        case .notLeader:
            respond(requester, .rejected(.leaderChanged))
        }
    }

    /// Handles the result of the checkpoint that must precede a renewal.
    func renewalCheckpointed(_ renewal: RenewalAfterCheckpoint, _ outcome: ReplicaResponse) {
        if case .rejected(let error) = outcome {
            return respond(renewal.requester, .rejected(error))
        }
        ask(.renew(renewal.id), renewal.requester, since: renewal.since)
    }

    /// Responds to a local client, or to the member that forwarded the request.
    func respond(_ requester: RequestOrigin, _ body: PeerResponse.Body) {
        switch requester {
        case .local(let waiter):
            switch body {
            case .rejected(let error): respond(waiter, .rejected(error))
            case .leaseRenewed(let seconds):
                respond(waiter, .leaseRenewed(timeToLiveSeconds: seconds))
            case .leaseTimeToLive(let status): respond(waiter, .leaseTimeToLive(status))
            }
        case .peer(let peer, let run, let number):
            effects.messages.append(
                .response(
                    PeerResponse(
                        from: raft.id, to: peer, run: run, number: number, count: 1, body: body)))
        }
    }
}
