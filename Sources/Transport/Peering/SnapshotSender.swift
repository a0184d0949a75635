// Sends one snapshot file. It uses a separate connection, so heartbeats need not wait behind it.

import MoonraftRaftCore
import MoonraftStorage
import NIOCore

/// The arguments of `PeerTransport.sendSnapshot`.
struct OutgoingSnapshot: Sendable {
    let message: Message
    let source: any ByteSource
    let completion: @Sendable (Bool) -> Void
}

/// One outgoing transfer. It succeeds only when the receiver confirms that the file is durable. Used only on the
/// event loop, except for `file`.
final class SnapshotSender: PeerConnectionOwner, @unchecked Sendable {
    private enum State {
        case dialling
        case handshaking(PeerConnection)
        case streaming(PeerConnection)
        /// Everything has been sent.
        case waiting(PeerConnection)
        case ended
    }

    let message: Message
    /// Called once, on the event loop.
    private let completion: (Bool) -> Void
    private let urls: [String]
    private let counters: PeerCounters
    private let context: PeerContext
    private let file: OutgoingFile
    private let chunkInterval: TimeAmount
    private var state = State.dialling
    private var isReading = false
    /// The earliest time of the next read, to keep to the rate limit.
    private var nextReadAt = NIODeadline.now()
    private var pause: Scheduled<Void>?
    private var isHurried = false
    private let startedAt = NIODeadline.now()
    private var progressAt = NIODeadline.now()

    init(
        _ request: OutgoingSnapshot, urls: [String], counters: PeerCounters, context: PeerContext,
        completion: @escaping (Bool) -> Void
    ) {
        message = request.message
        self.completion = completion
        self.urls = urls
        self.counters = counters
        self.context = context
        let rate = Double(max(1, context.configuration.snapshotBytesPerSecond))
        chunkInterval = .nanoseconds(Int64(Double(context.configuration.snapshotChunkBytes) * 1e9 / rate))
        file = OutgoingFile(
            source: request.source, message: request.message,
            chunkBytes: context.configuration.snapshotChunkBytes)
    }

    private var target: String { "the snapshot to member \(hex(message.to))" }

    func start() {
        counters.set(.snapshotsSending, counters[.snapshotsSending] &+ 1)
        dial(0, lastError: "it has no peer URL")
    }

    private func dial(_ position: Int, lastError: String) {
        guard position < urls.count else { return fail("not reachable: \(lastError)") }
        context.dial(urls[position]).whenComplete { [self] result in
            guard case .dialling = state else {
                if case .success(let connection) = result { connection.close("not needed any more") }
                return
            }
            progressAt = .now()
            switch result {
            case .success(let connection) where connection.isOpen:
                state = .handshaking(connection)
                connection.attach(self)
                context.sendHello(connection, .snapshot, target: message.to)
            case .success: dial(position + 1, lastError: "closed at once")
            case .failure(let error): dial(position + 1, lastError: "\(error)")
            }
        }
    }

    // MARK: Frames

    func received(
        _ kind: FrameKind, _ payload: UnsafeRawBufferPointer, on connection: PeerConnection
    ) {
        switch (kind, state) {
        case (.welcome, .handshaking): welcomed(payload, connection)
        case (.rejection, .handshaking):
            let response = try? Hello(decoding: payload, isRejection: true)
            fail("rejected: \(printable(response?.rejection?.message ?? "malformed rejection"))")
        case (.snapshotResult, .streaming), (.snapshotResult, .waiting): receivedResult(payload)
        default: fail("unexpected frame of kind \(kind)")
        }
    }

    private func welcomed(_ payload: UnsafeRawBufferPointer, _ connection: PeerConnection) {
        do throws(Rejection) {
            // The connection for messages has already logged any warnings.
            _ = try context.admit(welcome: payload, from: message.to)
        } catch {
            return fail(error.message)
        }
        state = .streaming(connection)
        progressAt = .now()
        pump()
    }

    private func receivedResult(_ payload: UnsafeRawBufferPointer) {
        guard case .waiting = state, payload.first == 0 else {
            let text = String(decoding: payload.dropFirst().prefix(400), as: UTF8.self)
            return fail("the receiver says: \(printable(text))")
        }
        finish(succeeded: true)
    }

    func readCompleted(on connection: PeerConnection) {}

    func becameWritable(_ connection: PeerConnection) {
        progressAt = .now()
        pump()
    }

    func closed(_ connection: PeerConnection, reason: String) { fail(reason) }

    // MARK: Sending

    /// Reads the next chunk when the socket accepts more data and the rate limit allows it. At most the channel's
    /// high-water mark and one chunk are in memory.
    private func pump() {
        guard case .streaming(let connection) = state, !isReading, pause == nil, connection.isWritable
        else { return }
        let now = NIODeadline.now()
        if now < nextReadAt, !isHurried {
            pause = context.loop.scheduleTask(deadline: nextReadAt) { [self] in
                pause = nil
                pump()
            }
            return
        }
        // Unused bandwidth does not carry over.
        nextReadAt = max(nextReadAt, now - chunkInterval) + chunkInterval
        isReading = true
        context.disk.submit { [self] _ in
            let step = file.next()
            context.loop.execute { self.read(step) }
        }
    }

    /// Removes the rate limit for the rest of the transfer.
    func hurry() {
        guard !isHurried else { return }
        isHurried = true
        context.note(.info, "\(target) goes on without a bound on its rate: the log would outrun it")
        pause?.cancel()
        pause = nil
        pump()
    }

    private func read(_ step: OutgoingFile.Step) {
        isReading = false
        guard case .streaming(let connection) = state else { return }
        progressAt = .now()
        switch step {
        case .chunk(let buffer):
            write(buffer, connection)
            pump()
        case .end(let buffer):
            state = .waiting(connection)
            write(buffer, connection)
        case .failed(let text):
            fail(text)
        }
    }

    private func write(_ buffer: ByteBuffer, _ connection: PeerConnection) {
        counters.add(.sentBytes, buffer.readableBytes)
        connection.write(buffer)
        connection.flush()
    }

    // MARK: Time and end

    func sweep(now: NIODeadline) {
        let limits = context.configuration
        switch state {
        case .dialling, .ended: break
        case .handshaking:
            if progressAt + limits.handshakeTimeout <= now { fail("no response to the handshake") }
        case .streaming:
            if progressAt + limits.snapshotIdleTimeout <= now { fail("no progress") }
        case .waiting:
            if progressAt + limits.snapshotDurableTimeout <= now { fail("no word that it is durable") }
        }
    }

    func fail(_ reason: String) {
        if case .ended = state { return }
        context.note(.warning, "\(target) failed: \(reason)")
        finish(succeeded: false)
    }

    private func finish(succeeded: Bool) {
        let old = state
        state = .ended
        pause?.cancel()
        pause = nil
        counters.set(.snapshotsSending, counters[.snapshotsSending] &- 1)
        counters.add(succeeded ? .snapshotsSent : .snapshotSendFailures)
        if succeeded {
            let nanoseconds = (NIODeadline.now() - startedAt).nanoseconds
            counters.snapshotSend.observe(nanoseconds: UInt64(max(0, nanoseconds)))
        }
        switch old {
        case .handshaking(let connection), .streaming(let connection), .waiting(let connection):
            connection.close("snapshot transfer ended")
        case .dialling, .ended: break
        }
        context.disk.submit { [file] _ in file.close() }
        completion(succeeded)
    }
}
