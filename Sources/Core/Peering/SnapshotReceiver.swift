// Receives one snapshot into a file. The disk thread makes the file durable before the sender gets its response.
// If the transfer is interrupted, the file stays for the next one (SnapshotTransferFiles.swift).

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import NIOCore

/// One incoming transfer, after the handshake. Used only on the event loop, except for `file`.
final class SnapshotReceiver {
    private enum State {
        case header
        case streaming(Message, remaining: UInt64)
        /// The file is complete, and the disk thread is making it durable.
        case finishing
        case ended
    }

    private let sender: MemberName
    private let connection: PeerConnection
    /// Called once, when the transfer has ended and has queued its last job for the disk thread.
    private let ended: () -> Void
    private let context: PeerContext
    private let counters: PeerCounters?
    private let file: Handover<IncomingFile>
    private var state = State.header
    /// Bytes that have been received but not written yet.
    private var backlog = 0
    private var length: UInt64 = 0
    private let startedAt = NIODeadline.now()
    private var endedAt: NIODeadline?

    init(
        from sender: MemberName, connection: PeerConnection, counters: PeerCounters?, context: PeerContext,
        ended: @escaping () -> Void
    ) {
        self.sender = sender
        self.connection = connection
        self.counters = counters
        self.context = context
        self.ended = ended
        file = Handover(IncomingFile(directory: context.snapshotDirectory))
        counters?.set(.snapshotsReceiving, 1)
    }

    /// Tells the sender which blocks an earlier transfer has left, from block `first` on.
    func sendDigests(from first: Int = 0) {
        context.onDisk({ [file] in file.value.digests(from: first) }, completion: { self.send($0, from: first) })
    }

    private func send(_ digests: [UInt8], from first: Int) {
        switch state {
        case .header, .streaming:
            connection.send(.snapshotDigests, digests)
            if !digests.isEmpty { sendDigests(from: first + digests.count / SnapshotBlock.digestBytes) }
        case .finishing, .ended: break
        }
    }

    // MARK: Frames

    func received(_ kind: FrameKind, _ payload: UnsafeRawBufferPointer) {
        switch (kind, state) {
        case (.snapshotHeader, .header): receivedHeader(payload)
        case (.snapshotChunk, .streaming(let message, let remaining)),
            (.snapshotKeep, .streaming(let message, let remaining)):
            let count = kind == .snapshotKeep ? SnapshotBlock.byteCount : payload.count
            guard count > 0, UInt64(count) <= remaining else { return fail("more bytes than announced") }
            state = .streaming(message, remaining: remaining - UInt64(count))
            write(kind == .snapshotKeep ? nil : Array(payload), count: count)
        case (.snapshotEnd, .streaming(let message, let remaining)):
            guard remaining == 0, payload.count == 4 else { return fail("ended too early") }
            let checksum = UInt32(littleEndian: payload.loadUnaligned(as: UInt32.self))
            finish(message, checksum)
        default: fail("unexpected frame of kind \(kind)")
        }
    }

    private func receivedHeader(_ payload: UnsafeRawBufferPointer) {
        guard payload.count > 8 else { return fail("malformed header") }
        let length = UInt64(littleEndian: payload.loadUnaligned(as: UInt64.self))
        guard length > 0, length <= context.configuration.maxSnapshotBytes else {
            return fail("snapshot of \(length) bytes, at most \(context.configuration.maxSnapshotBytes) are taken")
        }
        let message: PeerMessage
        do throws(PeerMessageError) {
            message = try PeerMessage(decoding: UnsafeRawBufferPointer(rebasing: payload[8...]))
        } catch {
            return fail("malformed snapshot message: \(error)")
        }
        guard case .raft(let raft) = message, case .snapshot = raft.body,
            raft.from == sender.id, raft.to == context.identity.memberID
        else { return fail("the header is no snapshot message of its sender to this member") }
        self.length = length
        state = .streaming(raft, remaining: length)
        context.onDisk({ [file] in file.value.checkSpace(for: length) }, completion: { self.wrote(0, $0) })
    }

    private func write(_ bytes: [UInt8]?, count: Int) {
        backlog += count
        if backlog > context.configuration.maxSnapshotBacklogBytes { connection.pauseReading() }
        context.onDisk({ [file] in file.value.write(bytes) }, completion: { self.wrote(count, $0) })
    }

    private func wrote(_ count: Int, _ failure: String?) {
        backlog -= count
        if let failure { return fail(failure) }
        if backlog <= context.configuration.maxSnapshotBacklogBytes / 2 { connection.resumeReading() }
    }

    private func finish(_ message: Message, _ checksum: UInt32) {
        guard case .snapshot(let metadata) = message.body else { return fail("the header is no snapshot message") }
        state = .finishing
        context.onDisk { [file, inbox = context.inbox] in
            let result = file.value.finish(metadata, checksum: checksum) { inbox.verifySnapshot(message, file: $0) }
            return (result, file.value.syncTime)
        } completion: { result, syncTime in
            self.finished(result, message, syncTime: syncTime)
        }
    }

    private func finished(_ result: Result<String, SnapshotFailure>, _ message: Message, syncTime: TimeAmount) {
        guard case .finishing = state, !context.isClosed else { return }
        switch result {
        case .success(let path):
            let took = Duration(NIODeadline.now() - startedAt)
            counters?.snapshotReceive.observe(took)
            context.inbox.snapshotSaved(took: took, syncTime: Duration(syncTime))
            end(succeeded: true)
            if case .snapshot(let metadata) = message.body {
                context.inbox.report(
                    .snapshotReceived(
                        from: sender, index: metadata.index, bytes: length,
                        took: took))
            }
            // Report it even if the sender is gone, because the snapshot is complete and useful.
            context.inbox.snapshotArrived(message, file: path, from: sender.id)
            connection.sendLast(.snapshotResult, [0], reason: "snapshot received")
        case .failure(let failure):
            fail(failure.message)
        }
    }

    // MARK: Time and end

    func sweep(now: NIODeadline) {
        switch state {
        case .header:
            // Only the header contains the term, so a new leader cannot end the transfer before it.
            if startedAt + context.configuration.handshakeTimeout <= now { interrupt("no header") }
        case .streaming:
            if connection.lastReadAt + context.configuration.snapshotIdleTimeout <= now, backlog == 0 {
                interrupt("no progress")
            }
        case .finishing: break
        case .ended:
            if let endedAt, endedAt + context.configuration.handshakeTimeout <= now {
                connection.close("ended")
            }
        }
    }

    /// Ends the transfer if these messages come from a new leader. Raft would ignore the snapshot, and the new leader
    /// may need this member for its quorum. It cannot send its own snapshot until this one has ended.
    func endIfOutdated(by messages: [PeerMessage]) {
        guard case .streaming(let snapshot, _) = state else { return }
        for case .raft(let message) in messages where message.isFromLeader && message.term > snapshot.term {
            return interrupt("member \(message.from) leads in term \(message.term)")
        }
    }

    /// Ends the transfer if its sender begins another one while this one is silent. The sender has then given up this
    /// connection, and the network has not reported that.
    func endIfAbandoned(by peer: MemberID) {
        guard peer == sender.id, backlog == 0,
            connection.lastReadAt + context.configuration.snapshotTakeoverSilence <= .now()
        else { return }
        closed("its sender has begun another transfer")
    }

    func closed(_ reason: String) {
        // Let the disk thread finish: the file can still be used.
        if case .finishing = state { return }
        interrupt(reason)
    }

    /// Ends a transfer whose bytes are still useful.
    private func interrupt(_ reason: String) { fail(reason, keepsFile: true) }

    private func fail(_ reason: String, keepsFile: Bool = false) {
        if case .ended = state { return }
        context.note(.warning, "the snapshot from member \(sender.id) failed: \(reason)")
        context.disk.submit { [file] _ in keepsFile ? file.value.close() : file.value.discard() }
        end(succeeded: false)
        connection.sendLast(.snapshotResult, [1] + Array(reason.utf8), reason: reason)
        connection.resumeReading()
    }

    private func end(succeeded: Bool) {
        state = .ended
        endedAt = .now()
        counters?.set(.snapshotsReceiving, 0)
        counters?.add(succeeded ? .snapshotsReceived : .snapshotReceiveFailures)
        ended()
    }
}

extension Message {
    /// Unlike the term of a pre-vote, the term of such a message has really begun.
    fileprivate var isFromLeader: Bool {
        switch body {
        case .append, .heartbeat: true
        default: false
        }
    }
}
