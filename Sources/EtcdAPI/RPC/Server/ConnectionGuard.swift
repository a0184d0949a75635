import MoonraftBase
import NIOCore

/// Limits frames that cost the server time and the peer nothing: resets, pings, control frames, tiny frames, rejected
/// requests and frames on closed streams. It does no I/O: it throws a violation, and the connection closes itself.
struct ConnectionGuard {
    /// The state of a call when its peer cancelled it.
    enum CancelledCall {
        /// The server had already ended the call. The response and the cancellation crossed.
        case ended
        /// The peer had received a message, or had waited for one. Cancelling is then an ordinary end of a call:
        /// clients end many streams this way, and a slow server makes their deadlines pass.
        case served
        /// The peer gave the server no time to respond. The limit of concurrent streams does not count such calls, so
        /// their rate has a limit of its own.
        case untouched
    }

    private let tinyDataFrameBytes: Int
    private let streamWindowBytes: Int
    private let connectionWindowBytes: Int
    private let controlFrameCredit: Int
    private var pings: PingPolicy
    private var resets: RateBucket
    private var provokedResets: RateBucket
    private var control: RateBucket
    /// Bytes on closed streams that have not been charged yet. Negative while the peer may not know that the server has
    /// ended its stream.
    private var ignoredBytes = 0

    init(_ limits: RPCServerConfiguration, now: NIODeadline) {
        tinyDataFrameBytes = limits.tinyDataFrameBytes
        streamWindowBytes = limits.initialWindowBytes
        connectionWindowBytes = limits.connectionWindowBytes
        controlFrameCredit = limits.controlFrameCredit
        pings = PingPolicy(limits)
        let now = Instant(nanoseconds: now.uptimeNanoseconds)
        resets = RateBucket(
            burst: limits.maxResetBurst, perSecond: limits.resetsPerSecond, savedSeconds: limits.savedResetSeconds,
            now: now)
        provokedResets = RateBucket(
            burst: limits.maxProvokedResetBurst, perSecond: limits.provokedResetsPerSecond, now: now)
        control = RateBucket(
            burst: limits.maxControlFrameBurst, perSecond: limits.controlFramesPerSecond, now: now)
    }

    /// SETTINGS, PING, PRIORITY, WINDOW_UPDATE, GOAWAY, or a frame of an unknown type.
    mutating func controlFrame(now: NIODeadline) throws(Violation) {
        guard control.take(now: now) else {
            throw Violation(code: .enhanceYourCalm, message: "too_many_control_frames")
        }
    }

    /// A DATA frame that does not end its stream. `messageCompleted` refunds the token of a tiny frame.
    mutating func data(_ bytes: Int, now: NIODeadline) throws(Violation) {
        if bytes < tinyDataFrameBytes { try controlFrame(now: now) }
    }

    mutating func cancelled(_ call: CancelledCall, now: NIODeadline) throws(Violation) {
        switch call {
        case .ended: try controlFrame(now: now)
        case .served: break
        case .untouched:
            guard resets.take(now: now) else { throw Violation(code: .enhanceYourCalm, message: "too_many_resets") }
        }
    }

    /// A frame on a closed stream. Each KiB costs as much as a control frame.
    mutating func ignored(_ bytes: Int, now: NIODeadline) throws(Violation) {
        ignoredBytes += bytes
        while ignoredBytes > 1024 {
            ignoredBytes -= 1024
            try controlFrame(now: now)
        }
    }

    /// A frame makes the server visit all open streams. Every 64 of them cost as much as a control frame.
    mutating func visits(streams: Int, now: NIODeadline) throws(Violation) {
        for _ in 0..<streams / 64 { try controlFrame(now: now) }
    }

    mutating func pinged(openStreams: Int, now: NIODeadline) throws(Violation) {
        guard pings.allows(now: now, openStreams: openStreams) else {
            throw Violation(reason: .pings, code: .enhanceYourCalm, message: "too_many_pings")
        }
    }

    /// The server has ended a stream before the peer did. Until the peer knows, it may still send as much as the window
    /// of the stream, and for all such streams together the window of the connection.
    mutating func endedEarly() {
        ignoredBytes = max(min(ignoredBytes, 0) - streamWindowBytes, -connectionWindowBytes)
    }

    /// The server had to reject or reset a stream because of an error of the peer.
    mutating func provoked(_ text: StaticString, now: NIODeadline) throws(Violation) {
        guard provokedResets.take(now: now) else { throw Violation(code: .enhanceYourCalm, message: text) }
    }

    /// A compressed message of `received` bytes has become `inflated` bytes. Bytes beyond 16 times its length cost as
    /// much as ignored bytes, because the server spends a lot of work on a message that was cheap to send.
    mutating func inflated(_ inflated: Int, from received: Int, now: NIODeadline) throws(Violation) {
        var excess = inflated - 16 * received
        while excess > 1024 {
            excess -= 1024
            if !control.take(now: now) { throw Violation(code: .enhanceYourCalm, message: "too_many_inflated_bytes") }
        }
    }

    /// A DATA frame has completed a message, so it was not noise.
    mutating func messageCompleted() {
        control.credit(1)
    }

    /// The server has sent headers or data. The peer may respond with control frames.
    mutating func sentHeadersOrData() {
        pings.sentHeadersOrData()
        control.credit(controlFrameCredit)
    }
}

extension RateBucket {
    /// Refills the bucket only when it is empty, which keeps the path of a frame short. After a quiet time, a connection
    /// can therefore use up to two bursts.
    fileprivate mutating func take(now: NIODeadline) -> Bool {
        takeWithoutRefill() || take(now: Instant(nanoseconds: now.uptimeNanoseconds))
    }
}

/// Why the server refused a connection, or ended one that exceeded a limit.
package enum ConnectionRefusal: Int, CaseIterable, Sendable {
    /// The limit on open connections was reached.
    case limit
    /// The peer did not send a complete request head in time.
    case handshake
    /// The peer read none of the server's output for too long.
    case unread
    /// The peer sent more pings than the keepalive policy allows.
    case pings
    /// The peer sent more cancelled calls, control frames or errors than one connection may.
    case flood
    /// The input is not valid HTTP.
    case malformed
    /// The TLS handshake failed.
    case tls
    /// The peer presented no certificate, or one that failed verification.
    case certificate
    /// The peer sent plaintext to a TLS port, or TLS to a plaintext port.
    case scheme
    /// Too many TLS handshakes were waiting.
    case busy
    /// The peer made no progress, and others needed the memory that it held.
    case stalled

    /// The name in metrics and log lines.
    package var name: String { "\(self)" }
}

/// A refused connection, for the log.
package struct RefusedConnection: Sendable {
    package let reason: ConnectionRefusal
    package let peer: PeerAddress
    /// The message that the peer received. It may be empty.
    package let message: String
}

/// The part of an ``OutcomeObserver`` that a loop needs.
package protocol RefusalObserver: AnyObject {
    func refused(_ connection: RefusedConnection)
}

/// A client that has connected and sent no request yet.
///
/// A transport below HTTP, such as TLS, reports here who the client is, or why it ends the connection. So this module
/// needs to know nothing of TLS.
///
/// Unchecked: the event loop of the connection is the owner.
package final class AcceptedClient: @unchecked Sendable {
    package private(set) var peer: PeerAddress
    private(set) var isRejected = false
    /// Whether there is a transport below HTTP.
    let isSecure: Bool
    var acceptedAt: NIODeadline { share.acceptedAt }
    let share: ClientShare
    private let loop: ServerLoop

    init(_ channel: any Channel, _ loop: ServerLoop, isSecure: Bool) {
        self.isSecure = isSecure
        peer = PeerAddress(channel.remoteAddress)
        self.loop = loop
        share = ClientShare(loop, peer: peer)
    }

    /// The transport has verified the client's certificate, which holds this common name.
    package func verified(certificateName: String) {
        loop.assertOwner()
        peer.certificateName = certificateName
        if !certificateName.isEmpty { share.memory.client = loop.clients.client(user: certificateName, roles: []) }
    }

    package func identify(as workload: WorkloadCertificate) {
        loop.assertOwner()
        peer.workload = workload
    }

    func markAsAdminSocket() {
        peer.isAdminSocket = true
        share.memory.client = loop.clients.client(at: peer)
    }

    /// The connection ends without a request. The first reason is counted and reported.
    package func refused(_ reason: ConnectionRefusal, _ text: String) {
        loop.assertOwner()
        if isRejected { return }
        isRejected = true
        loop.refused(reason, peer, text)
    }
}

/// Creates the handlers that precede the protocol handlers of an accepted connection, such as a TLS handler.
package typealias ServerTransport = @Sendable (any Channel, AcceptedClient) throws -> [any ChannelHandler]
