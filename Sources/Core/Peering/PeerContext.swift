// What all connections of the transport share: settings, this member's identity, the membership, and the host's
// callbacks.

import MoonraftBase
import MoonraftDNS
import MoonraftRaftCore
import MoonraftReplica
import NIOCore
import NIOPosix

/// Used only on `loop`.
final class PeerContext {
    let loop: any EventLoop
    let configuration: PeerConfiguration
    let inbox: any PeerInbox
    let queues: PeerQueues
    let resolver: HostResolver
    /// One thread for snapshot files. It runs its jobs in order.
    let disk: NIOThreadPool
    let snapshotDirectory: String
    var identity: PeerIdentity
    var directory = PeerDirectory()
    var isClosed = false
    var snapshotPace = SnapshotPace()

    private var unknownPeerWindowStart = NIODeadline.now()
    private var unknownPeerNotes = 0
    /// What has been logged in this window. A peer that tries again and again is logged once.
    private var loggedUnknownPeers: Set<String> = []

    init(
        loop: any EventLoop, identity: PeerIdentity, configuration: PeerConfiguration,
        inbox: any PeerInbox, queues: PeerQueues, disk: NIOThreadPool, snapshotDirectory: String
    ) {
        self.loop = loop
        self.identity = identity
        self.configuration = configuration
        self.inbox = inbox
        self.queues = queues
        resolver = HostResolver(configuration.names) { inbox.note($0.isFailure ? .warning : .info, $0.description) }
        self.disk = disk
        self.snapshotDirectory = snapshotDirectory
    }

    /// Runs `work` on the disk thread, and then `completion` on the event loop.
    func onDisk<Value: Sendable>(_ work: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void) {
        disk.runIfActive(eventLoop: loop, work).assumeIsolated().whenSuccess(completion)
    }

    // MARK: Dialling

    /// The pauses between the attempts to reach a peer.
    var retryBackoff: Backoff {
        Backoff(first: Duration(configuration.retryMinimum), max: Duration(configuration.retryMaximum))
    }

    func dial(_ url: String) -> EventLoopFuture<PeerConnection>.Isolated {
        dialPeer(resolvePeer(url, with: resolver, loop: loop), configuration: configuration)
    }

    /// Sends the dialler's first frame.
    func sendHello(_ connection: PeerConnection, _ purpose: PeerPurpose, target: MemberID) {
        connection.send(.hello, Hello(purpose: purpose, sender: identity, targetID: target).encoded())
    }

    /// Checks the response of the dialled member.
    func admit(
        welcome payload: UnsafeRawBufferPointer, from target: MemberID
    ) throws(Rejection) {
        let welcome: Hello
        do throws(HelloError) {
            welcome = try Hello(decoding: payload, isRejection: false)
        } catch {
            throw Rejection(code: .malformed, message: error.message)
        }
        try PeerAdmission.dialler(welcome, target: target, own: identity)
    }

    // MARK: Reports

    func note(_ level: PeerNoteLevel, _ text: String) { inbox.note(level, text) }

    /// Logs what happened to a connection of a peer that is not known or not accepted. Peers can cause these lines at
    /// will, so their number is limited.
    func noteUnknownPeer(
        _ event: String, _ connection: PeerConnection?, _ reason: String, _ level: PeerNoteLevel = .warning,
        etcdLine: EtcdLogLine? = nil
    ) {
        let now = NIODeadline.now()
        var suffix = ""
        if unknownPeerWindowStart + .minutes(1) <= now {
            let hidden = unknownPeerNotes - loggedUnknownPeers.count
            if hidden > 0 { suffix = " (and \(hidden) such lines before)" }
            unknownPeerWindowStart = now
            unknownPeerNotes = 0
            loggedUnknownPeers = []
        }
        unknownPeerNotes += 1
        guard loggedUnknownPeers.count < configuration.maxUnknownPeerNotesPerMinute,
            loggedUnknownPeers.insert("\(connection?.remoteHost ?? "") \(reason)").inserted
        else { return }
        note(level, "\(event) a connection from \(connection?.remote ?? "?"): \(reason)\(suffix)")
        if let etcdLine { inbox.report(.etcdLine(etcdLine)) }
    }
}

/// Compares the wall clock of a peer with this member's. The peer sends it in each pong of a control connection.
struct PeerClock {
    /// A larger difference is logged, as in etcd (server/etcdserver/api/rafthttp/probing_status.go).
    static let maxOffset = Duration.seconds(1)
    private static let payloadSize = 16

    private var received: Duration?
    private var isReported = false

    /// The payload of such a pong.
    static func payload(ping: [UInt8], wallTime: Duration) -> [UInt8] {
        ping + littleEndianBytes(UInt64(clamping: wallTime.wholeMicroseconds))
    }

    /// Takes the peer's time from a pong, and returns the payload of its ping.
    mutating func receive(_ payload: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        guard payload.count == Self.payloadSize else { return payload }
        received = .microseconds(UInt64(littleEndian: payload.loadUnaligned(fromByteOffset: 8, as: UInt64.self)))
        return UnsafeRawBufferPointer(rebasing: payload[..<8])
    }

    /// How far the peer's clock is at least ahead, or behind if negative; nil if the peer has sent no time. It has read its clock
    /// at some moment of the round trip, so a slow network never looks like a wrong clock.
    mutating func takeOffset(roundTrip: Duration, wallTime: Duration) -> Duration? {
        received.take().map { min(max($0 - wallTime, .zero), $0 - wallTime + roundTrip) }
    }

    /// Whether to log this offset. That happens once, and again only after the clocks have clearly agreed.
    mutating func shouldReport(_ offset: Duration) -> Bool {
        let distance = max(offset, .zero - offset)
        if distance < Self.maxOffset / 2 { isReported = false }
        return distance > Self.maxOffset && !exchange(&isReported, with: true)
    }
}
