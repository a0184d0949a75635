import CNGHTTP2
import NIOCore

// The callbacks of nghttp2 for frames, headers, data and closed streams. A callback that does not return 0 stops the
// session.

extension ServerConnection {
    @inline(__always)
    func call(_ stream: Int32) -> ServerCall? {
        if stream == currentStream { return currentCall }
        guard let session, let user = nghttp2_session_get_stream_user_data(session, stream) else {
            return nil
        }
        let call = Unmanaged<ServerCall>.fromOpaque(user).takeUnretainedValue()
        currentCall = call
        currentStream = stream
        return call
    }

    func onBeginFrame(_ header: nghttp2_frame_hd) -> Int32 {
        let isReset = UInt32(header.type) == NGHTTP2_RST_STREAM.rawValue
        return verdict(
            peerGuard.begins(
                header, cancelling: isReset ? standing(call(header.stream_id)) : .untouched, now: loop.now))
    }

    private func standing(_ call: ServerCall?) -> ConnectionGuard.CancelledCall {
        guard let call else { return .ended }
        let wasServed = call.state.phase.hasSent || call.arrivedAt + loop.configuration.earlyCancelTime <= loop.now
        return wasServed ? .served : .untouched
    }

    func onBeginHeaders(_ frame: UnsafePointer<nghttp2_frame>) -> Int32 {
        let header = frameHeader(frame)
        openHeaders = (header.stream_id, loop.now)
        headStream = 0
        guard frame.pointee.headers.cat == NGHTTP2_HCAT_REQUEST, let session else { return 0 }
        let call = shared.calls.take() ?? ServerCall(loop: loop)
        call.connection = self
        call.streamID = header.stream_id
        call.arrivedAt = loop.now
        let owned = Unmanaged.passRetained(call)
        let result = nghttp2_session_set_stream_user_data(
            session, header.stream_id, owned.toOpaque())
        guard result == 0 else {
            call.connection = nil
            owned.release()
            return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue
        }
        call.previousCall = nil
        call.nextCall = firstCall
        firstCall?.previousCall = call
        firstCall = call
        openStreams += 1
        loop.statistics.streamsOpen += 1
        currentCall = call
        currentStream = header.stream_id
        head = RequestHead()
        headStream = header.stream_id
        headRoute = nil
        pagePath = nil
        return 0
    }

    @inline(__always)
    func onHeader(_ stream: Int32, _ name: OpaquePointer, _ value: OpaquePointer) -> Int32 {
        guard stream == headStream else { return 0 }
        let (nameBytes, valueBytes) = (rcbufBytes(name), rcbufBytes(value))
        head.count(nameBytes, valueBytes)
        let limit = loop.configuration.maxHeaderListBytes
        if head.listBytes > limit {
            if head.listBytes > limit * 2 {
                return verdict(.init(code: .enhanceYourCalm, text: "header list too large"))
            }
            return 0
        }
        switch head.read(nameBytes, valueBytes) {
        case .done: break
        case .metadata: call(stream)?.metadata.append(name: name, value: value)
        case .path:
            headRoute = shared.routes.find(valueBytes)
            if headRoute == nil {
                head.unknownPath = shared.routes.unknownPathStatus(valueBytes)
                if pages != nil { pagePath = String(decoding: valueBytes, as: UTF8.self) }
            }
        }
        return 0
    }

    func onFrameReceived(_ frame: UnsafePointer<nghttp2_frame>) -> Int32 {
        let header = frameHeader(frame)
        switch UInt32(header.type) {
        case NGHTTP2_HEADERS.rawValue:
            openHeaders = nil
            guard let call = call(header.stream_id) else { return 0 }
            let ends = header.flags & UInt8(NGHTTP2_FLAG_END_STREAM.rawValue) != 0
            if call.state.phase.isHead { requestHeadComplete(call) }
            if ends { call.endRequest() }
        case NGHTTP2_DATA.rawValue:
            if header.flags & UInt8(NGHTTP2_FLAG_END_STREAM.rawValue) != 0 {
                call(header.stream_id)?.endRequest()
            }
        case NGHTTP2_PING.rawValue:
            return receivedPing(frame, isAnswer: header.flags & UInt8(NGHTTP2_FLAG_ACK.rawValue) != 0)
        case NGHTTP2_SETTINGS.rawValue:
            sawSettings = true
        default:
            break
        }
        return 0
    }

    private func requestHeadComplete(_ call: ServerCall) {
        if head.isMalformed {
            call.state.refuse()
            return submitReset(call, .protocolError)
        }
        var refusal = head.refusal(isRouted: headRoute != nil)
        if head.listBytes > loop.configuration.maxHeaderListBytes {
            refusal = .init(
                httpStatus: 200,
                status: RPCStatus(.resourceExhausted, "grpc: request header list too large"))
            if let violation = peerGuard.provoked("header list too large", now: loop.now) {
                violate(violation)
            }
        }
        if let pages, let pagePath, head.isPage, head.listBytes <= loop.configuration.maxHeaderListBytes {
            return call.beginPage(HTTP2Page(call, head, path: pagePath, pages))
        }
        if let refusal {
            if refusal.status.code == .unimplemented { loop.statistics.unknownMethods &+= 1 }
            call.status = refusal.status
            call.state.refuse()
            submitTrailersOnly(call, httpStatus: refusal.httpStatus)
            return
        }
        if let headRoute {
            call.begin(headRoute, timeoutNanoseconds: head.timeoutNanoseconds, isGzip: head.isGzip)
        }
    }

    private func receivedPing(_ frame: UnsafePointer<nghttp2_frame>, isAnswer: Bool) -> Int32 {
        if isAnswer {
            pingSentAt = nil
            if case .drainAnnounced = phase {
                let data = frame.pointee.ping.opaque_data
                let isDrainPing = withUnsafeBytes(of: data) { $0.elementsEqual(Self.drainPing) }
                if isDrainPing { finishDrainAnnouncement() }
            }
            return 0
        }
        return verdict(peerGuard.pinged(openStreams: openStreams, now: loop.now))
    }

    func onData(_ stream: Int32, _ bytes: UnsafeRawBufferPointer, ends: Bool) -> Int32 {
        guard let session else { return 0 }
        nghttp2_session_consume_connection(session, bytes.count)
        guard let call = call(stream) else { return 0 }
        if call.page != nil {
            call.receivePage(bytes, self)
        } else if call.receive(bytes, ends: ends, self) {
            peerGuard.messageCompleted()
        }
        // A compressed message can break a limit. The rest of this read is then ignored.
        return violation == nil ? 0 : NGHTTP2_ERR_CALLBACK_FAILURE.rawValue
    }

    /// A call has decompressed a message.
    func inflated(_ count: Int, from received: Int) {
        if let violation = peerGuard.inflated(count, from: received, now: loop.now) { violate(violation) }
    }

    func onStreamClosed(_ stream: Int32) -> Int32 {
        if openHeaders?.stream == stream { openHeaders = nil }
        guard let session, let user = nghttp2_session_get_stream_user_data(session, stream) else {
            return 0
        }
        nghttp2_session_set_stream_user_data(session, stream, nil)
        release(user)
        return 0
    }

    /// Ends a call whose stream is gone, and releases the reference that the stream owned. It takes the bare pointer,
    /// because another reference would prevent the reuse of the call.
    func release(_ user: UnsafeMutableRawPointer) {
        Unmanaged<ServerCall>.fromOpaque(user)._withUnsafeGuaranteedRef { detach($0) }
        shared.calls.giveBack(Unmanaged<ServerCall>.fromOpaque(user))
    }

    private func detach(_ call: ServerCall) {
        currentCall = nil
        currentStream = 0
        if let previous = call.previousCall {
            previous.nextCall = call.nextCall
        } else {
            firstCall = call.nextCall
        }
        call.nextCall?.previousCall = call.previousCall
        call.nextCall = nil
        call.previousCall = nil
        openStreams -= 1
        loop.statistics.streamsOpen -= 1
        if openStreams == 0 { idleSince = loop.now }
        call.closed()
    }

    func onFrameSent(_ frame: UnsafePointer<nghttp2_frame>) -> Int32 {
        let header = frameHeader(frame)
        switch UInt32(header.type) {
        case NGHTTP2_DATA.rawValue, NGHTTP2_HEADERS.rawValue:
            peerGuard.sentHeadersOrData()
            if header.flags & UInt8(NGHTTP2_FLAG_END_STREAM.rawValue) != 0 {
                answerSent(header.stream_id)
            }
        case NGHTTP2_RST_STREAM.rawValue:
            let code = frame.pointee.rst_stream.error_code
            if code != HTTP2ErrorCode.noError.rawValue, code != HTTP2ErrorCode.cancel.rawValue {
                return verdict(peerGuard.provoked("too_many_stream_errors", now: loop.now))
            }
        default:
            break
        }
        return 0
    }

    /// After a complete answer the peer need not send the rest of its request. As in grpc-go, a reset with NO_ERROR
    /// tells it so. The reset must not be submitted before the answer has been sent, because nghttp2 would drop the
    /// answer.
    private func answerSent(_ stream: Int32) {
        guard let call = call(stream), !call.state.phase.requestHasEnded, let session else { return }
        peerGuard.endedEarly()
        nghttp2_submit_rst_stream(
            session, UInt8(NGHTTP2_FLAG_NONE.rawValue), stream, HTTP2ErrorCode.noError.rawValue)
    }
}
