// Applies log entries to the state, in batches under the store's write lock, and completes the requests that wait for
// them.

import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    func apply(_ entries: [Entry], now: Instant) {
        let time = leases.time(at: now)
        let revokedBefore = statistics.leasesRevoked
        let termBefore = machine.appliedTerm
        let wasPending = machine.isLineagePending
        effects.applied.reserveCapacity(effects.applied.count + entries.count)
        effects.responses.reserveCapacity(effects.responses.count + entries.count)
        machine.heldResponseBytes = 0
        var position = 0
        var count = entries.count
        while position < count {
            let end = min(position + configuration.maxEntriesPerApplyBatch, count)
            machine.store.beginBatch()
            while position < min(end, count) {
                if !apply(entries[position], time, now) || isFullOfDeletes { count = position + 1 }
                position += 1
            }
            machine.appliedAuth.update(machine.auth)
            machine.store.endBatch()
        }
        guard count > 0 else { return }
        let last = entries[count - 1]
        raft.applied(to: last.index)
        if isFullOfDeletes { raft.pauseDelivery() }
        if machine.appliedTerm != termBefore || machine.isLineagePending != wasPending { announceLineage() }
        if machine.hasReadDamage, !isSoleVoter { return found(.records(machine.store.takeDamage()), now: now) }
        // The log on disk keeps everything that the backend has not committed. The log in memory keeps entries only
        // for followers and for its consumer.
        compactLog(through: last.index)
        if !hasAppliedInTerm, last.term == raft.term, raft.role == .leader {
            leaderState.firstEntryApplied(term: last.term)
            // After a migration, this comes before any other entry of this release. A new cluster's first write needs it too.
            raiseFeatureLevel(now)
            takeOverLeases(now)
            membership.retryChanges()
            publish(now)
            // A new cluster opens its port only once its lineage has an id, so this must not wait for a tick.
            recordLineage(now)
        }
        // Revocations were applied, so there is room for the next ones.
        if statistics.leasesRevoked != revokedBefore { revokeExpiredLeases(now: now) }
        if leases.hasContested { expireContestedLeases(now: now) }
    }

    /// - Returns: false when no further entry may be applied. This one has read a damaged record, so it may have had
    ///   another effect on the other members.
    private func apply(_ entry: Entry, _ time: LeaseTime, _ now: Instant) -> Bool {
        precondition(
            !isRepairing && !backend.isInstalling, "entry \(entry.index) is applied to a state that awaits a snapshot")
        precondition(
            entry.index == machine.appliedIndex + 1 && entry.index <= raft.commitIndex,
            "entry \(entry.index) is applied after \(machine.appliedIndex), committed is \(raft.commitIndex)")
        backend.schedule.logGrew(bytes: entry.data.count &+ BackendSchedule.logBytesPerEntry)
        proposals.willApply(term: entry.term)
        switch entry.kind {
        case .normal:
            let tag = EntryTag(command: entry.data)
            // An entry without a command also advances the applied index.
            let result = machine.apply(
                index: entry.index, term: entry.term, data: entry.data, now: time, isAwaited: proposals.mayAwait(tag))
            if machine.hasReadDamage, !isSoleVoter { return false }
            if case .featureLevelUnsupported(let level) = result.effect {
                effects.fatal = UnsupportedFeatureLevel(level).description
                return false
            }
            if machine.hasFailedOnDamage { failedOnDamage(entry) }
            if integrity.isHashDue(after: entry.index) { reportHash() }
            let queued = proposals.takeProposal(index: entry.index, term: entry.term, tag: tag)
            if entry.data.isEmpty { return true }
            note(result)
            respond(queued, entry, result, now)
            effects.applied.append(
                AppliedEntry(
                    index: entry.index, term: entry.term, kind: Command.kind(of: entry.data), result: result))
        case .configChange:
            applyChange(entry)
            if integrity.isHashDue(after: entry.index) { reportHash() }
        }
        return true
    }

    private func respond(_ queued: QueuedProposal?, _ entry: Entry, _ result: ApplyResult, _ now: Instant) {
        if case .none = result.effect {
        } else {
            report(result.effect, of: entry, by: queued?.proposal.waiter, now)
        }
        for case .missed(let end, let plugins) in result.scriptEffects {
            effects.logEvents.append(.keysEndedUnseen(end, plugins: plugins))
        }
        guard let queued else { return }
        guard let waiter = queued.proposal.waiter else {
            if let error = result.error, let lease = Command.leaseOfScriptedExpiry(entry.data) {
                leases.revocationFailed(of: lease, with: error)
            }
            return
        }
        reportTimes(queued, until: now)
        let outcome = AppliedProposal(result: result, index: entry.index, term: entry.term)
        if case .compactionStarted(_, physical: true) = result.effect, result.error == nil {
            backend.schedule.holdUntilCompacted(.compaction(waiter, outcome))
        } else {
            respond(toProposal: waiter, .success(outcome))
        }
    }

    private func note(_ result: ApplyResult) {
        backend.schedule.applied(bytes: result.events?.bytes.count ?? result.effect.importedBytes)
        if let batch = result.events { backend.schedule.deleted(needing: RequestCost.deleteBytes(of: batch)) }
        switch result.effect {
        case .compactionStarted: backend.schedule.beginCompaction()
        case .revisionRaised:
            // This raise is that of the cluster from which this member was forced. Its own has yet to come.
            if machine.appliedIndex <= machine.forcedMembershipIndex { machine.lineage.needsRevisionBump = true }
            backend.schedule.beginCompaction()
            effects.restoredRevision = machine.store.currentRevision
        case .leaseGranted: statistics.leasesGranted &+= 1
        case .leaseRevoked(_, let expired, _):
            statistics.leasesRevoked &+= 1
            if expired { statistics.leasesExpired &+= 1 }
        case .memberUpdated:
            effects.peers = machine.members
            effects.removedPeers = departedMembers
            notePublished()
            saveMembership()
        case .importEnded:
            effects.restoredRevision = machine.store.currentRevision
            effects.isRestoredSealed = false
        default: break
        }
    }

    /// Applies a membership change. It takes effect in Raft and in the published membership together, or in
    /// neither.
    private func applyChange(_ entry: Entry) {
        let logged = LoggedChange(entry)
        let result = machine.applyMembership(logged.changes, index: entry.index, term: entry.term)
        let isInForce = logged.change != nil && result.error == nil
        let confState = raft.applyConfigChange(isInForce ? logged.change : nil, at: entry.index)
        machine.confState = confState.encoded
        // The next queued change may be proposed.
        membership.retryChanges()
        backend.schedule.applied(bytes: 0)
        let requester = proposals.takeChange(index: entry.index, term: entry.term, tag: logged.tag)
        if isInForce, logged.list != nil, logged.tag != .managed {
            machine.lastWrite = ClientWrite(index: entry.index, term: entry.term, second: machine.times.newestSecond)
        }
        if isInForce { membershipChanged() }
        if logged.list != nil {
            effects.applied.append(
                AppliedEntry(index: entry.index, term: entry.term, result: result))
        }
        if isInForce, let list = logged.list {
            let client = requester?.requester.map(Requester.client) ?? .remoteClient
            effects.logEvents += membership.report(
                list.changes, members: machine.members, by: logged.tag == .managed ? .automatic : client)
        }
        guard let waiter = requester else { return }
        if let error = result.error {
            respond(waiter, .failure(NodeError(error)))
        } else if isInForce {
            respond(waiter, .success(machine.members))
        } else {
            respond(waiter, .failure(.unhealthyCluster))
        }
    }

    func membershipChanged() {
        effects.peers = machine.members
        effects.removedPeers = departedMembers
        let summary = view.announcedLineage
        announce {
            $0.membershipIndex = summary?.appliedIndex ?? 0
            $0.lineage = summary
        }
        saveMembership()
        backend.outgoingSnapshots.membersChanged(to: machine.members.map(\.id))
        if hasLeft { membership.removalApplied(now: ticker.lastTick) }
    }
}

// A consumer outside the replica can read the applied entries, and apply them again to a copy of the state.

extension Replica {
    func appliedLog(from index: LogIndex) -> AppliedLog {
        AppliedLog(
            entries: raft.log.entries(from: max(index, raft.log.firstIndex), through: machine.appliedIndex),
            index: machine.appliedIndex, revision: machine.store.currentRevision, runningHash: machine.runningHash,
            times: machine.times, forkIndex: machine.lineage.forkIndex, compactedIndex: backend.compactedIndex)
    }

    func compactLog(through index: LogIndex) {
        let before = raft.log.snapshotIndex
        raft.compactLog(through: index, keepingFrom: backend.consumedIndex)
        if raft.log.snapshotIndex > before { backend.logCompacted(through: raft.log.snapshotIndex) }
    }
}

extension StateMachine {
    /// Applies a committed entry without Raft, so ``confState`` stays as it is. The caller must hold `store.beginBatch()`.
    package func replay(_ entry: Entry) -> ApplyResult {
        switch entry.kind {
        case .normal:
            // The lease clock only decides what a leader proposes.
            let now = LeaseTime(milliseconds: 0)
            return apply(index: entry.index, term: entry.term, data: entry.data, now: now, isAwaited: false)
        case .configChange:
            return applyMembership(LoggedChange(entry).changes, index: entry.index, term: entry.term)
        }
    }
}

// What a leader reports about its followers: how far each one is behind, in entries and in time, and whether
// heartbeats were sent late.

extension Replica {
    /// Runs at each tick.
    func noteLag(_ now: Instant) {
        let followers = raft.role == .leader && raft.progress.count > 1 ? raft.progress.filter { $0.id != raft.id } : []
        let positions = followers.map { (member: $0.id, index: $0.reported) }
        if let lag = leaderState.updateLag(of: positions, lastIndex: raft.lastIndex, now: now) {
            effects.followerLag = lag
        }
    }

    /// Counts the heartbeats of this tick as late if it comes more than two intervals after the last one, as etcd
    /// does (server/etcdserver/raft.go, contention.TimeoutDetector). The followers may already be about to elect
    /// another leader.
    func countLateHeartbeats(_ pause: Duration) {
        guard raft.role == .leader, pause > configuration.tickInterval * 2 else { return }
        statistics.lateHeartbeats &+= UInt64(raft.progress.count - 1)
    }
}

extension Progress {
    /// The end of the member's log as it last reported it. Before its first response in a term this is the leader's
    /// guess, because 0 would look like a member that has lost everything.
    fileprivate var reported: LogIndex { match == 0 && state == .probe ? next - 1 : match }
}

// Turns the outcome of each kind of request into an effect.

extension Replica {
    func respond(toProposal waiter: any ResponseWaiter<AppliedProposal>, _ response: Result<AppliedProposal, NodeError>)
    {
        // A cast alone would be a slow call into the runtime for every write.
        if type(of: waiter as AnyObject) == RenewalAfterCheckpoint.self, let renewal = waiter as? RenewalAfterCheckpoint
        {
            return renewalCheckpointed(renewal, response)
        }
        effects.responses.append(.proposal(waiter, response))
    }

    func respond(toRead waiter: any ResponseWaiter<Term>, _ response: Result<Term, NodeError>) {
        effects.responses.append(.read(waiter, response))
    }

    func respond<Value: Sendable>(_ waiter: any ResponseWaiter<Value>, _ response: Result<Value, NodeError>) {
        effects.responses.append(PendingResponse(response, for: waiter))
    }

    /// Responds to a local client, or to the member that forwarded the request.
    func respond<Value>(_ requester: RequestOrigin<Value>, _ value: Value, as body: (Value) -> PeerResponse.Body) {
        respond(requester, local: .success(value), peer: body(value))
    }

    private func respond<Value>(
        _ requester: RequestOrigin<Value>, local response: Result<Value, NodeError>, peer body: PeerResponse.Body
    ) {
        switch requester {
        case .local(let waiter): respond(waiter, response)
        case .peer(let peer, let run, let number):
            effects.messages.append(
                .response(PeerResponse(from: raft.id, to: peer, run: run, number: number, count: 1, body: body)))
        }
    }

    func complete(_ request: CommitWaiter) {
        switch request {
        case .commit(let waiter): respond(waiter, .success(()))
        case .compaction(let waiter, let applied): respond(toProposal: waiter, .success(applied))
        }
    }

    // MARK: Rejections

    func reject<Value>(_ requester: RequestOrigin<Value>, _ error: NodeError) {
        respond(requester, local: .failure(error), peer: .rejected(error))
    }

    func reject(_ query: LeaderQuery, _ error: NodeError) {
        switch query {
        case .renew(_, let requester): reject(requester, error)
        case .timeToLive(_, _, let requester): reject(requester, error)
        }
    }

    func reject(_ request: ConfirmableRequest, _ error: NodeError) {
        switch request.kind {
        case .read(let waiter): respond(toRead: waiter, .failure(error))
        case .query(let query): reject(query, error)
        }
    }

    func reject(_ request: WaitingRequest, _ error: NodeError) {
        switch request {
        case .proposal(let queued): reject([queued], error)
        case .read(let waiter, _): respond(toRead: waiter, .failure(error))
        case .query(let query, _): reject(query, error)
        case .changes(_, let waiter, _): respond(waiter, .failure(error))
        }
    }

    func reject(_ request: CommitWaiter, _ error: NodeError) {
        switch request {
        case .commit(let waiter): respond(waiter, .failure(error))
        case .compaction(let waiter, _): respond(toProposal: waiter, .failure(error))
        }
    }
}
