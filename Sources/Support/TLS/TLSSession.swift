import CMoonraftTLS
import Glibc
import MoonraftBase
import NIOCore
import NIOPosix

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

/// One step of a handshake, as a handshake thread computes it.
struct HandshakeStep: Sendable {
    let session: TLSSession?
    /// The bytes to send to the peer, even after a failure.
    let output: ByteBuffer?
    let outcome: Outcome

    enum Outcome: Sendable {
        case wantsInput
        /// With the first bytes after the handshake, still encrypted.
        case done(TLSPeer, rest: ByteBuffer)
        case rejected(TLSRejection)
    }

    /// - Parameter session: nil at the first step.
    init(_ transport: TLSTransport, _ session: TLSSession?, _ input: ByteBuffer) {
        guard let session = session ?? TLSSession(transport.context(), host: transport.host) else {
            self.session = nil
            output = nil
            outcome = .rejected(TLSRejection(.handshake, "no TLS session could be made"))
            return
        }
        var input = input
        self.session = session
        switch session.handshake(&input) {
        case .wantsInput: outcome = .wantsInput
        case .done:
            if let reason = transport.check?(session.certificate) {
                outcome = .rejected(TLSRejection(.certificate, reason))
            } else {
                outcome = .done(session.peer, rest: input)
            }
        case .ended, .failed:
            outcome = .rejected(session.rejection)
        }
        output = session.takeOutput()
    }
}

extension TLSSession {
    /// Why it failed.
    var rejection: TLSRejection { TLSRejection(rejectedCertificate ? .certificate : .handshake, failure) }
}

/// Memory that all connections of one event loop use in turn.
///
/// A buffer is passed to the next handler and also kept here. Usually no other reference remains when the next
/// connection needs it, so it is reused; otherwise `clear` allocates another one.
final class TLSBuffers {
    // Safe despite the attribute: each thread sees its own value.
    private nonisolated(unsafe) static let ofThread = ThreadSpecificVariable<TLSBuffers>()
    private static let keptBytes = 1 << 20

    private var plain = ByteBuffer()
    private var encrypted = ByteBuffer()

    static var current: TLSBuffers {
        if let found = ofThread.currentValue { return found }
        let made = TLSBuffers()
        ofThread.currentValue = made
        return made
    }

    /// Fills the buffer for decrypted bytes.
    func decrypted(_ capacity: Int, _ fill: (inout ByteBuffer) -> Void) -> ByteBuffer {
        Self.use(&plain, capacity, fill)
    }

    /// Fills the buffer for encrypted bytes.
    func encrypted(_ capacity: Int, _ fill: (inout ByteBuffer) -> Void) -> ByteBuffer {
        Self.use(&encrypted, capacity, fill)
    }

    private static func use(
        _ buffer: inout ByteBuffer, _ capacity: Int, _ fill: (inout ByteBuffer) -> Void
    ) -> ByteBuffer {
        buffer.clear(minimumCapacity: capacity)
        fill(&buffer)
        let filled = buffer
        if buffer.capacity > keptBytes { buffer = ByteBuffer() }
        return filled
    }
}

// Converts strings and bytes to and from C.

extension [UInt8] {
    func withBytes<Result>(_ body: (ctls_bytes) throws -> Result) rethrows -> Result {
        try withUnsafeBytes { try body(ctls_bytes(start: $0.baseAddress, count: $0.count)) }
    }
}

extension ctls_bytes {
    /// The text if the bytes are valid UTF-8.
    var exactText: String? {
        guard start != nil else { return nil }
        return String(validating: UnsafeRawBufferPointer(start: start, count: count), as: UTF8.self)
    }
}

extension String {
    init(nullTerminated text: [CChar]) {
        self.init(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}

/// Passes strings as an array of C strings, which end at a zero byte.
func withTexts<Result>(
    _ texts: [String], _ body: (UnsafeBufferPointer<UnsafePointer<CChar>?>) throws -> Result
) rethrows -> Result {
    let copies = texts.map { UnsafePointer<CChar>(strdup($0)) }
    defer { for copy in copies { free(UnsafeMutablePointer(mutating: copy)) } }
    return try copies.withUnsafeBufferPointer(body)
}
