import MoonraftBase
import NIOCore

extension ServerCall: FlushedConnection {
    /// Begins a call that does not arrive as gRPC. Its response comes at the end of the loop's iteration at the earliest.
    ///
    /// - Parameters:
    ///   - metadata: names in lower case, and their values.
    ///   - peer: the client, with the part of its identity that is valid for this call.
    ///   - share: the share of the client's connection, to which the call is charged.
    package static func begin(
        _ method: MethodID, _ routes: RouteTable, on loop: ServerLoop, transport: any CallTransport,
        metadata: [(name: [UInt8], value: [UInt8])], timeout: TimeAmount?, peer: PeerAddress,
        share: ClientShare? = nil
    ) -> ServerCall? {
        guard let entry = routes.find(method) else { return nil }
        let call = ServerCall(loop: loop)
        call.gateway.transport = transport
        for field in metadata {
            field.name.withUnsafeBytes { name in
                field.value.withUnsafeBytes { call.metadata.append(name: name, value: $0) }
            }
        }
        call.formerPeer = peer
        call.gateway.share = share
        if let share { call.client = share.client }
        call.arrivedAt = loop.now
        call.memory.reset(to: share?.memory ?? MemoryAccount(loop, client: call.client))
        let error =
            share.map(call.join) == false ? .unauthenticatedLimit : call.chargeHead(isStream: entry.unary == nil)
        call.begin(entry, timeout: timeout, isGzip: false)
        if let error { call.finish(error) }
        return call
    }

    /// A call without a client, for a request that the server makes by itself. No metric counts it.
    package static func withoutClient(_ method: MethodID, on loop: ServerLoop) -> ServerCall {
        let call = ServerCall(loop: loop)
        call.method = method
        call.arrivedAt = loop.now
        return call
    }

    /// Takes the next message of the request.
    ///
    /// - Parameters:
    ///   - framed: the message with gRPC's prefix of five bytes, which this fills in.
    ///   - ends: whether it is the last one.
    package func receive(framed message: consuming [UInt8], ends: Bool) {
        let length = message.count - 5
        for place in 0..<4 { message[1 + place] = UInt8(truncatingIfNeeded: length >> (24 - 8 * place)) }
        message.withUnsafeBytes { _ = receive($0, ends: ends, nil) }
        if ends { endRequest() }
    }

    /// The client has sent its whole request.
    package func endGatewayRequest() { endRequest() }

    /// Whether the call did not arrive as gRPC.
    package var isGatewayCall: Bool { transport != nil }

    /// The client has disconnected.
    package func cancel() {
        guard transport != nil else { return }
        gateway.transport = nil
        closed()
    }

    /// The client has probably given up. Its write is not sent any more, but the call stays open for a response.
    package func abandonWrite() { endsAt.store(0, ordering: .relaxed) }

    /// The server drains.
    package func drain() { if isOpen { handler?.draining(self) } }

    package func transportIsWritable() { markForGateway() }

    /// Passes the output to the transport at the end of the loop's iteration. So a handler may still use its call after it
    /// has responded, and related responses are written together.
    func markForGateway() {
        guard transport != nil, !gateway.isMarked else { return }
        gateway.isMarked = true
        loop.markDirty(self)
    }

    func flushMarked() {
        gateway.isMarked = false
        sendToGateway()
    }

    /// - Parameter hasTurn: whether the scheduler has chosen this call. It then passes on at least one message.
    private func sendToGateway(hasTurn: Bool = false) {
        var hasTurn = hasTurn
        while output.count > 0, let transport, transport.isWritable {
            // A transport may take long to convert a message.
            guard exchange(&hasTurn, with: false) || loop.scheduler.mayRun else { return scheduleOutput() }
            var chunk = loop.takeScratch(ByteBufferAllocator())
            output.drain(5, into: &chunk)
            let flag = chunk.getInteger(at: chunk.readerIndex, as: UInt8.self).flatMap(OutputQueue.Flag.init)
            let length = chunk.getInteger(at: chunk.readerIndex + 1, as: UInt32.self) ?? 0
            chunk.clear()
            output.drain(Int(length), into: &chunk)
            chargeOutput()
            progressAt = loop.now
            let notifiesHandler = state.sent(isLow: output.count < loop.configuration.writeBufferLowWaterBytes)
            chunk.withUnsafeReadableBytes {
                flag == .message ? transport.send($0) : transport.send(part: $0, isLast: flag == .lastPart)
            }
            loop.returnScratch(chunk)
            if notifiesHandler, isOpen { handler?.writable(self) }
        }
        guard output.count == 0, let transport else { return }
        if case .sendTrailers = state.drained() {} else if !state.phase.hasEnded { return }
        let status = self.status
        let trailers = status.trailers + self.trailers
        closed()
        transport.finish(status, trailers: trailers)
    }

    private func scheduleOutput() {
        if gateway.isOutputScheduled { return }
        gateway.isOutputScheduled = true
        loop.scheduler.add(to: flow) { [self] in
            gateway.isOutputScheduled = false
            sendToGateway(hasTurn: true)
        }
    }
}

/// Adapts a call to a client that does not use gRPC, such as one that sends JSON over HTTP/1.1.
///
/// It passes the request messages to the call, and receives the response messages. Everything else is as for other
/// calls: routes, deadlines, limits, metrics. Only the call's loop uses it.
package protocol CallTransport: AnyObject {
    /// Whether the client accepts more data. After returning false, call `ServerCall.transportIsWritable` when it does
    /// again.
    var isWritable: Bool { get }
    /// Sends one response message. The bytes are valid only until the method returns.
    func send(_ message: UnsafeRawBufferPointer)
    /// Sends the next bytes of a response message (`ServerCall.send(part:)`).
    func send(part: UnsafeRawBufferPointer, isLast: Bool)
    /// Called once after all messages, when the call has ended. Not called if this transport cancelled the call.
    func finish(_ status: RPCStatus, trailers: [(String, String)])
}

extension CallTransport {
    /// Only ranges, transactions and watches respond in parts.
    package func send(part: UnsafeRawBufferPointer, isLast: Bool) { preconditionFailure("\(self) takes no parts") }
}

/// What a call has in place of a connection and a stream if it did not arrive as gRPC.
struct GatewayState {
    /// Nil for a gRPC call, and once the call has closed.
    var transport: (any CallTransport)?
    /// The share of the client's connection.
    var share: ClientShare?
    /// Whether the loop will pass the output on at the end of its iteration, and whether a task of the scheduler will.
    var isMarked = false
    var isOutputScheduled = false
}
