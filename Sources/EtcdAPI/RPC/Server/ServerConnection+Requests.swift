// The lifecycle of a stream: HEADERS begins a call, DATA feeds it, and the end of the stream releases it.

import MoonraftBase
import MoonraftText
import NIOCore

extension ServerConnection {
    // MARK: HEADERS

    func receivedHeaders(_ header: FrameHeader, _ block: UnsafeRawBufferPointer) throws(Violation) {
        guard header.stream > lastStream else { return try receivedTrailers(header, block) }
        lastStream = header.stream
        // The GOAWAY has informed the peer that this call will not be served.
        if case .draining = phase {
            lastAbandonedStream = header.stream
            return try ignore(block)
        }
        guard streams.count < loop.configuration.maxConcurrentStreams else {
            try skip(block)
            try peerGuard.provoked("too_many_stream_errors", now: loop.now)
            endedEarly(header.stream)
            return control.writeReset(stream: header.stream, .refusedStream)
        }
        let call = open(header.stream)
        var head = RequestHead()
        var route: RouteTable.Entry?
        let limit = loop.configuration.maxHeaderListBytes
        try decoder.decode(block) { name, value throws(Violation) in
            head.count(name, value)
            guard head.listBytes <= limit else {
                if head.listBytes > limit * 2 {
                    throw Violation(code: .enhanceYourCalm, message: "header list too large")
                }
                return
            }
            switch head.read(name, value) {
            case .done: break
            case .metadata: call.metadata.append(name: name, value: value)
            case .path:
                route = shared.routes.find(value)
                head.unknownPath = route == nil ? String(decoding: value, as: UTF8.self) : nil
            }
        }
        call.stream.missingBytes = head.contentLength
        try begin(call, head, route, ends: header.flags.contains(.endStream))
        if header.flags.contains(.endStream) { endRequest(call) }
    }

    private func open(_ stream: Int32) -> ServerCall {
        let call = shared.calls.take() ?? ServerCall(loop: loop)
        call.connection = self
        call.client = share.client
        call.memory.reset(to: share.memory)
        call.stream = StreamState(id: stream)
        call.arrivedAt = loop.now
        call.progressAt = loop.now
        streams.add(call, id: stream)
        lastServedStream = stream
        loop.statistics.streamsOpen += 1
        return call
    }

    @inline(__always)
    private func begin(
        _ call: ServerCall, _ head: borrowing RequestHead, _ route: RouteTable.Entry?, ends: Bool
    ) throws(Violation) {
        // The fields above the limit have not been read, so they may seem to be missing.
        let isTooLarge = head.listBytes > loop.configuration.maxHeaderListBytes
        if head.hasMalformedField || !(head.isComplete || isTooLarge) || !call.stream.countContent(0, ends: ends) {
            call.state.reject()
            call.metadata.removeAll()
            return try streamError(call, .protocolError)
        }
        if isTooLarge {
            try peerGuard.provoked("header list too large", now: loop.now)
            return reject(call, RPCStatus(.resourceExhausted, "grpc: request header list too large"))
        }
        guard call.join(share) else {
            return reject(call, .unauthenticatedLimit, httpStatus: head.pagePath == nil ? 200 : 429)
        }
        if let error = call.chargeHead(isStream: route?.stream != nil) {
            return reject(call, error, httpStatus: head.pagePath == nil ? 200 : 503)
        }
        if let pages, let path = head.pagePath { return call.beginPage(HTTP2Page(call, head, path: path, pages)) }
        if let rejection = head.rejection(isRouted: route != nil, unknown: { shared.routes.unknownPathStatus($0) }) {
            if rejection.status.code == .unimplemented { loop.statistics.unknownMethods &+= 1 }
            return reject(call, rejection.status, httpStatus: rejection.httpStatus)
        }
        if let route { call.begin(route, timeout: head.timeout, isGzip: head.isGzip) }
    }

    private func reject(_ call: ServerCall, _ status: RPCStatus, httpStatus: Int = 200) {
        call.status = status
        call.state.reject()
        call.metadata.removeAll()
        submit(.trailersOnly(httpStatus: Int16(httpStatus)), call)
    }

    /// A second header block may only end the request. Its fields mean nothing to gRPC.
    private func receivedTrailers(_ header: FrameHeader, _ block: UnsafeRawBufferPointer) throws(Violation) {
        guard let call = streams[header.stream] else {
            guard header.stream <= lastAbandonedStream else { throw .malformed("HEADERS on a closed stream") }
            return try ignore(block)
        }
        var areAllowed = true
        var listBytes = 0
        let limit = loop.configuration.maxHeaderListBytes
        try decoder.decode(block) { name, value in
            // With HPACK a short block can expand to many long fields, so the checks end at the limit.
            listBytes += name.count + value.count
            areAllowed = areAllowed && listBytes <= limit && FieldRules.isAllowed(name, value)
        }
        if call.stream.isHalfClosed { return try streamError(call, .streamClosed) }
        guard header.flags.contains(.endStream), areAllowed, call.stream.countContent(0, ends: true) else {
            return try streamError(call, .protocolError)
        }
        endRequest(call)
    }

    private func ignore(_ block: UnsafeRawBufferPointer) throws(Violation) {
        try skip(block)
        try peerGuard.ignored(FrameHeader.size + block.count, now: loop.now)
    }

    /// Even an ignored block changes the decoder's table.
    private func skip(_ block: UnsafeRawBufferPointer) throws(Violation) {
        try decoder.decode(block) { _, _ in }
    }

    // MARK: DATA

    func receivedData(_ header: FrameHeader, _ payload: UnsafeRawBufferPointer) throws(Violation) {
        let found = try call(of: header.stream)
        backPressure.received(header.length)
        guard let call = found, !call.stream.isReset else {
            if found == nil, header.stream > lastAbandonedStream {
                // The client knew that the stream was closed. Further frames on it are ignored.
                try peerGuard.controlFrame(now: loop.now)
                lastAbandonedStream = header.stream
                control.writeReset(stream: header.stream, .streamClosed)
            }
            return try peerGuard.ignored(FrameHeader.size + header.length, now: loop.now)
        }
        let ends = header.flags.contains(.endStream)
        if !ends { try peerGuard.data(payload.count, now: loop.now) }
        if call.stream.isHalfClosed { return try streamError(call, .streamClosed) }
        // A throttled client may not know its smaller window yet.
        let size = max(loop.configuration.initialWindowBytes, areSettingsKnown ? 0 : FlowControl.initialWindow)
        guard call.stream.window.receive(header.length, size: size) else {
            return try streamError(call, .flowControlError)
        }
        call.stream.isHalfClosed = ends
        guard call.stream.countContent(payload.count, ends: ends) else { return try streamError(call, .protocolError) }
        if header.length > payload.count { consume(header.length - payload.count, call) }
        if payload.isEmpty {
        } else if call.page != nil {
            call.receivePage(payload, self)
        } else if call.receive(payload, ends: ends, self) {
            peerGuard.messageCompleted()
        }
        if ends, violation == nil { call.endRequest() }
    }

    private func endRequest(_ call: ServerCall) {
        call.stream.isHalfClosed = true
        call.endRequest()
    }

    /// A call has consumed bytes of its request, so the peer may send more.
    func consume(_ count: Int, _ call: ServerCall) {
        guard !call.stream.isHalfClosed,
            let increment = call.stream.window.consume(count, size: backPressure.streamWindow)
        else { return }
        control.writeWindowUpdate(stream: call.stream.id, increment: increment)
        wantFlush()
    }

    /// Lets the peer send `count` more bytes on a stream.
    func openWindow(of call: ServerCall, by count: Int) {
        call.stream.window.open(by: count)
        control.writeWindowUpdate(stream: call.stream.id, increment: count)
        wantFlush()
    }

    /// A call has decompressed a message.
    func inflated(_ count: Int, from received: Int) {
        do throws(Violation) { try peerGuard.inflated(count, from: received, now: loop.now) } catch { violate(error) }
    }

    // MARK: The end

    /// The server has ended a stream before the client did, so frames of the client may still be in flight.
    func endedEarly(_ stream: Int32) {
        lastAbandonedStream = max(lastAbandonedStream, stream)
        peerGuard.endedEarly()
    }

    /// Ends the call of a stream. The caller should hold no reference to the call, because that prevents its reuse.
    func close(_ stream: Int32) {
        guard let reference = streams.remove(stream) else { return }
        loop.statistics.streamsOpen -= 1
        if streams.count == 0 { idleSince = loop.now }
        reference._withUnsafeGuaranteedRef { $0.closed() }
        shared.calls.giveBack(reference)
        if sending.count > 2 * streams.count + Self.toleratedClosedStreams { forgetClosedStreams() }
    }
}

// Turns the queues of calls into frames.
//
// A stream with new output enters `ready`. Its headers, trailers or reset go out from there, because they need no
// window. So does its first DATA frame, unless other streams are waiting. Streams with more data take turns in
// `sending`, so a long response does not hold back a short one. A stream whose own window is closed is in neither
// queue.

extension ServerConnection {
    /// Output is handed to the socket in chunks of about this size.
    private static var writeChunkBytes: Int { 256 << 10 }
    /// While the connection's window is closed, cancelled streams stay in `sending`. This many are tolerated.
    static var toleratedClosedStreams: Int { 64 }

    // MARK: Queues

    /// Queues the next frame of a stream. A reset replaces whatever was due.
    @inline(__always)
    func submit(_ frame: StreamState.Due, _ call: ServerCall) {
        if !call.stream.isReset { call.stream.due = frame }
        wake(call)
    }

    /// The stream has something to send again, or may send it now.
    @inline(__always)
    func wake(_ call: ServerCall) {
        if call.stream.isReady { return }
        call.stream.isReady = true
        ready.append(call.stream.id)
        wantFlush()
    }

    func forgetClosedStreams() { sending.removeAll { streams[$0] == nil } }

    /// Bytes that a stream may send as far as its own window is concerned. It can be negative.
    func window(of call: ServerCall) -> Int { peerStreamWindow + call.stream.credit }

    var hasOutput: Bool { control.readableBytes > 0 || !ready.isEmpty || (!sending.isEmpty && sendWindow > 0) }

    /// Writes frames until nothing is left to send or `out` is full.
    func collectOutput(_ out: inout ByteBuffer) {
        if control.readableBytes > 0 {
            out.writeBuffer(&control)
            control.clear(minimumCapacity: 0)
        }
        while out.readableBytes < Self.writeChunkBytes {
            if let stream = ready.popFirst() {
                if writeNews(stream, &out) { close(stream) }
            } else if sendWindow > 0, let stream = sending.popFirst() {
                if runQuantum(stream, &out) { close(stream) }
            } else {
                return
            }
        }
    }

    // MARK: Frames. Each function returns whether the stream has ended.

    private func writeNews(_ stream: Int32, _ out: inout ByteBuffer) -> Bool {
        guard let call = streams[stream] else { return false }
        let due = call.stream.due
        call.stream.due = .nothing
        call.stream.isReady = false
        switch due {
        case .nothing: break
        case .reset(let code):
            out.writeReset(stream: stream, code)
            if !call.stream.isHalfClosed { endedEarly(stream) }
            return true
        case .trailersOnly(let httpStatus):
            let list = call.page?.responseHead() ?? HeaderList(httpStatus: Int(httpStatus), call.status, call.trailers)
            encoder.write(list, stream: stream, ends: true, to: &out)
            return responded(call, &out)
        case .head:
            if let page = call.page {
                encoder.write(page.responseHead(), stream: stream, ends: false, to: &out)
            } else {
                encoder.write(.head, stream: stream, to: &out)
            }
            peerGuard.sentHeadersOrData()
        }
        if call.output.count > 0, !sending.isEmpty {
            waitForQuantum(call)
            return false
        }
        return writeBody(call, &out)
    }

    /// `ready` is empty, so nothing else is due for this stream.
    private func runQuantum(_ stream: Int32, _ out: inout ByteBuffer) -> Bool {
        guard let call = streams[stream] else { return false }
        call.stream.isSending = false
        return writeBody(call, &out)
    }

    private func waitForQuantum(_ call: ServerCall) {
        guard !call.stream.isSending, window(of: call) > 0 else { return }
        call.stream.isSending = true
        sending.append(call.stream.id)
    }

    /// Writes at most one DATA frame, and the end of the response if nothing else is left.
    @inline(__always)
    private func writeBody(_ call: ServerCall, _ out: inout ByteBuffer) -> Bool {
        let stream = call.stream.id
        let length = min(call.output.count, FrameHeader.maxLength, sendWindow, window(of: call))
        if length > 0 {
            out.write(FrameHeader(.data, stream: stream, length: length))
            call.output.drain(length, into: &out)
            sendWindow -= length
            call.stream.credit -= length
            call.chargeOutput()
            call.progressAt = loop.now
            lastSentAt = loop.now
            peerGuard.sentHeadersOrData()
            if call.state.sent(isLow: call.output.count < loop.configuration.writeBufferLowWaterBytes) {
                becameWritable.append(call)
            }
        }
        if call.output.count > 0 {
            waitForQuantum(call)
            return false
        }
        guard case .sendTrailers = call.state.drained() else { return false }
        if call.page != nil {
            out.write(FrameHeader(.data, .endStream, stream: stream, length: 0))
        } else if call.status.code == .ok, call.trailers.isEmpty, call.status.message.isEmpty {
            encoder.write(.trailers, stream: stream, to: &out)
        } else {
            encoder.write(HeaderList(httpStatus: nil, call.status, call.trailers), stream: stream, ends: true, to: &out)
        }
        return responded(call, &out)
    }

    /// After a complete response the peer need not send the rest of its request. As in grpc-go, a reset with NO_ERROR
    /// signals this.
    @inline(__always)
    private func responded(_ call: ServerCall, _ out: inout ByteBuffer) -> Bool {
        peerGuard.sentHeadersOrData()
        if !call.stream.isHalfClosed {
            endedEarly(call.stream.id)
            out.writeReset(stream: call.stream.id, .noError)
        }
        return true
    }
}

extension HeaderList {
    /// `grpc-status`, `grpc-message` unless it is empty, and the call's own trailers.
    ///
    /// - Parameter httpStatus: nil if the response headers have been sent.
    fileprivate init(httpStatus: Int?, _ status: RPCStatus, _ trailers: [(String, String)]) {
        self.init()
        if let httpStatus {
            add(":status", String(httpStatus))
            add("content-type", "application/grpc")
        }
        add("grpc-status", String(status.code.rawValue))
        if !status.message.isEmpty { add("grpc-message", Percent.encode(status.message)) }
        for (name, value) in status.trailers + trailers {
            if name.hasSuffix("-bin") {
                add(name, Base64.encode(Array(value.utf8), isPadded: false))
            } else {
                add(name, value)
            }
        }
    }
}

/// What a connection knows about the HTTP/2 stream of a call.
struct StreamState {
    /// The frame that the stream must send before any other.
    enum Due {
        case nothing
        /// The response headers. Messages follow from the call's queue.
        case head
        /// One header block that ends the stream.
        case trailersOnly(httpStatus: Int16)
        case reset(HTTP2ErrorCode)
    }

    var id: Int32 = 0
    var due = Due.nothing
    /// Whether the stream waits in the connection's queue `ready`, and in its queue `sending`.
    var isReady = false
    var isSending = false
    /// Whether the client has sent END_STREAM.
    var isHalfClosed = false
    /// Window updates minus bytes sent. The stream may send this plus the peer's initial window, so a change of that
    /// setting changes no stream.
    var credit = 0
    var window = ReceiveWindow()
    /// Whether `window` has room for a burst of messages.
    var isWidened = false
    /// Bytes that `content-length` has announced and that have not arrived; nil without that header.
    var missingBytes: Int?

    var isReset: Bool { if case .reset = due { true } else { false } }

    /// Counts bytes of the request. Returns false if they contradict `content-length` (RFC 9113, section 8.1.1).
    @inline(__always)
    mutating func countContent(_ bytes: Int, ends: Bool) -> Bool {
        guard let missing = missingBytes else { return true }
        missingBytes = missing - bytes
        return ends ? bytes == missing : bytes <= missing
    }
}
