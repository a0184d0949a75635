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

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    // MARK: Sending

    /// Queues a snapshot for the receiver of this message.
    func oweSnapshot(_ message: Message, isRepair: Bool = false) {
        // A member that asks for a repair lacks no entries.
        let next = isRepair ? raft.lastIndex &+ 1 : raft.progress.first { $0.id == message.to }?.next ?? 1
        let request = SnapshotRequest(
            to: message.to, name: name(message.to), entriesBehind: raft.lastIndex &+ 1 &- next, message: message)
        outgoingSnapshots.owe(request)
    }

    /// Whether there are snapshots to send and no commit is in progress.
    var mayCopy: Bool { outgoingSnapshots.isOwing && !backend.isCommitting }

    /// Requests the snapshots to send, together with a commit of everything applied.
    func copyWhenReady(now: Instant) {
        guard installing == nil, !isRepairing, raft.role == .leader else {
            for request in outgoingSnapshots.takeOwed() { raft.snapshotReported(to: request.to, succeeded: false) }
            return
        }
        // Only one commit at a time. The turn after it completes comes back here.
        guard !backend.isCommitting || effects.commit != nil else { return }
        if effects.commit == nil { commitBackend(now) }
        effects.snapshots += outgoingSnapshots.takeOwed()
        paceSnapshots(now)
    }

    /// Handles the end of a transfer. Raft learns of a failure only when the next attempt is due, because it then asks
    /// for a new snapshot at the peer's next message.
    func snapshotSent(to peer: MemberID, succeeded: Bool, reusedBytes: UInt64? = nil, now: Instant) {
        repairTransferEnded(to: peer, succeeded: succeeded, now: now)
        if succeeded {
            outgoingSnapshots.succeeded(to: peer)
            return raft.snapshotReported(to: peer, succeeded: true)
        }
        outgoingSnapshots.failed(to: peer, reusedBytes: reusedBytes, now: now)
    }

    /// Runs at each tick. Adapts the rate and repeats failed transfers.
    func advanceSnapshots(_ now: Instant) {
        if let latency = pace.takeLatency() { outgoingSnapshots.observe(latency) }
        if let waited = pace.waited(now: now) { outgoingSnapshots.observe(waited) }
        outgoingSnapshots.tick(isTransferring: isSendingSnapshots)
        paceSnapshots(now)
        for peer in outgoingSnapshots.takeDueRetries(now: now) { raft.snapshotReported(to: peer, succeeded: false) }
    }

    private var isSendingSnapshots: Bool { raft.isSendingSnapshots || repairRequests.isTransferring }

    private func paceSnapshots(_ now: Instant) {
        var exempt: (awaited: [MemberID], pressed: [MemberID])?
        if isSendingSnapshots {
            // A follower with a stalled disk still responds to heartbeats. Only the missing commit shows it.
            let isStalled = pace.waited(now: now) ?? .zero > configuration.electionTimeout
            exempt = (raft.awaitedSnapshots { !isStalled && liveness.isConnected($0) }, raft.pressedSnapshots)
        }
        if let changed = outgoingSnapshots.updatePace(exempt: exempt) { effects.snapshotPace = changed }
    }

    // MARK: Installing

    func snapshotArrived(_ message: Message) {
        guard case .snapshot(let metadata) = message.body else { return }
        if installing == nil, !participation.isEvicted, !participation.ignores(message.from) {
            step(message)
            if raft.snapshotBeingInstalled == metadata {
                installing = Installation(metadata, from: message.from, needsMarker: raft.installRestartsLog)
                saveMembership(metadata)
                if defragmentation.underWay != nil { effects.interruptDefragmentation = true }
                return
            }
        }
        // A snapshot may arrive twice. Then its file is the one that is being installed.
        if installing?.metadata.index != metadata.index { effects.unusedSnapshot = metadata }
    }

    /// Whether the log is durable up to the snapshot, and neither a commit nor a rebuild of the backend's file is in progress.
    var mayInstall: Bool {
        guard installing?.mayLoad(stableIndex: raft.log.stableIndex) == true else { return false }
        return !backend.isCommitting && defragmentation.underWay == nil
    }

    /// Starts the installation when `mayInstall` allows it.
    func installWhenReady() {
        guard let installing, mayInstall else { return }
        self.installing?.beginLoading()
        effects.install = installing.metadata
    }

    func snapshotInstalled(_ snapshot: InstalledSnapshot, now: Instant) {
        guard let installing, installing.isLoading else { return }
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
        machine.confState = installing.metadata.confState.encoded
        backend.restarted(at: installing.metadata.index)
        // Releases before 0.6 do not record it.
        if machine.origin == 0 { machine.origin = installing.sender }
        raft.installed(snapshot: installing.metadata)
        self.installing = nil
        statistics.snapshotsInstalled &+= 1
        stateReplaced(now)
        effects.restoredRevision = machine.store.currentRevision
        for request in proposals.snapshotInstalled(term: installing.metadata.term) {
            reject(request, .timedOutByLeaderFailure)
        }
        for pending in backend.compactionWaiters { effects.responses.append(pending) }
        backend.compactionWaiters.removeAll()
        membershipChanged()
        reportedMembers = machine.members
        serveReads(now: now)
    }
}
