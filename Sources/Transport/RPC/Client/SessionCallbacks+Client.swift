import CMoonraftNGHTTP2

extension SessionCallbacks {
    /// The callbacks of a client session. Each callback finds its connection through the user pointer of the session.
    static func client() -> SessionCallbacks {
        let shared = SessionCallbacks()
        let callbacks = shared.callbacks
        nghttp2_session_callbacks_set_on_header_callback2(callbacks) {
            _, frame, name, value, _, user in
            guard let frame, let name, let value, let user else { return 0 }
            withClient(user) {
                $0.onHeader(frameHeader(frame).stream_id, rcbufBytes(name), rcbufBytes(value))
            }
            return 0
        }
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) {
            _, _, stream, data, length, user in
            guard let data, let user else { return 0 }
            withClient(user) { $0.onData(stream, UnsafeRawBufferPointer(start: data, count: length)) }
            return 0
        }
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { _, frame, user in
            guard let frame, let user else { return 0 }
            if UInt32(frameHeader(frame).type) == NGHTTP2_GOAWAY.rawValue {
                withClient(user) { $0.onGoAway() }
            }
            return 0
        }
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { _, stream, code, user in
            guard let user else { return 0 }
            withClient(user) { $0.onStreamClosed(stream, code) }
            return 0
        }
        nghttp2_session_callbacks_set_send_data_callback(callbacks) {
            _, _, head, length, source, user in
            guard let head, let user, let pointer = source?.pointee.ptr else {
                return NGHTTP2_ERR_CALLBACK_FAILURE.rawValue
            }
            return Unmanaged<ClientConnection>.fromOpaque(user)._withUnsafeGuaranteedRef { owner in
                Unmanaged<ClientCall>.fromOpaque(pointer)._withUnsafeGuaranteedRef {
                    owner.onSendData($0, head, length)
                }
            }
        }
        return shared
    }
}

private func withClient(_ user: UnsafeMutableRawPointer, _ body: (ClientConnection) -> Void) {
    Unmanaged<ClientConnection>.fromOpaque(user)._withUnsafeGuaranteedRef(body)
}
