import CNGHTTP2
import Text

// Requests of calls to their connection, and requests of nghttp2 for the data of a call.

extension ServerConnection {
    var isOverBuffered: Bool {
        bufferedBytes > loop.configuration.maxBufferedBytesPerConnection
            || (loop.bufferedBytes > loop.configuration.maxBufferedBytesPerLoop
                && bufferedBytes > loop.configuration.writeBufferHighWaterBytes)
    }

    /// Large replies are begun until half of the limit on unread bytes is used. The other half is for replies that have
    /// already been begun.
    var hasRoom: Bool {
        let limits = loop.configuration
        return bufferedBytes <= limits.maxBufferedBytesPerConnection / 2
            && (loop.bufferedBytes <= limits.maxBufferedBytesPerLoop / 2
                || bufferedBytes <= limits.writeBufferHighWaterBytes)
    }

    func waitForRoom(_ body: @escaping () -> Void) {
        waitingForRoom.append(body)
        // Calls that have ended stay in the queue until there is room. A peer can only fill it by cancelling many calls
        // without reading.
        if waitingForRoom.count > Self.maxWaitingForRoom {
            violate(.init(code: .enhanceYourCalm, text: "too_many_unread_calls"))
            wantFlush()
        }
    }

    func tellOfRoom() {
        while !waitingForRoom.isEmpty, hasRoom { waitingForRoom.removeFirst()() }
    }

    /// Submits the response headers. Messages follow from the call's queue.
    func submitHead(_ call: ServerCall) {
        guard let session else { return }
        if call.output.count > 16 << 10 {
            // Without the incremental flag a long response would hold back every later one.
            var priority = nghttp2_extpri(urgency: 3, inc: 1)
            nghttp2_session_change_extpri_stream_priority(session, call.streamID, &priority, 1)
        }
        var provider = nghttp2_data_provider()
        provider.source.ptr = Unmanaged.passUnretained(call).toOpaque()
        provider.read_callback = { _, _, _, length, flags, source, user in
            guard let flags, let source, let user, let pointer = source.pointee.ptr else {
                return Int(NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue)
            }
            return Unmanaged<ServerConnection>.fromOpaque(user)._withUnsafeGuaranteedRef { owner in
                Unmanaged<ServerCall>.fromOpaque(pointer)._withUnsafeGuaranteedRef {
                    owner.provide($0, length, flags)
                }
            }
        }
        let result =
            call.page.map { $0.submit(session, call.streamID, &provider) }
            ?? nghttp2_submit_response(session, call.streamID, HeaderList.okHead, 2, &provider)
        if result != 0 { submitReset(call, .internalError) }
        wantFlush()
    }

    /// There is something to send again: a message or the status.
    func resume(_ call: ServerCall) {
        guard let session else { return }
        nghttp2_session_resume_data(session, call.streamID)
        wantFlush()
    }

    func submitReset(_ call: ServerCall, _ code: HTTP2ErrorCode) {
        guard let session else { return }
        nghttp2_submit_rst_stream(
            session, UInt8(NGHTTP2_FLAG_NONE.rawValue), call.streamID, code.rawValue)
        wantFlush()
    }

    /// Answers with one header block that ends the stream.
    func submitTrailersOnly(_ call: ServerCall, httpStatus: Int = 200) {
        guard let session else { return }
        if let page = call.page {
            _ = page.submit(session, call.streamID, nil)
            return wantFlush()
        }
        var list = HeaderList()
        list.add(":status", String(httpStatus))
        list.add("content-type", "application/grpc")
        list.add(status: call.status, call.trailers)
        list.withFields { fields, count in
            _ = nghttp2_submit_response(session, call.streamID, fields, count, nil)
        }
        wantFlush()
    }

    func consumeStream(_ stream: Int32, _ length: Int) {
        guard let session else { return }
        nghttp2_session_consume_stream(session, stream, length)
        wantFlush()
    }

    /// Tells nghttp2 how much the call can send in the next DATA frame.
    private func provide(
        _ call: ServerCall, _ length: Int, _ flags: UnsafeMutablePointer<UInt32>
    ) -> Int {
        let available = call.output.count
        if available > 0 { flags.pointee |= NGHTTP2_DATA_FLAG_NO_COPY.rawValue }
        if available > length { return length }
        switch call.state.takeRest(isEmpty: available == 0) {
        case .sendData: break
        case .sendTrailers where call.page != nil: flags.pointee |= NGHTTP2_DATA_FLAG_EOF.rawValue
        case .sendTrailers:
            flags.pointee |= NGHTTP2_DATA_FLAG_EOF.rawValue | NGHTTP2_DATA_FLAG_NO_END_STREAM.rawValue
            submitTrailers(call)
        case .wait: return Int(NGHTTP2_ERR_DEFERRED.rawValue)
        }
        return available
    }

    private func submitTrailers(_ call: ServerCall) {
        guard let session else { return }
        if call.status.code == .ok, call.trailers.isEmpty, call.status.message.isEmpty {
            nghttp2_submit_trailer(session, call.streamID, HeaderList.okTrailer, 1)
        } else {
            var list = HeaderList()
            list.add(status: call.status, call.trailers)
            list.withFields { fields, count in
                _ = nghttp2_submit_trailer(session, call.streamID, fields, count)
            }
        }
    }
}

extension HeaderList {
    /// Adds `grpc-status`, `grpc-message` unless it is empty, and the call's own trailers.
    mutating func add(status: RPCStatus, _ trailers: [(String, String)]) {
        add("grpc-status", String(status.code.rawValue))
        if !status.message.isEmpty {
            add("grpc-message", Percent.encode(status.message))
        }
        for (name, value) in trailers {
            if name.hasSuffix("-bin") {
                add(name, Base64.encode(Array(value.utf8), isPadded: false))
            } else {
                add(name, value)
            }
        }
    }
}
