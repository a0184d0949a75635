// Runs the replica's turns: feeds it inputs and carries out its effects. ReplicaTurns.swift decides which thread
// runs a turn.
//
// A turn takes everything from the mailbox and lets the replica decide. It then sends, persists, commits, publishes and
// responds, with one wake-up per event loop and one call to the transport. The driver's only decision is which thread
// writes the log.

import Glibc
import MoonraftBase
import MoonraftDisk
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads

/// The parts around the replica that the driver hands work to.
struct ReplicaParts {
    let mailbox: Mailbox<ReplicaInput>
    let turns: ReplicaTurns
    let log: LogWriter
    let backend: BackendThread
    let hashes: HashThread
    let scrubber: Scrubber
    let damagedDatabases: DamagedDatabases
    let setAsideCopies: SetAsideCopies
    let files: ReceivedSnapshots
    let loops: TurnLoops
    let peers: any PeerLinks
    let status: NodeStatus
    let bus: EventBus
    let tokens: SessionTokens
    let logins: PluginLogins
    let sinks: [any ResponseSink]
    let slowApplyTime: Duration
    let report: LogEventHandler
    let fatal: FatalHandler
    let incarnations: IncarnationStore
    let membership: MembershipStore
    /// Called once with the reason when this member no longer belongs to the cluster.
    let evicted: @Sendable (String) -> Void
    let pluginsChanged: PluginsHandler
    let observer: LogEventHandler
}

/// The replica and what its turns need. `ReplicaTurns` lets one thread at a time use it.
final class ReplicaDriver {
    private let replica: Replica
    private let parts: ReplicaParts
    private let heartbeats: HeartbeatRepeater
    /// Kept between turns to reuse its memory.
    private var inputs: [ReplicaInput] = []
    /// Responses of this turn, by event loop.
    private var responses: [[PendingResponse]]
    private var events: [NodeEvent] = []
    /// True after the last turn. Only `finish` may follow.
    private(set) var isStopping = false
    private var hasPeers = false
    private var isEvictionReported = false
    /// Whether users and roles have changed since they were published.
    private var isAuthOutdated = false
    /// The same for the cluster's plugins.
    private var arePluginsOutdated = false
    private var publishedTimes: RevisionTimes.Row?

    init(replica: Replica, parts: ReplicaParts) {
        self.replica = replica
        self.parts = parts
        responses = Array(repeating: [], count: parts.sinks.count)
        heartbeats = HeartbeatRepeater(interval: replica.configuration.tickInterval)
        replica.machine.store.onProgress = { [heartbeats, weak peers = parts.peers] in
            let due = heartbeats.due(now: .now)
            if !due.isEmpty { peers?.send(due) }
        }
    }

    /// When the next turn is due if nothing arrives.
    var nextWake: Instant { replica.nextWake }

    /// The first turn.
    func begin() {
        publishAlarms()
        publishTimes()
        // The responses of the peers that a sole voter has asked come first. They may forbid its election.
        let now = handleInputs()
        // No other member can lead, so there is no election timeout to wait for.
        if replica.isSoleVoter { replica.campaign() }
        settle(now)
        flushOutputs()
    }

    /// Handles all queued inputs, then everything that is due by the clock.
    func turn() {
        let now = handleInputs()
        settle(now)
        tick(now)
        settle(now)
        flushOutputs()
    }

    /// - Returns: the time at which the inputs were taken.
    private func handleInputs() -> Instant {
        parts.mailbox.takeAll(into: &inputs)
        let now = Instant.now
        replica.clock.set(second: secondsSince1970(), now: now)
        let proposedBefore = replica.statistics.proposedBytes
        let wasFullOfDeletes = replica.isFullOfDeletes
        for input in inputs {
            if case .snapshotArrived(let message) = input, !parts.files.hasFile(of: message) { continue }
            replica.handle(input, now: now)
            // The committed bytes are no longer pending, and the next input may be a write that needs space.
            if case .backendCommitted = input { updateStorageBytes() }
            if case .snapshotInstalled = input { removeRedundantCopies() }
        }
        parts.status.mailbox.queuedBytes.subtract(
            replica.statistics.proposedBytes &- proposedBefore, ordering: .relaxed)
        inputs.removeAll(keepingCapacity: true)
        // The next delete may run on another thread, which would not get the memory that this one has freed.
        if wasFullOfDeletes, !replica.isFullOfDeletes { parts.backend.returnFreeMemory() }
        return now
    }

    private func tick(_ now: Instant) {
        guard replica.isCompacting else { return replica.tick(now: now) }
        let steps = replica.statistics.compactionSteps
        let start = Instant.now
        replica.tick(now: now)
        if replica.statistics.compactionSteps == steps { return }
        parts.status.maintenance.indexCompactionStep.observe(Instant.now - start)
        replica.slowDownCompaction(by: parts.status.background.factor, now: now)
    }

    // MARK: Effects

    /// Carries out effects until the replica has none left.
    private func settle(_ now: Instant) {
        let status = parts.status
        updateStorageBytes()
        while replica.hasEffects {
            let start = Instant.now
            let effects = replica.takeEffects(now: now)
            if let last = effects.applied.last {
                let took = Instant.now - start
                status.statistics.applyDurations.observe(effects.applied, took: took)
                if took > parts.slowApplyTime { slowApply(effects.applied.count, last.index, took) }
            }
            perform(effects, now)
        }
    }

    /// The quota uses the backend's current size. That size never decides how an entry changes the replicated state.
    private func updateStorageBytes() {
        if replica.isCommitting { return }
        replica.machine.storageBytes = Int64(clamping: parts.status.backend.measuredBytesInUse.load(ordering: .relaxed))
    }

    private func slowApply(_ entries: Int, _ index: LogIndex, _ took: Duration) {
        parts.status.statistics.slowApplies.add(1, ordering: .relaxed)
        parts.report(
            .slowApply(entries: entries, through: index, took: took, limit: parts.slowApplyTime))
        events.append(.slowApply(entries: entries, took: took))
    }

    private func perform(_ effects: Effects, _ now: Instant) {
        if let reason = effects.fatal { parts.fatal(reason) }
        for effect in effects.handshakes { perform(effect) }
        for warning in effects.warnings { parts.report(.note(.warning, warning)) }
        if effects.isAdviceChanged { parts.status.availability.advice.withLock { $0 = replica.advice } }
        for event in effects.logEvents { report(event) }
        if effects.softState != nil || effects.peers != nil { heartbeats.forget() }
        if !effects.messages.isEmpty {
            parts.peers.send(effects.messages)
            heartbeats.sent(effects.messages, now: now)
        }
        var writesHere = false
        if let batch = effects.persist {
            writesHere = mayWaitForDisk
            if !writesHere { parts.log.persist(batch, then: hasPeers ? parts.loops.peers : parts.loops.clients) }
        }
        if let soft = effects.softState {
            events.append(.leader(memberID: soft.leader ?? 0, term: soft.term))
            // A manual move accepts the disk as it is now. In an idle cluster, only the sync of the vote shows that.
            if soft.role == .leader, let time = parts.log.takeSyncSample() {
                _ = parts.mailbox.offer(.syncMeasured(time))
            }
        }
        publishTimes()
        // Publish an installed snapshot before the entries applied on top of it. In the other order, watchers would
        // treat the snapshot's events as already seen.
        if let revision = effects.restoredRevision { restored(effects.isRestoredSealed ? nil : revision) }
        for applied in effects.applied { publish(applied) }
        if isAuthOutdated { publishAuth() }
        if arePluginsOutdated { publishPlugins() }
        // A member that has not received the membership yet keeps the peers it was started with.
        if let members = effects.peers, !members.isEmpty {
            parts.peers.setMembers(members, removed: effects.removedPeers)
            hasPeers = members.count > 1
        }
        queue(effects.responses)
        if !effects.expiredLeases.isEmpty { parts.status.expiryHandler(effects.expiredLeases) }
        // This must precede a release of the log, whose commit index may depend on the batch.
        if writesHere, let batch = effects.persist { persistNow(batch, now) }
        if let commit = effects.commit { parts.backend.commit(commit) }
        if effects.defragment { defragment() }
        if effects.interruptDefragmentation { parts.backend.interruptDefragmentation() }
        if let pace = effects.snapshotPace { parts.peers.paceSnapshots(pace) }
        if !effects.snapshots.isEmpty { sendSnapshots(effects.snapshots) }
        if let metadata = effects.install { install(metadata) }
        if let lag = effects.followerLag { parts.status.statistics.followerLag.withLock { $0 = lag } }
        if let release = effects.release { parts.log.release(release) }
        if effects.makeRoomForRepair { makeRoomForRepair() }
        if let request = effects.hashHistory { parts.hashes.hash(request) }
        if let unused = effects.unusedSnapshot { discard(unused) }
        if effects.isStopped { isStopping = true }
        if effects.isRemoved {
            evict("the member has been permanently removed from the cluster: its removal was applied")
        }
    }

    private func report(_ event: NodeLogEvent) {
        if case .compacted(_, _, _, let took, _) = event {
            parts.status.maintenance.compaction.observe(took)
            parts.status.maintenance.lastCompactionSeconds.store(time(nil), ordering: .relaxed)
        }
        parts.report(event)
        parts.observer(event)
    }

    private func perform(_ effect: HandshakeEffect) {
        switch effect {
        case .record(let incarnations):
            // Rare: a member records each peer's data directory once.
            do throws(DiskError) {
                try parts.incarnations.save(incarnations)
            } catch {
                parts.fatal("\(error)")
            }
        case .saveMembership(let membership):
            do throws(DiskError) { try parts.membership.save(membership) } catch { parts.fatal("\(error)") }
        case .sendHelloAs(let peerInfo): parts.peers.sendHello(as: peerInfo)
        case .response(let handshake, let rejection): parts.peers.respond(handshake: handshake, rejection)
        case .disconnect(let peer): parts.peers.disconnect(peer)
        case .leave(let reason): evict(reason)
        }
    }

    private func evict(_ reason: String) {
        guard !isEvictionReported else { return }
        isEvictionReported = true
        parts.evicted(reason)
    }

    private var mayWaitForDisk: Bool {
        TurnLoops.mayWaitForDisk(
            isLogIdleAndQuick: parts.log.isIdleAndQuick, hasPeers: hasPeers,
            hasOtherWork: replica.pendingRequests > 1 || !parts.mailbox.isEmpty)
    }

    private func persistNow(_ batch: PersistBatch, _ now: Instant) {
        // Responses and events of earlier entries need not wait for this batch.
        flushOutputs()
        parts.log.persistNow(batch)
        replica.handle(.persisted(sequence: batch.sequence), now: now)
    }

    /// Queued behind the commit in progress, so the snapshot includes it.
    private func sendSnapshots(_ requests: [SnapshotRequest]) {
        let mailbox = parts.mailbox
        let scrubber = parts.scrubber
        parts.backend.send(requests, to: parts.peers, report: parts.report) { peer, outcome in
            // The receiver may have found damage in the file.
            if outcome == .failed { scrubber.hurry() }
            switch outcome {
            case .delivered, .failed: mailbox.post(.snapshotSent(to: peer, succeeded: outcome == .delivered))
            case .interrupted(let reusedBytes): mailbox.post(.snapshotInterrupted(to: peer, reusedBytes: reusedBytes))
            }
        }
    }

    /// Queued behind the commit in progress.
    private func defragment() {
        let mailbox = parts.mailbox
        parts.backend.defragment(report: parts.report) { mailbox.post(.defragmented($0)) }
    }

    private func makeRoomForRepair() {
        let liveBytes = replica.machine.appliedIndex > 0 ? parts.status.backend.fileBytes.load(ordering: .relaxed) : nil
        parts.backend.performWithoutLimit { [files = parts.damagedDatabases] _ in files.makeRoom(liveBytes: liveBytes) }
    }

    /// Another leader's copy of this snapshot gets the same name. So the name goes within the turn, and a later arrival either
    /// has its file or is dropped. The backend thread frees the blocks, which can take long.
    private func discard(_ unused: SnapshotMetadata) {
        let file = open(parts.files.path(index: unused.index, term: unused.term), O_RDONLY | O_CLOEXEC)
        parts.files.remove(index: unused.index, term: unused.term)
        if file >= 0 { parts.backend.performWithoutLimit { _ in close(file) } }
    }

    private func install(_ metadata: SnapshotMetadata) {
        let turns = parts.turns
        parts.status.statistics.isInstalling.store(true, ordering: .relaxed)
        parts.backend.install(
            file: parts.files.path(index: metadata.index, term: metadata.term),
            // An empty database has taken the place of one that was set aside at the start.
            keepingOldAs: replica.isRepairing && replica.machine.appliedIndex > 0 ? parts.damagedDatabases.latest : nil,
            store: replica.machine.store.configuration
        ) { turns.postReserved(.snapshotInstalled($0)) }
    }

    /// - Parameter revision: nil while the store is sealed.
    private func restored(_ revision: Int64?) {
        parts.status.statistics.isInstalling.store(false, ordering: .relaxed)
        if let revision { events.append(.restored(revision: revision)) }
        publishAlarms()
        // The snapshot may include changes that ended sessions.
        parts.tokens.removeAll()
        publishAuth()
        publishPlugins()
        publishTimers()
        publishRecords()
        events.append(.auth(revision: replica.machine.auth.revision))
    }

    /// Call it directly after a snapshot has been installed, while the state is that of a verified file.
    private func removeRedundantCopies() {
        guard !replica.machine.hasCorruptAlarm, let present = replica.lineageSummary else { return }
        parts.backend.performWithoutLimit { [copies = parts.setAsideCopies, report = parts.report] _ in
            for path in copies.paths where copies.remove(path, ifContainedIn: present) {
                report(.note(.info, "deleted \"\(path)\", because this member has all of its entries"))
            }
        }
    }

    // MARK: Events

    private func publish(_ applied: AppliedEntry) {
        let result = applied.result
        if let batch = result.events { events.append(.revision(batch)) }
        for effect in result.scriptEffects {
            switch effect {
            case .timerAdvanced, .missed: publishTimers()
            case .contention(let contention): parts.status.reservations.note(contention, index: applied.index)
            }
        }
        switch result.effect {
        case .none, .leasesCheckpointed, .clusterVersionChanged, .importEnded, .revisionRaised,
            .featureLevelRaised, .featureLevelUnsupported:
            break
        case .imported(_, let revisions): events += revisions.lazy.map(NodeEvent.revision)
        case .importOpened: events.append(.restored(revision: result.revision))
        // A read that has waited for this entry must find the new state, because another cluster may have newer writes.
        case .frozen: if replica.serving == .readOnly { parts.status.set(.readOnly) }
        case .compactionStarted(let revision, _):
            events.append(.compaction(revision: revision))
        case .leaseGranted(let id, let seconds):
            parts.status.statistics.leaseTTLs.observe(.seconds(seconds))
            events.append(
                .lease(LeaseEvent(kind: .granted, id: id, timeToLiveSeconds: seconds)))
        case .leaseRevoked(let id, let expired, _):
            if expired {
                parts.status.expiredLeases.withLock { if $0.count < NodeStatus.maxExpiredLeases { $0.append(id) } }
            }
            events.append(
                .lease(
                    LeaseEvent(kind: expired ? .expired : .revoked, id: id, timeToLiveSeconds: 0)))
        case .alarmChanged(let member, let type, let active):
            publishAlarms()
            events.append(
                .alarm(AlarmEvent(raised: active, memberID: member, type: type.onTheWire.rawValue)))
        case .authChanged(let change):
            if change.endsSessions { parts.tokens.signOut(change.name) }
            if change.kind == .authDisable { parts.tokens.removeAll() }
            events.append(.auth(revision: replica.machine.auth.revision))
            isAuthOutdated = true
        case .usersImported, .usersInitialized:
            // The passwords may have changed.
            parts.tokens.removeAll()
            events.append(.auth(revision: replica.machine.auth.revision))
            isAuthOutdated = true
        case .pluginsStored, .pluginsProposed, .pluginsDecided: arePluginsOutdated = true
        case .recordChanged: publishRecords()
        case .pluginLogin(let login): parts.logins.add(login)
        case .authenticated(let user, let token): parts.tokens.add(token, user: user)
        case .memberUpdated(let id):
            events.append(.membership(MembershipEvent(kind: .updated, memberID: id)))
        case .membershipChanged(let changes):
            for change in changes {
                let kind: MembershipEvent.Kind =
                    switch change {
                    case .add: .added
                    case .remove: .removed
                    case .promote: .promoted
                    }
                events.append(.membership(MembershipEvent(kind: kind, memberID: change.memberID)))
            }
        }
    }

    /// Runs before the responses and events of the turn go out, so their receivers see these users and roles. It runs
    /// after sessions have ended: an event loop that sees the new revision looks its tokens up again.
    private func publishAuth() {
        // Imported users must stay hidden, also if the import has begun in this very turn.
        if replica.machine.store.isSealed { parts.status.availability.publish(replica) }
        parts.status.replicated.publish(replica.machine.auth)
        isAuthOutdated = false
    }

    /// Also runs before the responses, so the new plugins evaluate the next requests of those clients.
    private func publishPlugins() {
        let plugins = replica.machine.plugins
        parts.pluginsChanged(plugins)
        parts.status.replicated.plugins.withLock { $0 = plugins }
        arePluginsOutdated = false
    }

    private func publishRecords() {
        let records = replica.machine.namedRecords
        let old = parts.status.replicated.records.withLock { exchange(&$0, with: records) }
        parts.status.replicated.recordsHandler(records)
        events += records.changed(since: old).map { .record(name: $0.name, version: $0.version) }
    }

    private func publishTimers() { parts.status.replicated.timers.withLock { $0 = replica.machine.timers } }

    private func publishTimes() {
        if replica.machine.times.newestRow != publishedTimes {
            publishedTimes = replica.machine.times.newestRow
            parts.status.replicated.times.withLock { $0 = replica.machine.times }
        }
        parts.status.replicated.timedRevision.store(replica.machine.store.currentRevision, ordering: .releasing)
    }

    private func publishAlarms() {
        var bits: UInt8 = 0
        for alarm in replica.machine.alarms {
            switch alarm.type {
            case .noSpace: bits |= NodeStatus.noSpaceBit
            case .corrupt, .dispute: bits |= NodeStatus.corruptBit
            case .otherLineage: break
            }
        }
        parts.status.replicated.alarms.store(bits, ordering: .relaxed)
        let active = Alarm.onTheWire(replica.machine.alarms)
        parts.status.replicated.activeAlarms.withLock { $0 = active }
    }

    // MARK: Outputs

    private func queue(_ batch: [PendingResponse]) {
        if responses.count == 1, responses[0].isEmpty { return responses[0] = batch }
        for pending in batch {
            let loop = pending.loopIndex
            precondition(responses.indices.contains(loop), "response for loop \(loop) of \(responses.count)")
            if responses[loop].isEmpty { responses[loop].reserveCapacity(batch.count) }
            responses[loop].append(pending)
        }
    }

    /// The status comes first, so that it is never older than a response or an event.
    private func flushOutputs() {
        parts.status.publish(replica)
        if !events.isEmpty {
            parts.bus.publish(events)
            events.removeAll(keepingCapacity: true)
        }
        for loop in responses.indices where !responses[loop].isEmpty {
            var batch: [PendingResponse] = []
            swap(&batch, &responses[loop])
            parts.sinks[loop].deliver(batch)
        }
    }

    // MARK: Stop

    /// Completes all waiting requests, closes the log, and commits everything applied to the backend.
    func finish() {
        var rest: [ReplicaInput] = []
        parts.mailbox.takeAll(into: &rest)
        let now = Instant.now
        for input in rest { replica.handle(input, now: now) }
        replica.rejectAll(.stopped)
        let effects = replica.takeEffects(now: now)
        queue(effects.responses)
        flushOutputs()
        // Frozen changes exist only in this commit. Without it they would be missing from the backend, although the
        // last commit's applied index covers them.
        var commit = effects.commit
        // Entries may have been applied ahead of the log, and the backend must not get them first.
        if let batch = effects.persist, !effects.applied.isEmpty { parts.log.persist(batch, then: nil) }
        parts.log.stop()
        repeat {
            if let commit { parts.backend.commit(commit) }
            parts.backend.drain()
            handleDiskCompletions(now)
            commit = replica.takeRemainingCommit(now: now)
        } while commit != nil
    }

    private func handleDiskCompletions(_ now: Instant) {
        parts.mailbox.takeAll(into: &inputs)
        for input in exchange(&inputs, with: []) {
            switch input {
            case .persisted, .backendCommitted: replica.handle(input, now: now)
            default: break
            }
        }
    }
}
