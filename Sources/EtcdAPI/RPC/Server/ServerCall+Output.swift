// The server's half of a call: messages and the status on their way to the connection.

import MoonraftBase
import MoonraftText
import NIOCore

extension ServerCall {
    /// Completes a unary call with its one message and status OK.
    package func respond(_ message: UnsafeRawBufferPointer) {
        guard canRespond(message.count) else { return }
        output.append(message: message)
        finishResponse()
    }

    /// Completes a unary call with its one message and status OK. A large array is not copied.
    ///
    /// - Parameter hadCapacity: the call had capacity when the response was begun, so it is not dropped now.
    package func respond(_ message: [UInt8], hadCapacity: Bool = false) {
        guard hadCapacity ? canSend(message.count) : canRespond(message.count) else { return }
        output.append(message: message)
        finishResponse()
    }

    /// Completes a unary call with status OK and one message, made of private bytes and a shared block.
    package func respond(head: UnsafeRawBufferPointer, shared: [UInt8]) {
        guard canRespond(head.count + shared.count) else { return }
        output.append(head: head, shared: shared)
        finishResponse()
    }

    /// Queues one message of a stream.
    package func send(_ message: UnsafeRawBufferPointer) {
        guard canSend(message.count) else { return }
        output.append(message: message)
        sent()
    }

    /// Queues one message of a stream. A large array is not copied.
    package func send(_ message: [UInt8]) {
        guard canSend(message.count) else { return }
        output.append(message: message)
        sent()
    }

    /// Queues one message of a stream. The private bytes are copied. The shared block is retained until it enters the
    /// connection's output.
    package func send(head: UnsafeRawBufferPointer, shared: [UInt8]) {
        guard canSend(head.count + shared.count) else { return }
        output.append(head: head, shared: shared)
        sent()
    }

    /// Ends the call. Queued messages go out first. Without any, the response is trailers-only. Trailer names must be
    /// lower case.
    package func finish(_ status: RPCStatus, trailers: [(String, String)] = []) {
        loop.assertOwner()
        guard isOpen else { return }
        if partialResponse != nil { return abandonResponse(status) }
        self.status = status
        if !trailers.isEmpty { self.trailers.append(contentsOf: trailers) }
        noteDuration(status.code)
        endsAt.store(0, ordering: .relaxed)
        perform(state.finish(hasMessage: false))
        dropInput()
    }

    /// Ends the stream at once without a status, and drops the queue.
    package func reset(_ code: HTTP2ErrorCode = .cancel) {
        loop.assertOwner()
        guard connection != nil || transport != nil else { return }
        if status == .ok { status = RPCStatus(.cancelled, "stream reset by the server") }
        if isOpen { noteDuration(status.code) }
        endsAt.store(0, ordering: .relaxed)
        state.reset()
        dropInput()
        dropOutput()
        if let connection { connection.submit(.reset(code), self) } else { markForGateway() }
    }

    /// Ends a stream that its client does not read. etcd's Go client resumes its watches after this code, but not after CANCEL.
    func resetUnread() {
        status = RPCStatus(.unavailable, "response not read")
        reset(.internalError)
    }

    /// Adds trailing metadata to the response, whatever its status will be. Names must be lower case.
    package func addTrailers(_ more: [(String, String)]) {
        loop.assertOwner()
        guard isOpen else { return }
        // Clients reject headers with line breaks, and a call that has succeeded must not fail.
        trailers += more.map { ($0, String(decoding: Percent.encode($1), as: UTF8.self)) }
    }

    /// Discards the trailing metadata that has been added so far.
    package func dropTrailers() { if !trailers.isEmpty { trailers = [] } }

    func canSend(_ size: Int) -> Bool {
        loop.assertOwner()
        guard isOpen, entry != nil else { return false }
        if output.count == 0 { progressAt = loop.now }
        loop.statistics.messagesSent[method.rawValue] &+= 1
        loop.statistics.messageBytesOut &+= UInt64(size)
        unchargedBytes += size
        if unchargedBytes >= Self.maxUnchargedBytes { charge(Load()) }
        return true
    }

    private func canRespond(_ size: Int) -> Bool {
        guard canSend(size) else { return false }
        if size < Self.smallResponseBytes { return true }
        // Building a large response took time, which belongs to the duration of the call.
        if size >= 256 << 10 { loop.now = .now() }
        if !state.phase.hasResponse, mustDropResponse(bytes: size) {
            finish(.responseDropped)
            return false
        }
        return true
    }

    private func finishResponse() {
        noteDuration(.ok)
        let action = state.finish(hasMessage: true)
        dropInput()
        chargeOutput()
        perform(action)
    }

    func sent() {
        chargeOutput()
        let action = state.send(isFull: isOutputFull)
        // Under load, most messages follow others that the connection already knows about.
        if action != .nothing || transport != nil { perform(action) }
    }

    private func perform(_ action: CallState.SendAction) {
        guard let connection else { return markForGateway() }
        switch action {
        case .nothing: break
        case .submitHeaders: connection.submit(.head, self)
        case .submitTrailersOnly:
            loop.disarm(self)
            connection.submit(.trailersOnly(httpStatus: 200), self)
        case .resume: connection.wake(self)
        }
    }

    func dropOutput() {
        if output.count > 0 { output.removeAll() }
        partialResponse = nil
        chargeOutput()
    }
}

extension RPCStatus {
    package static let deadlineExceeded = RPCStatus(.deadlineExceeded, "context deadline exceeded")
    // The error messages of grpc-go's stream.go.
    static let tooManyRequestMessages = RPCStatus(
        .internal,
        "cardinality violation: received multiple request messages for non-client-streaming RPC")
    static let noRequestMessage = RPCStatus(
        .internal,
        "cardinality violation: received no request message from non-client-streaming RPC")
}

// A plain HTTP request takes the same path as a streaming call, but its bytes have no gRPC framing.

extension ServerCall {
    func beginPage(_ page: some CallHandler & PageStream) {
        self.page = page
        handler = page
        state.begin(isUnary: false)
    }

    /// Whether the client must send the rest of its request soon.
    var awaitsRequest: Bool { state.phase.awaitsRequest || (page != nil && !state.phase.requestHasEnded) }

    /// Takes a part of the body.
    func receivePage(_ chunk: UnsafeRawBufferPointer, _ connection: ServerConnection) {
        if !memory.hasBody, memoryWaiter == nil { connection.consume(chunk.count, self) }
        guard isOpen else { return }
        if input.bytes.count + chunk.count > loop.configuration.maxHTTPBodyBytes {
            page?.rejectBody()
        } else if !reserve(chunk.count) {
            finish(.unauthenticatedLimit)
        } else {
            append(chunk)
            reserveBodyIfNeeded()
        }
    }

    /// The whole request has arrived.
    func endPage() {
        let body = input.bytes
        dropInput()
        stopWaitingForBody()
        guard case .halfClose = state.endRequest(hasRest: false), let page else { return }
        var headers: [(name: String, value: String)] = metadata.strings.map {
            ($0.name == ":authority" ? "host" : $0.name, $0.value)
        }
        if let type = page.contentType { headers.append(("content-type", type)) }
        page.respond(body: body, headers: headers)
    }

    /// Queues a part of the response's body. Without bytes, only its head is sent.
    func sendPage(_ bytes: ByteBuffer) {
        guard isOpen else { return }
        // The response may be a stream without an end. Like a gRPC stream, it must not count towards back-pressure.
        memory.set(.bodies, to: 0)
        if input.bytes.isEmpty {
            memory.add(memory.held.calls, as: .subscriptions)
            memory.set(.calls, to: 0)
        }
        if output.count == 0 { progressAt = loop.now }
        bytes.withUnsafeReadableBytes { output.append(plain: $0) }
        sent()
    }
}

// A response message that is produced while the client reads it.

extension ServerCall {
    /// Begins a message. Pass its bytes to ``send(part:)`` while the call ``isWritable``, and send nothing else in between.
    ///
    /// - Parameters:
    ///   - length: the size of the whole message in bytes.
    ///   - heldBytes: memory that the handler needs until the last part.
    package func beginResponse(length: Int, holding heldBytes: Int) {
        guard canSend(length) else { return }
        partialResponse = PartialResponse(missingBytes: length, heldBytes: heldBytes)
        if transport == nil { output.beginMessage(length: length) }
        sent()
    }

    /// Queues the next bytes of the message without copying them. A part ends between two fields, or after the length of one.
    package func send(part: [UInt8]) {
        guard isOpen, let missing = partialResponse?.missingBytes, !part.isEmpty else { return }
        guard part.count <= missing else { return finish(.wrongLength) }
        if output.count == 0 { progressAt = loop.now }
        if isGatewayCall { output.beginMessage(length: part.count, flag: part.count == missing ? .lastPart : .part) }
        output.append(part: part)
        partialResponse?.missingBytes -= part.count
        if part.count == missing { partialResponse = nil }
        sent()
    }

    /// Ends a call inside its message. grpc-go would not get to a status there, but report "unexpected EOF". Clients
    /// report REFUSED_STREAM as UNAVAILABLE, after which they repeat a read.
    func abandonResponse(_ status: RPCStatus) {
        self.status = status.code == .ok ? .wrongLength : status
        reset(status.code == .deadlineExceeded ? .cancel : .refusedStream)
    }
}

extension RPCStatus {
    fileprivate static let wrongLength = RPCStatus(.internal, "grpc: the parts of a response differ from its length")
}

/// The stream of a plain HTTP request, as calls and connections see it.
protocol PageStream: AnyObject {
    var contentType: String? { get }
    /// Called when the request is complete.
    func respond(body: [UInt8], headers: [(name: String, value: String)])
    /// Called if the body is too long.
    func rejectBody()
    /// The status and headers of the response.
    func responseHead() -> HeaderList
}
