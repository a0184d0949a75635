// Everything that a member's process sends to others: messages, snapshots and events.

import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    // MARK: Messages

    func send(_ message: PeerMessage, from member: SimulatedMember) {
        guard let process = member.process else { return }
        if case .raft(let raft) = message {
            strict?.sending(raft, log: member.mirror, currentTerm: process.replica.term, role: process.replica.role)
            checkAcknowledgement(raft, by: process)
        } else if case .request(let request) = message, case .propose(let entries) = request.body {
            strict?.forwarding(entries, by: member.id)
        }
        trace.write(now, "m\(member.id) -> m\(message.to) \(message.brief)")
        checkCodec(message)
        guard let link = process.link(to: message.to), link.run != nil else { return }
        resendHello(on: link, member, process)
        for arrival in network.arrivals(from: member.address, to: address(of: message.to), now: now) {
            queue.schedule(.deliver(message, run: member.run), at: arrival)
        }
    }

    /// Encodes and decodes some of the messages to test the codec.
    private func checkCodec(_ message: PeerMessage) {
        guard hostRandom.chance(knobs.codecPerMille) else { return }
        let decoded = message.encoded().withUnsafeBytes { try? PeerMessage(decoding: $0) }
        checker.require(
            decoded == message, "message \(message) comes out of the codec as \(String(describing: decoded))")
    }

    func deliver(_ message: PeerMessage, _ run: Int) {
        guard let member = member(message.to), member.isRunning else {
            // The connection is reset, and the sender notices it.
            if let (sender, process) = process(message.from, run), let link = process.link(to: message.to),
                hostRandom.chance(200)
            {
                close(link, of: sender)
            }
            return
        }
        trace.note(now, 5, message.from.rawValue, message.to.rawValue)
        guard let process = member.process, !process.rejectedPeers.contains(message.from),
            process.admitted.contains(PeerRun(id: message.from, run: run))
        else { return }
        if case .raft(let raft) = message { noteContradiction(in: raft, for: member, process) }
        post(.received(message), to: member)
    }

    // MARK: Snapshots

    func sendSnapshot(_ request: SnapshotRequest, _ member: SimulatedMember) {
        let state = member.backend.state
        guard let stored = state.value(.meta, StateKey.confState), let confState = ConfState(stored: stored)
        else { return checker.fail("member \(member.id) copies a backend without a membership") }
        let metadata = SnapshotMetadata(
            index: state.appliedIndex, term: state.appliedTerm, confState: confState)
        if case .snapshot(let asked) = request.message.body {
            checker.require(
                metadata.index >= asked.index,
                "member \(member.id) was asked for a snapshot at \(asked.index) and copies one at \(metadata.index)")
        }
        var message = request.message
        message.body = .snapshot(metadata)
        let transfer = SnapshotTransfer(
            from: member.id, fromRun: member.run, to: request.to, message: message,
            file: SimulatedSnapshot(metadata: metadata, state: state))
        let time = hostRandom.within(knobs.delay) * 20 + UInt64(state.records.count) * 20 * microsecond
        let isBroken =
            !isQuiet && (holdsTransfers || hostRandom.chance(breaksTransfers ? 800 : 100))
            || network.isCut(from: member.address, to: address(of: request.to))
        trace.write(now, "m\(member.id) sends a snapshot at \(metadata.index) to m\(request.to), broken \(isBroken)")
        schedule(isBroken ? .snapshotEnds(transfer, succeeded: false) : .snapshotArrives(transfer), after: time)
    }

    func snapshotArrives(_ transfer: SnapshotTransfer) {
        guard let member = member(transfer.to), let process = member.process, member.lastingFault != .halted,
            !network.isCut(from: address(of: transfer.from), to: member.address),
            !process.rejectedPeers.contains(transfer.from),
            process.admitted.contains(PeerRun(id: transfer.from, run: transfer.fromRun))
        else { return snapshotEnds(transfer, false) }
        // The receiver verifies the file. After a failure the sender verifies its own.
        guard transfer.file.state.damaged.isEmpty else {
            if let sender = self.member(transfer.from) {
                post(.damaged(.records(sender.backend.state.damaged)), to: sender)
            }
            return snapshotEnds(transfer, false)
        }
        if !member.snapshots.contains(where: { $0.metadata == transfer.file.metadata }) {
            member.snapshots.append(transfer.file)
        }
        trace.note(now, 7, transfer.to.rawValue, transfer.file.metadata.index)
        post(.snapshotArrived(transfer.message), to: member)
        snapshotEnds(transfer, true)
    }

    func snapshotEnds(_ transfer: SnapshotTransfer, _ succeeded: Bool) {
        guard let (member, _) = process(transfer.from, transfer.fromRun) else { return }
        post(.snapshotSent(to: transfer.to, succeeded: succeeded), to: member)
    }

    // MARK: Events

    func publish(_ batch: EventBatch, _ member: SimulatedMember, _ process: MemberProcess) {
        strict?.published(batch, after: process.publishedRevision, by: member.id)
        process.publishedRevision = batch.revision
    }

    /// Handles an installed snapshot. The revisions before it are read from history.
    func restored(_ revision: Int64, _ member: SimulatedMember, _ process: MemberProcess) {
        snapshotsInstalled += 1
        trace.write(now, "m\(member.id) restored to revision \(revision)")
        guard strict != nil else { return }
        let store = process.replica.machine.store
        var next = process.publishedRevision + 1
        checker.require(
            revision >= process.publishedRevision,
            "member \(member.id) goes back from revision \(process.publishedRevision) to \(revision)")
        if next < store.compactRevision { next = store.compactRevision }
        process.publishedRevision = max(process.publishedRevision, min(next - 1, revision))
        do {
            let end = try store.history(
                from: next, through: revision, maxEvents: .max, maxBytes: .max, reader: process.reader
            ) { batch in
                // At the compaction revision itself, only the remaining records are returned.
                if batch.revision > store.compactRevision {
                    checker.published(batch, after: batch.revision - 1, by: member.id)
                }
            }
            checker.require(
                end > revision, "member \(member.id) has history up to \(end), restored to \(revision)")
        } catch {
            checker.fail("member \(member.id) has no history after a snapshot: \(error)")
        }
        process.publishedRevision = revision
    }
}

extension PeerMessage {
    /// A description for the trace.
    fileprivate var brief: String {
        switch self {
        case .raft(let raft):
            if case .append(let request) = raft.body {
                return "t\(raft.term) append after \(request.previousIndex) × \(request.entries.count), commit "
                    + "\(request.commit)"
            }
            return "t\(raft.term) \(raft.body)"
        case .request(let request): return "t\(request.term) request \(request.number)"
        case .response(let response): return "response \(response.number) × \(response.count) \(response.body)"
        case .integrity(let message): return "\(message.body)"
        }
    }
}
