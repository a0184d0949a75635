// Control frames: settings, pings, window updates and resets (RFC 9113, section 6).

import MoonraftBase
import NIOCore

extension ServerConnection {
    func announceSettings() {
        unacknowledgedSettings += 1
        control.writeSettings([
            (.maxConcurrentStreams, backPressure.streams), (.initialWindowSize, backPressure.streamWindow),
            (.maxHeaderListSize, loop.configuration.maxHeaderListBytes),
        ])
    }

    func receivedSettings(_ header: FrameHeader, _ entries: UnsafeRawBufferPointer) throws(Violation) {
        if header.flags.contains(.acknowledgement) {
            guard unacknowledgedSettings > 0 else { throw .malformed("unexpected SETTINGS acknowledgement") }
            unacknowledgedSettings -= 1
            areSettingsKnown = true
            return
        }
        try peerGuard.controlFrame(now: loop.now)
        guard entries.count <= loop.configuration.maxSettingsEntries * HTTP2Setting.size else {
            throw Violation(code: .enhanceYourCalm, message: "too_many_settings")
        }
        let windowBefore = peerStreamWindow
        for offset in stride(from: 0, to: entries.count, by: HTTP2Setting.size) {
            guard let setting = HTTP2Setting(rawValue: entries.bigEndian(at: offset, as: UInt16.self)) else { continue }
            try apply(setting, Int(entries.bigEndian(at: offset + 2, as: UInt32.self)))
        }
        control.write(FrameHeader(.settings, .acknowledgement, length: 0))
        guard peerStreamWindow > windowBefore else { return }
        try peerGuard.visits(streams: streams.count, now: loop.now)
        for call in streams.all {
            guard window(of: call) <= FlowControl.maxWindow else { throw Self.windowOverflow }
            if call.output.count > 0 { wake(call) }
        }
    }

    private func apply(_ setting: HTTP2Setting, _ value: Int) throws(Violation) {
        switch setting {
        case .headerTableSize: encoder.resize(to: value)
        case .enablePush:
            guard value <= 1 else { throw .malformed("invalid SETTINGS_ENABLE_PUSH") }
        case .initialWindowSize:
            guard value <= FlowControl.maxWindow else { throw Self.windowOverflow }
            peerStreamWindow = value
        case .maxFrameSize:
            guard (FrameHeader.maxLength..<1 << 24).contains(value) else {
                throw .malformed("invalid SETTINGS_MAX_FRAME_SIZE")
            }
        // The server opens no streams, and the limit on headers is only advisory.
        case .maxConcurrentStreams, .maxHeaderListSize: break
        }
    }

    func receivedPing(_ header: FrameHeader, _ data: UInt64) throws(Violation) {
        try peerGuard.controlFrame(now: loop.now)
        guard header.flags.contains(.acknowledgement) else {
            try peerGuard.pinged(openStreams: streams.count, now: loop.now)
            return control.writePing(data, .acknowledgement)
        }
        pingSentAt = nil
        if case .drainAnnounced = phase, data == Self.drainPing { finishDrainAnnouncement() }
    }

    func receivedWindowUpdate(_ stream: Int32, _ increment: Int) throws(Violation) {
        try peerGuard.controlFrame(now: loop.now)
        if stream == 0 {
            sendWindow += increment
            guard sendWindow <= FlowControl.maxWindow else { throw Self.windowOverflow }
            return
        }
        guard let call = try call(of: stream) else { return }
        call.stream.credit += increment
        guard window(of: call) <= FlowControl.maxWindow else { return try streamError(call, .flowControlError) }
        if call.output.count > 0 { wake(call) }
    }

    func receivedReset(_ stream: Int32) throws(Violation) {
        try peerGuard.cancelled(cancelledKind(of: try call(of: stream)), now: loop.now)
        close(stream)
    }

    private func cancelledKind(of call: ServerCall?) -> ConnectionGuard.CancelledCall {
        guard let call else { return .ended }
        let wasServed = call.state.phase.hasSent || call.arrivedAt + loop.configuration.earlyCancelTime <= loop.now
        return wasServed ? .served : .untouched
    }

    /// The call of a stream; nil if the stream is closed. Frames may cross the end of a stream, so that is no error.
    ///
    /// - Throws: if the peer has never opened the stream.
    @inline(__always)
    func call(of stream: Int32) throws(Violation) -> ServerCall? {
        guard stream & 1 == 1, stream <= lastStream else { throw .malformed("frame on an idle stream") }
        return streams[stream]
    }

    /// Resets a stream because of a peer error.
    func streamError(_ call: ServerCall, _ code: HTTP2ErrorCode) throws(Violation) {
        try peerGuard.provoked("too_many_stream_errors", now: loop.now)
        call.reset(code)
    }

    private static var windowOverflow: Violation { .malformed("window too large", .flowControlError) }
}

/// Limits the pings of clients by grpc-go's rule (internal/transport/http2_server.go, handlePing). etcd sets its
/// minimum interval to 5 s.
///
/// All strikes are cleared when the server sends headers or data. gRPC clients measure bandwidth with pings while they
/// receive data, and these must not count.
struct PingPolicy {
    private static let maxStrikes = 2
    /// The minimum interval without an open stream.
    private static let idleInterval = TimeAmount.hours(2)

    private let minInterval: TimeAmount
    private let permitWithoutStream: Bool
    private var strikes = 0
    private var lastPing: NIODeadline?
    private var isForgiven = false

    init(_ configuration: RPCServerConfiguration) {
        minInterval = configuration.keepaliveMinInterval
        permitWithoutStream = configuration.keepalivePermitWithoutStream
    }

    /// The server has sent headers or data.
    mutating func sentHeadersOrData() {
        isForgiven = true
    }

    /// Counts a ping. Returns false if the peer has violated the policy.
    mutating func allows(now: NIODeadline, openStreams: Int) -> Bool {
        defer { lastPing = now }
        if isForgiven {
            isForgiven = false
            strikes = 0
            return true
        }
        let spacing = openStreams == 0 && !permitWithoutStream ? Self.idleInterval : minInterval
        if let lastPing, lastPing + spacing > now { strikes += 1 }
        return strikes <= Self.maxStrikes
    }
}

// How a connection ends: because of a time limit or a violation, by a drain, or with its socket.

extension ServerConnection {
    /// The longest time between the first GOAWAY and the second.
    private static let drainPingTimeout = TimeAmount.seconds(1)
    /// The data of the ping that belongs to a drain.
    static let drainPing: UInt64 = 0x6D72_6472_6169_6E31

    func sweep(now: NIODeadline) {
        guard let context else { return }
        let limits = loop.configuration
        switch phase {
        case .closed:
            return
        case .lingering(let end):
            if now >= end { context.close(promise: nil) }
            return
        case .drainAnnounced(let end):
            if now >= end { finishDrainAnnouncement() }
        case .draining(let end):
            if now >= end {
                context.close(promise: nil)
                return
            }
        case .open:
            break
        }
        if let since = unwritableSince, since + limits.stalledConnectionTimeout <= now {
            loop.refused(.unread, peer)
            context.close(promise: nil)
            return
        }
        let isLate =
            (!hasPreface && acceptedAt + limits.handshakeTimeout <= now)
            || (unwritableSince == nil && headersSince.map { $0 + limits.handshakeTimeout <= now } == true)
        if isLate {
            violate(.init(reason: .handshake, code: .settingsTimeout, message: "handshake or header timeout"))
            endForViolation(context)
            return
        }
        if let sent = pingSentAt {
            if lastReadAt > sent {
                pingSentAt = nil
            } else if sent + limits.keepaliveTimeout <= now {
                context.close(promise: nil)
                return
            }
        } else if lastReadAt + limits.keepaliveInterval <= now {
            pingSentAt = now
            control.writePing(0)
            wantFlush()
        }
        if evictIfStalled(context, now: now) { return }
        relaxBackPressure()
        if streams.count == 0 {
            if idleSince + limits.idleTimeout <= now, case .open = phase { beginDrain() }
        } else {
            sweepCalls(now, limits)
        }
    }

    /// It sleeps if no time limit can pass without input or output, either of which wakes it.
    func sleeps(until end: NIODeadline) -> Bool {
        guard case .open = phase else { return false }
        let limits = loop.configuration
        isAsleep =
            hasPreface && headersSince == nil && pingSentAt == nil && lastReadAt + limits.keepaliveInterval > end
            && !isOutputBlocked && !hasOutput && !backPressure.isThrottled && !share.memory.hasWaiters
            && (streams.count > 0 || idleSince + limits.idleTimeout > end)
            && streams.all.allSatisfy { $0.output.count == 0 && !$0.awaitsRequest && window(of: $0) > 0 }
        return isAsleep
    }

    @inline(__always)
    func wakeForSweeps() { if exchange(&isAsleep, with: false) { loop.wake(self) } }

    private func sweepCalls(_ now: NIODeadline, _ limits: RPCServerConfiguration) {
        for call in streams.all {
            if call.output.count > 0, call.progressAt + limits.stalledStreamTimeout <= now {
                call.resetUnread()
            } else if call.awaitsRequest, call.memoryWaiter == nil,
                call.progressAt + limits.requestReceiveTimeout <= now
            {
                call.finish(RPCStatus(.deadlineExceeded, "grpc: request message not received"))
            }
        }
    }

    func beginDrain() {
        guard case .open = phase else { return }
        wakeForSweeps()
        phase = .drainAnnounced(.now() + Self.drainPingTimeout)
        // Calls in flight are still served. The acknowledgement of the ping shows that all of them have arrived.
        control.writeGoAway(lastStream: .max, .noError)
        control.writePing(Self.drainPing)
        for call in streams.all where call.isOpen { call.handler?.draining(call) }
        wantFlush()
    }

    func finishDrainAnnouncement() {
        phase = .draining(.now() + loop.configuration.drainTimeout)
        control.writeGoAway(lastStream: lastServedStream, .noError)
        wantFlush()
    }

    func closeNow() { context?.close(promise: nil) }

    var summary: ConnectionSummary { share.summary(of: peer, lastReadAt: lastReadAt, openCalls: streams.count) }

    /// Ends the server's side, then discards input for a while. If a socket is closed while it has unread input, the
    /// kernel sends a reset, and the peer may not see the GOAWAY.
    func linger(_ context: ChannelHandlerContext) {
        guard isTalking else { return }
        wakeForSweeps()
        let limits = loop.configuration
        // Complete responses may still wait for the socket. A well-behaved peer gets time to read them.
        phase = .lingering(.now() + (violation == nil ? limits.stalledConnectionTimeout : limits.lingerTimeout))
        releaseStreams()
        context.writeAndFlush(wrapOutboundOut(ByteBuffer())).assumeIsolated().whenComplete { [self] _ in
            if case .lingering = phase { phase = .lingering(.now() + limits.lingerTimeout) }
            context.close(mode: .output, promise: nil)
        }
    }

    func endForViolation(_ context: ChannelHandlerContext) {
        guard let violation, isTalking else { return }
        loop.refused(violation.reason, peer, "\(violation.message)")
        control.writeGoAway(lastStream: lastServedStream, violation.code, text: violation.message)
        context.write(wrapOutboundOut(control), promise: nil)
        linger(context)
    }

    private func releaseStreams() {
        for stream in streams.ids { close(stream) }
        ready.removeAll()
        sending.removeAll()
        control = ByteBuffer()
    }

    func tearDown() {
        if case .closed = phase { return }
        phase = .closed
        releaseStreams()
        becameWritable = []
        loop.remove(self)
    }
}
