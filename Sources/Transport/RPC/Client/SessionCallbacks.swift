import CMoonraftNGHTTP2

/// The C callbacks and the options of a client's nghttp2 session.
final class SessionCallbacks {
    let callbacks: OpaquePointer
    let options: OpaquePointer

    init() {
        var callbacks: OpaquePointer?
        var options: OpaquePointer?
        nghttp2_session_callbacks_new(&callbacks)
        nghttp2_option_new(&options)
        guard let callbacks, let options else {
            preconditionFailure("no memory for HTTP/2 callbacks")
        }
        self.callbacks = callbacks
        self.options = options
        // Windows open when messages are taken, not when bytes arrive.
        nghttp2_option_set_no_auto_window_update(options, 1)
        nghttp2_option_set_no_closed_streams(options, 1)
    }

    deinit {
        nghttp2_session_callbacks_del(callbacks)
        nghttp2_option_del(options)
    }
}

/// The header that every variant of nghttp2's frame union begins with.
@inline(__always)
func frameHeader(_ frame: UnsafePointer<nghttp2_frame>) -> nghttp2_frame_hd {
    UnsafeRawPointer(frame).assumingMemoryBound(to: nghttp2_frame_hd.self).pointee
}
