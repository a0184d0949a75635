// The connection that this member dials to a peer and uses for its own messages.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import NIOCore
import Synchronization

/// Keeps a connection to one peer open: dials its URLs in turn, sends the Hello, sends, measures the round trip, and
/// dials again. Used only on the event loop.
final class PeerLink: PeerConnectionOwner {
    private enum State {
        /// Waits for the next attempt.
        case waiting(Scheduled<Void>?)
        case dialling
        case handshaking(PeerConnection, since: NIODeadline)
        case open(PeerConnection)
        /// Stopped permanently: the peer was removed, or the transport is closing.
        case stopped
    }

    let id: MemberID
    let counters: PeerCounters
    private let context: PeerContext
    private(set) var addresses: PeerURLs
    private(set) var name: MemberName
    private var state = State.waiting(nil)
    private lazy var backoff = context.retryBackoff
    private var openedAt = NIODeadline.now()
    /// Since when there has been no connection.
    private var downSince = NIODeadline.now()
    /// Whether the missing connection has been reported to the operator.
    private var isReportedDown = false
    private var wasEverOpen = false
    /// Why the current handshake fails, and the last rejection that was logged. Each rejection is logged once.
    private var rejection: Rejection?
    private var reportedRejection: String?
    /// Whether the peer has rejected this member since the last connection.
    var wasRejected: Bool { reportedRejection != nil }
    /// The hub reports every new peer as unreachable, so this starts as true.
    private var reportedUnreachable = true
    /// Since when the peer has not been a member; nil while it is one.
    private(set) var retiredAt: NIODeadline?

    /// Messages taken from the queue. Those from `nextToSend` on are not encoded yet.
    private var sending: [PeerQueues.Queued] = []
    private var nextToSend = 0
    /// The number of failures when the connection opened. If it grows, the connection is too slow.
    private var failuresAtOpen: UInt64 = 0
    private var reportedDrops = false
    /// Whether this member's Hello has changed since the current handshake began.
    private var needsHello = false
    private var pinger = Pinger()
    /// The size of the messages that were encoded after the last ping, and of those that its pong will confirm.
    private var bytesSincePing = 0
    private var bytesBeforePing = 0
    /// The URL of the current connection.
    private var url = ""
    /// Exists while the connection is open.
    private var control: ControlLink?
    /// The process that last connected to this member under the peer's id.
    private var lastRun: UInt64?
    /// If so many more attempts fail, the peer is reported as gone. They follow each other without a pause. 0 while there
    /// is no such doubt.
    private var attemptsUntilGone = 0

    init(_ member: Member, context: PeerContext) {
        id = member.id
        name = MemberName(id: member.id, name: member.name)
        addresses = PeerURLs(member.peerURLs)
        self.context = context
        counters = PeerCounters(id: member.id)
        context.queues.add(counters)
    }

    /// The URL at which the peer is connected, or the reason why it is not.
    var connectedURL: Result<String, PeerQueryResponse.Failure> {
        if case .open = state { return .success(url) }
        let problem = counters.record.withLock { $0.problem }
        return .failure(problem.map { .init(message: "last attempt: \($0)") } ?? .notConnected)
    }

    // MARK: Membership

    /// Starts the next attempt now, because the peer has probably started or ended.
    func hurry() {
        guard case .waiting(let task) = state else { return }
        task?.cancel()
        backoff.reset()
        start()
    }

    /// Adopts the URLs that the peer gave in its Hello.
    func heard(_ receivedHello: [String]) { addresses.heard(receivedHello) }

    /// Updates the member. New URLs are used from the next attempt on.
    func update(_ member: Member) {
        name.name = member.name
        addresses.update(member.peerURLs)
        retiredAt = nil
    }

    func retire(at now: NIODeadline) {
        if retiredAt == nil { retiredAt = now }
    }

    /// Stops the link permanently.
    func stop(_ reason: String) {
        let old = state
        state = .stopped
        switch old {
        case .waiting(let task): task?.cancel()
        case .handshaking(let connection, _): connection.close(reason)
        case .open(let connection):
            lost()
            connection.close(reason)
        case .dialling, .stopped: break
        }
    }

    // MARK: The peer's own connection

    func incomingConnectionOpened(run: UInt64) {
        attemptsUntilGone = 0
        if let lastRun, lastRun != run { context.inbox.peerGone(id) }
        lastRun = run
    }

    /// A proxy can close connections too, so each URL is tried once more as soon as this link is down as well.
    func incomingConnectionClosed() {
        attemptsUntilGone = addresses.all.count
        hurry()
    }

    // MARK: Dialling

    func start() {
        guard case .waiting = state else { return }
        guard let url = addresses.next else { return failed("it has no peer URL") }
        state = .dialling
        self.url = url
        context.dial(url).whenComplete { [self] result in
            guard case .dialling = state else {
                // The link was stopped in the meantime.
                if case .success(let connection) = result { connection.close("not needed any more") }
                return
            }
            switch result {
            case .success(let connection):
                guard connection.isOpen else {
                    return failed("\(url) closed the connection at once")
                }
                state = .handshaking(connection, since: .now())
                connection.attach(self)
                needsHello = false
                context.sendHello(connection, .messages, target: id)
            case .failure(let error):
                // An invalid URL cannot be fixed by waiting.
                if error is InvalidPeerURL { report(Rejection(code: nil, message: "\(error)")) }
                failed("cannot connect to \(url): \(error)")
            }
        }
    }

    /// Logs a problem that will not go away by itself. Logs it once.
    private func report(_ rejection: Rejection, _ etcdLine: EtcdLogLine? = nil) {
        // Members of a new cluster wait for each other, and a member that is starting may not know this one yet.
        if rejection.code == .waiting { return }
        if rejection.code == .unknownMember, .now() < downSince + context.configuration.firstContactGrace { return }
        // Messages about two processes contain ports, which differ each time.
        let kind = rejection.code.map { $0.concernsData ? "\($0)" : rejection.message } ?? rejection.message
        guard kind != reportedRejection else { return }
        reportedRejection = kind
        isReportedDown = true
        context.note(.warning, "no connection to member \(id): \(rejection.message); trying again")
        if let etcdLine { context.inbox.report(.etcdLine(etcdLine)) }
    }

    /// Handles a failed attempt. Members start one after the other, so a peer that was never reached is only
    /// reported after a while.
    private func failed(_ trouble: String) {
        addresses.failed()
        if attemptsUntilGone > 0 {
            attemptsUntilGone -= 1
            if attemptsUntilGone == 0 { context.inbox.peerGone(id) }
        }
        retry(trouble)
    }

    /// Schedules the next attempt.
    private func retry(_ trouble: String) {
        counters.record.withLock { $0.problem = trouble }
        let now = NIODeadline.now()
        if !isReportedDown, retiredAt == nil, downSince + context.configuration.firstContactGrace <= now {
            isReportedDown = true
            context.inbox.report(
                .peerMissing(name, reason: trouble, since: Duration(now - downSince)))
        }
        if !reportedUnreachable {
            reportedUnreachable = true
            context.inbox.peerUnreachable(id)
        }
        let wait = attemptsUntilGone > 0 ? .zero : TimeAmount(backoff.next())
        let task = context.loop.assumeIsolated().scheduleTask(in: wait) { [self] in start() }
        state = .waiting(task)
    }

    // MARK: Frames

    func received(
        _ kind: FrameKind, _ payload: UnsafeRawBufferPointer, on connection: PeerConnection
    ) {
        switch (kind, state) {
        case (.welcome, .handshaking): welcomed(payload, connection)
        case (.rejection, .handshaking), (.rejection, .open): rejected(payload, connection)
        case (.pong, .open): receivedPong(payload, connection)
        default: connection.close("unexpected frame of kind \(kind)")
        }
    }

    func readCompleted(on connection: PeerConnection) {}

    func becameWritable(_ connection: PeerConnection) { flush() }

    private func welcomed(_ payload: UnsafeRawBufferPointer, _ connection: PeerConnection) {
        do throws(Rejection) {
            try context.admit(welcome: payload, from: id)
        } catch {
            rejection = error
            return connection.close(error.message)
        }
        connection.maxFrameBytes = context.configuration.maxHandshakeBytes
        state = .open(connection)
        openedAt = .now()
        attemptsUntilGone = 0
        reportedUnreachable = false
        if !wasEverOpen { context.inbox.report(.peerConnected(name)) }
        wasEverOpen = true
        if isReportedDown {
            isReportedDown = false
            context.inbox.report(
                .peerBack(name, after: Duration(openedAt - downSince)))
        }
        reportedRejection = nil
        pinger = Pinger()
        bytesSincePing = 0
        control = ControlLink(url: url, counters: counters, context: context)
        counters.set(.isActive, 1)
        counters.record.withLock { $0.opened(at: .now) }
        failuresAtOpen = counters.sentFailures
        reportedDrops = false
        context.queues.open(id)
        context.inbox.peerReachable(id)
        if needsHello { resendHello() }
        sweep(now: .now())
    }

    /// Sends a new Hello with what has changed on this member.
    func resendHello() {
        needsHello = true
        guard case .open(let connection) = state else { return }
        needsHello = false
        context.sendHello(connection, .messages, target: id)
    }

    private func rejected(_ payload: UnsafeRawBufferPointer, _ connection: PeerConnection) {
        let response: Hello
        do throws(HelloError) {
            response = try Hello(decoding: payload, isRejection: true)
        } catch {
            rejection = Rejection(code: .protocolVersion, message: error.message)
            return connection.close(error.message)
        }
        guard let rejection = response.rejection else { return connection.close("malformed rejection") }
        let own = context.identity
        let peer = response.sender
        var hello = response.forReplica()
        if rejection.code == .clusterMismatch {
            hello.peer = id
            hello.isOfOtherCluster = true
            hello.hasOtherToken = peer.clusterToken != own.clusterToken
            context.inbox.introduced(hello)
        } else if peer.clusterID == own.clusterID, own.memberID == response.targetID, !peer.asksToJoin {
            // Only the member that was dialled, or its successor, may say that this member was removed. The replica decides
            // whether to obey, because only it knows its latest entries.
            let mayKnow = peer.memberID == id || peer.peerInfo.knowsLaterMembership(than: own.peerInfo)
            if rejection.code == .removed, mayKnow { hello.rejection = .removed }
            if rejection.code == .otherDirectory { hello.rejection = .otherDirectory }
            if peer.memberID == id || rejection.code == .removed { context.inbox.introduced(hello) }
        }
        let text = "refused by \(response.sender.description): \(printable(rejection.message))"
        self.rejection = Rejection(code: rejection.code, message: text)
        connection.close(text)
    }

    private func receivedPong(_ payload: UnsafeRawBufferPointer, _ connection: PeerConnection) {
        guard let roundTrip = pinger.pong(payload, at: .now()) else { return }
        context.queues.confirmed(id, bytes: bytesBeforePing)
        // Here a ping also measures the data before it, so the control connection has the better figure.
        if control?.isOpen != true {
            counters.roundTrip.observe(roundTrip)
            let followedData = bytesBeforePing > context.configuration.negligibleBytes
            if !followedData { context.inbox.roundTripMeasured(to: id, roundTrip) }
        }
        if needsConfirmation { ping(connection, now: .now()) }
    }

    /// Whether a ping should confirm the sent bytes now. A fast peer then responds before they count as a backlog.
    private var needsConfirmation: Bool { mayConfirm(moreThan: context.configuration.maxBacklogBytes / 2) }

    private func mayConfirm(moreThan bytes: Int) -> Bool {
        !pinger.isWaiting && bytesSincePing > bytes
    }

    private func ping(_ connection: PeerConnection, now: NIODeadline) {
        bytesBeforePing = bytesSincePing
        bytesSincePing = 0
        connection.send(.ping, pinger.ping(at: now, interval: context.configuration.pingInterval))
    }

    func closed(_ connection: PeerConnection, reason: String) {
        switch state {
        case .handshaking:
            // A rejected certificate will be rejected next time too.
            if let rejection {
                report(rejection, rejection.code?.etcdLine)
            } else if let security = connection.securityRejection {
                report(Rejection(code: nil, message: security.reason), security.etcdLine)
            }
            rejection = nil
            failed(reason)
        case .open:
            lost()
            // Two processes with the same id replace each other's connection again and again. Keep the delay
            // between attempts in that case.
            if openedAt + context.configuration.retryMaximum <= .now() { backoff.reset() }
            downSince = .now()
            if retiredAt == nil {
                isReportedDown = true
                context.inbox.report(.peerLost(name, reason: reason))
            }
            retry(reason)
        case .waiting, .dialling, .stopped: break
        }
    }

    /// Drops the waiting messages. They may be outdated when the peer returns, and the replica is notified that the
    /// peer is unreachable.
    private func lost() {
        control?.stop()
        control = nil
        context.queues.close(id)
        sending = []
        nextToSend = 0
        counters.set(.isActive, 0)
        counters.record.withLock { $0.lost(at: .now) }
        counters.add(.disconnects)
        reportedUnreachable = true
        context.inbox.peerUnreachable(id)
    }

    // MARK: Sending

    /// Encodes waiting messages as long as the socket accepts them.
    func flush() {
        let hasOvertaken = control?.flush() == true
        guard case .open(let connection) = state, connection.isWritable else { return }
        let arrived = context.queues.take(id)
        if nextToSend == sending.count {
            sending = arrived
            nextToSend = 0
        } else {
            sending.append(contentsOf: arrived)
        }
        let chunkBytes = context.configuration.writeChunkBytes
        var encodedBytes = 0
        let first = nextToSend
        while nextToSend < sending.count, connection.isWritable {
            var chunk = connection.newBuffer(capacity: chunkCapacity(chunkBytes))
            while nextToSend < sending.count, chunk.readableBytes < chunkBytes {
                let queued = sending[nextToSend]
                nextToSend += 1
                encodedBytes += queued.size
                chunk.writeFrame(.message, sizeBound: queued.size) { queued.message.encode(into: $0) }
            }
            counters.add(.sentBytes, chunk.readableBytes)
            connection.write(chunk)
        }
        guard nextToSend > first else {
            // TCP notices a lost segment by later ones, or else only after a timeout. An empty ping takes the place of
            // the messages that would have followed the data.
            if hasOvertaken { connection.send(.ping, []) }
            return
        }
        context.queues.encoded(id, messages: nextToSend - first, bytes: encodedBytes)
        if nextToSend == sending.count {
            sending = []
            nextToSend = 0
        }
        bytesSincePing += encodedBytes
        if needsConfirmation { ping(connection, now: .now()) } else { connection.flush() }
    }

    /// The size of the next chunk's frames, so that its buffer need not grow.
    private func chunkCapacity(_ chunkBytes: Int) -> Int {
        var capacity = 0
        for queued in sending[nextToSend...] {
            capacity += queued.size + Frame.headerBytes
            if capacity >= chunkBytes { break }
        }
        return capacity
    }

    // MARK: Time

    func sweep(now: NIODeadline) {
        switch state {
        case .handshaking(let connection, let since):
            if since + context.configuration.handshakeTimeout <= now {
                connection.close("no response to the handshake")
            }
        case .open(let connection):
            if !reportedDrops, counters.sentFailures > failuresAtOpen {
                reportedDrops = true
                context.note(.warning, "messages to member \(id) are dropped: the connection does not keep up")
            }
            let timeout = context.configuration.pingTimeout
            if pinger.hasTimedOut(at: now, lastReadAt: connection.lastReadAt, timeout: timeout) {
                connection.close("no sign of life")
            } else if pinger.isDue(at: now) || mayConfirm(moreThan: context.configuration.negligibleBytes) {
                ping(connection, now: now)
            } else if pinger.hasWaited(context.configuration.maxBacklogTime, at: now) {
                context.queues.confirmationIsLate(id)
            }
            control?.sweep(now: now)
        case .waiting, .dialling, .stopped: break
        }
    }
}

/// What has happened to the connection to one peer, for diagnoses. Replication does not use it.
package struct LinkRecord: Sendable {
    static let maxLosses = 16

    package private(set) var isConnected = false
    /// When ``isConnected`` has last changed.
    package private(set) var since: Instant
    /// Why the last connection or attempt has ended.
    package var problem: String?
    /// Oldest first.
    package private(set) var losses: [Instant] = []
    /// When the peer has announced an orderly shutdown.
    package var shutdown: Instant?

    init(now: Instant) { since = now }

    mutating func opened(at now: Instant) {
        isConnected = true
        since = now
    }

    mutating func lost(at now: Instant) {
        // An announcement does not excuse the end of the next process.
        if let announced = shutdown, announced < since { shutdown = nil }
        isConnected = false
        since = now
        losses = losses.suffix(Self.maxLosses - 1) + [now]
    }
}
