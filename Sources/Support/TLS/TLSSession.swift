import CMoonraftTLS
import MoonraftBase
import NIOCore

/// One TLS connection without its socket.
///
/// Unchecked: one thread at a time is the owner: the connection's event loop, or a handshake thread to which the loop has handed it.
///
final class TLSSession: @unchecked Sendable {
    private let owner = ThreadOwner()
    enum Status {
        case wantsInput
        case done
        /// The peer has ended the connection cleanly.
        case ended
        case failed
    }

    private let handle: OpaquePointer

    /// - Parameter host: the name or address of the server, for a client that checks it.
    init?(_ context: TLSContext, host: String? = nil) {
        let made = host.map { ctls_session_create(context.handle, $0) } ?? ctls_session_create(context.handle, nil)
        guard let made else { return nil }
        handle = made
    }

    deinit { ctls_session_free(handle) }

    // MARK: Handshake

    /// Continues the handshake. Later bytes stay in `input`.
    func handshake(_ input: inout ByteBuffer) -> Status {
        owner.assertCurrent()
        defer { owner.release() }
        let (status, unread) = input.withUnsafeReadableBytes { bytes in
            ctls_set_input(handle, bytes.baseAddress, bytes.count)
            defer { ctls_set_input(handle, nil, 0) }
            let status = ctls_handshake(handle)
            return (status, ctls_unread_input(handle))
        }
        input.moveReaderIndex(to: input.writerIndex - unread)
        return Self.status(status)
    }

    private static func status(_ status: ctls_status) -> Status {
        switch status {
        case CTLS_WANTS_INPUT: .wantsInput
        case CTLS_DONE: .done
        case CTLS_ENDED: .ended
        default: .failed
        }
    }

    // MARK: Data

    /// Decrypts all of `input` and appends the result to `output`. An incomplete record waits in the session.
    func decrypt(_ input: ByteBuffer, into output: inout ByteBuffer) -> Status {
        owner.assertCurrent()
        defer { owner.release() }
        return input.withUnsafeReadableBytes { bytes in
            ctls_set_input(handle, bytes.baseAddress, bytes.count)
            defer { ctls_set_input(handle, nil, 0) }
            var status = CTLS_WANTS_ROOM
            while status == CTLS_WANTS_ROOM {
                output.writeWithUnsafeMutableBytes(minimumWritableBytes: max(1024, bytes.count)) { room in
                    var count = 0
                    guard let base = room.baseAddress else { return 0 }
                    status = ctls_decrypt(handle, base, room.count, &count)
                    return count
                }
            }
            return Self.status(status)
        }
    }

    /// Encrypts all of `input` in as few records as possible and appends them to `output`. Returns false on failure.
    func encrypt(_ input: ByteBuffer, into output: inout ByteBuffer) -> Bool {
        owner.assertCurrent()
        defer { owner.release() }
        return input.withUnsafeReadableBytes { bytes in
            guard let start = bytes.baseAddress, bytes.count > 0 else { return true }
            var isGood = false
            output.writeWithUnsafeMutableBytes(minimumWritableBytes: ctls_encrypted_size(bytes.count)) { room in
                guard let base = room.baseAddress else { return 0 }
                var count = 0
                isGood = ctls_encrypt(handle, start, bytes.count, base, room.count, &count) == 0
                return count
            }
            return isGood
        }
    }

    /// Creates the close_notify alert, for ``takeOutput()``.
    func close() { ctls_close(handle) }

    /// The session's own output: handshake messages, alerts, tickets.
    func takeOutput() -> ByteBuffer? {
        owner.assertCurrent()
        defer { owner.release() }
        let bytes = ctls_output(handle)
        guard bytes.count > 0 else { return nil }
        defer { ctls_clear_output(handle) }
        return ByteBuffer(bytes: UnsafeRawBufferPointer(start: bytes.start, count: bytes.count))
    }

    // MARK: Session properties

    var failure: String { String(cString: ctls_session_failure(handle)) }
    var rejectedCertificate: Bool { ctls_session_rejected_certificate(handle) != 0 }

    /// Whether the peer also passes the checks of a newer context. If not, ``failure`` says why.
    func isTrusted(by context: TLSContext) -> Bool {
        owner.assertCurrent()
        defer { owner.release() }
        return ctls_session_is_trusted(handle, context.handle) != 0
    }

    var peer: TLSPeer {
        TLSPeer(
            commonName: ctls_peer_name(handle).exactText, protocolName: ctls_protocol(handle).exactText,
            version: String(cString: ctls_version_name(handle)), cipher: String(cString: ctls_session_cipher(handle)),
            isResumed: ctls_is_resumed(handle) != 0, spiffeID: spiffeID)
    }

    private var spiffeID: TLSPeer.SPIFFEID? {
        withUnsafeTemporaryAllocation(of: CChar.self, capacity: TLSPeer.SPIFFEID.maxBytes + 1) { buffer in
            var expires = 0.0
            guard let start = buffer.baseAddress, ctls_peer_uri(handle, start, buffer.count, &expires) != 0,
                let uri = String(validatingCString: start), uri.hasPrefix("spiffe://")
            else { return nil }
            return TLSPeer.SPIFFEID(uri: uri, expires: expires)
        }
    }

    var certificate: TLSPeerCertificate { TLSPeerCertificate(handle: handle) }
}

/// What is known about the other side after the handshake.
package struct TLSPeer: Sendable, Equatable {
    package struct SPIFFEID: Sendable, Equatable {
        static let maxBytes = 2048

        package let uri: String
        /// The end of the certificate, in seconds since 1970.
        package let expires: Double
    }

    /// The common name of its verified certificate; nil if none was requested or the certificate has none.
    package let commonName: String?
    /// The protocol that ALPN negotiated.
    package let protocolName: String?
    package let version: String
    package let cipher: String
    package let isResumed: Bool
    /// Set if it is the only URI of a verified certificate.
    package let spiffeID: SPIFFEID?
}

/// The verified certificate of a peer, for further checks on the handshake thread.
package struct TLSPeerCertificate: ~Copyable {
    fileprivate let handle: OpaquePointer

    /// Whether it names any host or address.
    package var hasHosts: Bool { ctls_peer_has_hosts(handle) != 0 }

    /// Its first DNS names, except wildcards.
    package func hostNames(limit: Int) -> [String] {
        (0..<Int32(limit)).compactMap { index in
            withUnsafeTemporaryAllocation(of: CChar.self, capacity: 256) { buffer in
                guard let name = buffer.baseAddress, ctls_peer_host_name(handle, index, name, buffer.count) != 0 else {
                    return nil
                }
                return String(cString: name)
            }
        }
    }

    package func isValid(for host: String) -> Bool { ctls_peer_is_valid_for(handle, host) != 0 }
}
