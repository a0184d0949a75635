// Sends and installs snapshots.
//
// Sending: Raft asks for a snapshot when a peer needs entries that are no longer in the log. The snapshot must
// include at least everything applied now, or the peer's next entry might be missing again. The replica therefore
// commits everything applied first, and the host then streams the backend as of that commit. A failed transfer is
// repeated after a wait (SnapshotRetries.swift), and the rate follows the latency of clients (SnapshotThrottle.swift).
// Neither applies to a member that the quorum waits for.
//
// Installing: the replica learns of a snapshot when its file is complete, checked and durable. Three steps follow, each
// durable before the next: a marker in the log that voids the log before it; the file in the backend's place; the state
// in memory. After a crash after the first step, the next start finds that the marker is ahead of the backend, and
// installs the file (Recovery.swift).

import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    // MARK: Sending

    /// Queues a snapshot for the receiver of this message.
    func oweSnapshot(_ message: Message, isRepair: Bool = false) {
        // A member that asks for a repair lacks no entries.
        let next = isRepair ? raft.lastIndex &+ 1 : raft.progress.first { $0.id == message.to }?.next ?? 1
        var request = SnapshotRequest(
            to: message.to, name: name(message.to), entriesBehind: raft.lastIndex &+ 1 &- next, message: message)
        request.readsChecksums = supportsRepairs(message.to)
        owedSnapshots.append(request)
    }

    /// Whether there are snapshots to send and no commit is in progress.
    var mayCopy: Bool { !owedSnapshots.isEmpty && !backend.isCommitting }

    /// Requests the snapshots to send, together with a commit of everything applied.
    func copyWhenReady(now: UInt64) {
        guard installing == nil, !isRepairing, raft.role == .leader else {
            for request in owedSnapshots { raft.snapshotReported(to: request.to, succeeded: false) }
            owedSnapshots.removeAll()
            return
        }
        // Only one commit at a time. The turn after it completes comes back here.
        guard !backend.isCommitting || effects.commit != nil else { return }
        if effects.commit == nil { commitBackend(now) }
        effects.snapshots += owedSnapshots
        owedSnapshots.removeAll()
        paceSnapshots(now)
    }

    /// Handles the end of a transfer. Raft learns of a failure only when the next attempt is due, because it then asks
    /// for a new snapshot at the peer's next message.
    func snapshotSent(to peer: NodeID, succeeded: Bool, reusedBytes: UInt64? = nil, now: UInt64) {
        repairTransferEnded(to: peer, succeeded: succeeded, now: now)
        if succeeded {
            snapshotRetries.succeeded(peer)
            return raft.snapshotReported(to: peer, succeeded: true)
        }
        snapshotRetries.failed(
            peer, reusedBytes: reusedBytes, now: now,
            first: configuration.snapshotRetryMinimumMilliseconds &* 1_000_000,
            longest: configuration.snapshotRetryMaximumMilliseconds &* 1_000_000)
    }

    /// Runs at each tick. Adapts the rate and repeats failed transfers.
    func tendSnapshots(_ now: UInt64) {
        if let latency = pace.takeLatency() { snapshotThrottle.observe(nanoseconds: latency) }
        if let waited = pace.waited(now: now) { snapshotThrottle.observe(nanoseconds: waited) }
        snapshotThrottle.tick(isTransferring: isSendingSnapshots)
        paceSnapshots(now)
        for peer in snapshotPace.awaited { snapshotRetries.endWait(for: peer) }
        for peer in snapshotRetries.takeDue(now: now) { raft.snapshotReported(to: peer, succeeded: false) }
    }

    private var isSendingSnapshots: Bool { raft.isSendingSnapshots || integrity.nextRepair.values.contains(.max) }

    private func paceSnapshots(_ now: UInt64) {
        var next = SnapshotPace()
        if isSendingSnapshots {
            // A follower with a stalled disk still responds to heartbeats. Only the missing commit shows it.
            let isStalled = pace.waited(now: now) ?? 0 > configuration.electionNanoseconds
            next = SnapshotPace(
                bytesPerSecond: snapshotThrottle.bytesPerSecond,
                awaited: raft.awaitedSnapshots { !isStalled && !unreachable.contains($0) },
                pressed: raft.pressedSnapshots)
        }
        guard next != snapshotPace else { return }
        snapshotPace = next
        effects.snapshotPace = next
    }

    // MARK: Installing

    func snapshotArrived(_ message: Message) {
        guard case .snapshot(let metadata) = message.body else { return }
        if installing == nil {
            step(message)
            if raft.snapshotBeingInstalled == metadata {
                installing = Installation(metadata: metadata, stage: raft.installRestartsLog ? .accepted : .marked)
                saveMembership(metadata)
                if defragmentation.underWay != nil { effects.interruptDefragmentation = true }
                return
            }
        }
        // A snapshot may arrive twice. Then its file is the one that is being installed.
        if installing?.metadata.index != metadata.index { effects.unusedSnapshot = metadata }
    }

    /// Raft has handed out the batch that carries the marker.
    func noteMarker(_ snapshot: SnapshotMetadata, _ sequence: UInt64) {
        precondition(
            installing?.metadata == snapshot, "a marker for \(snapshot.index) without its snapshot")
        installing?.stage = .marking(sequence)
    }

    /// Whether the log is durable up to the snapshot, and neither a commit nor a rebuild of the backend's file is in progress.
    var mayInstall: Bool {
        guard let installing, case .marked = installing.stage, raft.log.stableIndex >= installing.metadata.index else {
            return false
        }
        return !backend.isCommitting && defragmentation.underWay == nil
    }

    /// Starts the installation when `mayInstall` allows it.
    func installWhenReady() {
        guard let installing, mayInstall else { return }
        self.installing?.stage = .loading
        effects.install = installing.metadata
    }

    func snapshotInstalled(_ snapshot: InstalledSnapshot, now: UInt64) {
        guard let installing, case .loading = installing.stage else { return }
        machine.reset()
        do {
            try machine.restore(
                from: snapshot.state, contents: snapshot.contents, activate: snapshot.activate)
        } catch {
            effects.fatal = "the snapshot at \(installing.metadata.index) cannot be read: \(error)"
            return
        }
        guard machine.appliedIndex == installing.metadata.index else {
            effects.fatal =
                "the snapshot at \(installing.metadata.index) contains the state at \(machine.appliedIndex)"
            return
        }
        machine.confState = installing.metadata.confState.encoded()
        backend.restarted(at: installing.metadata.index)
        raft.installed(snapshot: installing.metadata)
        self.installing = nil
        statistics.snapshotsInstalled &+= 1
        stateReplaced(now)
        effects.restoredRevision = machine.store.currentRevision
        // Entries covered by the snapshot will not be applied here, so their waiters cannot learn the outcome.
        var unseen: [QueuedProposal] = []
        waiting.entries.removeAll { unseen.append($0.proposal) }
        unseen += waiting.uncertain.map(\.proposal)
        waiting.uncertain.removeAll()
        for tagged in waiting.takeTagged(before: .max, where: { !$0.isQuestion }) {
            switch tagged.kind {
            case .proposal(let queued): unseen.append(queued)
            // Proposing it again would fail, for example because the member exists already.
            case .changes(_, let waiter): respond(waiter, .rejected(.timedOutByLeaderFailure))
            case .question: break
            }
        }
        reject(unseen, .timedOutByLeaderFailure)
        waiting.appliedTerm = max(waiting.appliedTerm, installing.metadata.term)
        for pending in backend.compactionWaiters { effects.responses.append(pending) }
        backend.compactionWaiters.removeAll()
        membershipChanged()
        reportedMembers = machine.members
        serveReads(now: now)
    }
}
