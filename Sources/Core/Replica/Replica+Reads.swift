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
    func read(_ waiter: any ResponseWaiter<Term>, now: Instant) {
        guard reads.queuedCount < configuration.maxPendingReads else {
            return respond(toRead: waiter, .failure(.tooManyRequests))
        }
        reads.enqueue(ConfirmableRequest(.read(waiter), since: now))
    }

    func adaptToDistance(_ now: Instant) {
        let voters = raft.confState.voters
        let pipelining = Pipelining(
            roundTrips: voters.compactMap(liveness.roundTrip), voters: voters.count,
            commitTime: leaderState.pace.commitTime(now: now))
        reads.depth = pipelining.readDepth
        pipelining.configure(&raft.policy, allowsOffers: configuration.offersCommits)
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

    func park(_ item: ConfirmableRequest) {
        switch item.kind {
        case .read(let waiter): proposals.park(.read(waiter, since: item.since))
        case .query(let query) where query.isLocal: proposals.park(.query(query, since: item.since))
        case .query(let query): reject(query, .leaderChanged)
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
            case .read(let waiter): respond(toRead: waiter, .success(raft.term))
            case .query(let query): confirmed(query, since: item.since, now: now)
            }
        }
    }

    // MARK: Leases

    /// Sends the request to the leader. If this member is the leader, it responds after a confirmation.
    func ask(_ query: LeaderQuery, since: Instant) {
        if raft.role == .leader {
            reads.enqueue(ConfirmableRequest(.query(query), since: since))
            return
        }
        guard query.isLocal else { return reject(query, .leaderChanged) }
        let body: PeerRequest.Body =
            switch query {
            case .renew(let id, _): .renewLease(id)
            case .timeToLive(let id, let withKeys, _): .leaseTimeToLive(id, withKeys: withKeys)
            }
        forward(body, as: .query(query, since: since))
    }

    /// Serves a query that a follower has sent in this term. If the two are a quorum, the query confirms itself.
    func serve(_ query: LeaderQuery, of follower: MemberID, now: Instant) {
        guard hasAppliedInTerm, let index = raft.readIndex(confirmedBy: follower) else { return ask(query, since: now) }
        serve(query, since: now, readIndex: index, now: now)
    }

    func serve(_ query: LeaderQuery, since: Instant, readIndex: LogIndex, now: Instant) {
        let index = leaderState.awaitedIndex(of: query, readIndex: readIndex, raft, machine)
        if index <= machine.appliedIndex { return confirmed(query, since: since, now: now) }
        reads.enqueue(ConfirmableRequest(.query(query), since: since), confirmedAt: index)
    }

    private func confirmed(_ query: LeaderQuery, since: Instant, now: Instant) {
        guard raft.role == .leader, hasAppliedInTerm else {
            // This member lost leadership while the request waited. Nothing has been done for it yet, so ask the next
            // leader.
            return ask(query, since: since)
        }
        switch query {
        case .renew(let id, let requester):
            // A new leader starts to count leases one election timeout late (`promote`). That covers a confirmation
            // that took less than half an election timeout.
            if now - since > configuration.electionTimeout / 2, !canReadWithoutRound {
                return ask(query, since: now)
            }
            renew(id, requester, since: since, now: now)
        case .timeToLive(let id, let withKeys, let requester):
            let status = machine.leaseTimeToLive(
                id, now: leases.time(at: now), withKeys: withKeys)
            respond(requester, status, as: PeerResponse.Body.leaseTimeToLive)
        }
    }

    private func renew(_ id: Int64, _ requester: RequestOrigin<Int64?>, since: Instant, now: Instant) {
        switch machine.leaseRenew(id, now: leases.time(at: now)) {
        case .renewed(let seconds):
            statistics.leasesRenewed &+= 1
            respond(requester, seconds, as: PeerResponse.Body.leaseRenewed)
        case .checkpointFirst(let command):
            proposeOwn(command, waiter: RenewalAfterCheckpoint(id, requester, since: now), now: now)
        case .notFound, .expired:
            respond(requester, nil, as: PeerResponse.Body.leaseRenewed)
        case .notLeader:
            reject(requester, .leaderChanged)
        }
    }

    /// Handles the result of the checkpoint that must precede a renewal.
    func renewalCheckpointed(_ renewal: RenewalAfterCheckpoint, _ outcome: Result<AppliedProposal, NodeError>) {
        if case .failure(let error) = outcome {
            return reject(renewal.requester, error)
        }
        ask(.renew(renewal.id, renewal.requester), since: renewal.since)
    }
}
