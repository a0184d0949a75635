// A connection that a peer has dialled. After the handshake it carries messages or a snapshot.

import MoonraftRaftCore
import MoonraftReplica
import NIOCore

/// Checks the peer, then passes its messages to the inbox or its snapshot to a receiver. Used only on the event
/// loop.
final class AcceptedConnection: PeerConnectionOwner, @unchecked Sendable {
    private enum State {
        case greeting
        /// The host is checking the peer's data directory.
        case deciding(Greeting, handshake: UInt64)
        case messages
        case snapshot(SnapshotReceiver)
        /// This side is done. The other side closes the connection, or the sweep does.
        case ending(since: NIODeadline)
        case closed
    }

    private let hub: PeerHub
    private var context: PeerContext { hub.context }
    var connection: PeerConnection?
    var isSecure = false
    /// Whether the peer's certificate is valid for a host; nil if it needs no check.
    var certificatePermits: ((_ host: String) -> Bool)?
    private var state = State.greeting
    let acceptedAt = NIODeadline.now()
    /// The peer's id, known after the handshake.
    private(set) var peerID: NodeID?
    /// Identifies the run of the peer's process.
    private(set) var run: UInt64 = 0
    /// Since when the peer has not been a member; nil while it is one.
    private var strangeSince: NIODeadline?
    /// The messages of the current read.
    private var arrived: [PeerMessage] = []
    private var countedBytes = 0

    init(hub: PeerHub) { self.hub = hub }

    /// Whether the connection counts towards the limit on unfinished handshakes.
    var isPending: Bool {
        switch state {
        case .greeting, .deciding, .ending: true
        case .messages, .snapshot, .closed: false
        }
    }

    // MARK: Frames

    func received(
        _ kind: FrameKind, _ payload: UnsafeRawBufferPointer, on connection: PeerConnection
    ) {
        switch (state, kind) {
        case (.greeting, .hello): greeted(payload, connection)
        case (.messages, .message): receivedMessage(payload, connection)
        case (.messages, .hello): greetedAgain(payload, connection)
        case (.messages, .ping):
            // Do not queue pongs for a peer that does not read them.
            if payload.count == 8, connection.isWritable { connection.send(.pong, Array(payload)) }
        case (.snapshot(let receiver), _): receiver.received(kind, payload)
        default: violation("unexpected frame of kind \(kind)", connection)
        }
    }

    private func receivedMessage(_ payload: UnsafeRawBufferPointer, _ connection: PeerConnection) {
        do throws(PeerMessageError) {
            let message = try PeerMessage(decoding: payload)
            guard message.from == peerID, message.to == context.identity.memberID else {
                return violation(
                    "message from \(hex(message.from)) to \(hex(message.to)) on the connection of \(hex(peerID ?? 0))",
                    connection)
            }
            if case .raft(let raft) = message, case .snapshot = raft.body {
                return violation("snapshot message without its data", connection)
            }
            arrived.append(message)
        } catch {
            violation("malformed message: \(error)", connection)
        }
    }

    /// Closes the connection after a protocol error. Messages before the error are kept.
    private func violation(_ text: String, _ connection: PeerConnection) {
        if let peerID { hub.counters(peerID)?.add(.receivedFailures) }
        connection.close(text)
    }

    func readCompleted(on connection: PeerConnection) {
        guard let peerID else { return }
        hub.counters(peerID)?.add(.receivedBytes, connection.bytesReceived - countedBytes)
        countedBytes = connection.bytesReceived
        deliver()
    }

    private func deliver() {
        guard let peerID, !arrived.isEmpty else { return }
        let messages = arrived
        arrived = []
        hub.incomingSnapshot?.endIfOutdated(by: messages)
        context.inbox.received(messages, from: peerID)
    }

    func becameWritable(_ connection: PeerConnection) {}

    // MARK: Handshake

    private func greeted(_ payload: UnsafeRawBufferPointer, _ connection: PeerConnection) {
        let own = context.identity
        let hello: Greeting
        do throws(GreetingError) {
            hello = try Greeting(decoding: payload, isRefusal: false)
        } catch {
            switch error {
            case .notMoonraft: connection.close(error.text)
            case .protocolVersion:
                refuse(.init(code: .protocolVersion, text: error.text), purpose: .messages, 0)
            case .malformed: refuse(.init(code: .malformed, text: error.text), purpose: .messages, 0)
            }
            return
        }
        do throws(Refusal) {
            try Admission.acceptor(hello, own: own, directory: context.directory)
            if let certificatePermits {
                try Admission.certificate(
                    hello, at: connection.remoteHost, directory: context.directory, permits: certificatePermits)
            }
        } catch {
            if error.code == .unknownMember {
                // A member that joined later may know whether this member is still valid.
                context.inbox.introduced(
                    PeerGreeting(peer: hello.sender.memberID, standing: hello.sender.standing, handshake: nil))
            }
            return refuse(error, purpose: hello.purpose, hello.sender.memberID)
        }
        if hello.purpose == .lookup { return welcome(hello, connection) }
        state = .deciding(hello, handshake: hub.ask(hello, for: self))
    }

    /// Continues the handshake with the host's decision about the peer's data directory.
    func decided(_ refusal: HandshakeRefusal?) {
        guard case .deciding(let hello, _) = state, let connection else { return }
        let peer = hello.sender.memberID
        let rival = hub.rival(of: hello, at: connection.remote)
        guard let refusal else {
            guard hello.purpose == .messages, let rival else { return welcome(hello, connection) }
            guard rival.isCertain else {
                let text = "another process was connected under this id a moment ago"
                return refuse(Refusal(code: .waiting, text: text), purpose: hello.purpose, peer)
            }
            let text = "\(rival.text); the data folder of one is a copy. Stop one of them at once: both vote"
            return refuse(Refusal(code: .runsTwice, text: text), purpose: hello.purpose, peer)
        }
        let text = rival.map { "\(refusal.text). Now \($0.text)" } ?? refusal.text
        refuse(Refusal(code: RefusalCode(refusal.reason), text: text), purpose: hello.purpose, peer)
    }

    private func welcome(_ hello: Greeting, _ connection: PeerConnection) {
        let own = context.identity
        let sender = hello.sender.memberID
        if hello.purpose == .snapshot, hub.incomingSnapshot != nil {
            let text = "\(own.description) is receiving another snapshot already"
            return refuse(Refusal(code: .busy, text: text), purpose: hello.purpose, sender)
        }
        if hello.purpose == .messages, !hub.meet(hello.sender, on: connection) {
            let text = "\(own.description) has let in too many members that it does not know yet"
            return refuse(Refusal(code: .busy, text: text), purpose: hello.purpose, sender)
        }
        var welcome = Greeting(purpose: hello.purpose, sender: own, targetID: sender)
        run = hello.sender.run
        switch hello.purpose {
        case .lookup:
            let cluster = context.inbox.lookup()
            welcome.sender.clusterID = cluster.clusterID
            welcome.members = cluster.members
            state = .ending(since: .now())
            connection.sendLast(.welcome, welcome.encoded(), reason: "cluster looked up")
        case .messages:
            peerID = sender
            state = .messages
            connection.maxFrameBytes = context.configuration.maxFrameBytes
            hub.messagesBegin(from: hello.sender, on: self)
            connection.send(.welcome, welcome.encoded())
            context.inbox.greeted(hello.sender)
        case .snapshot:
            peerID = sender
            connection.maxFrameBytes = context.configuration.maxSnapshotFrameBytes
            let receiver = SnapshotReceiver(
                from: hub.name(sender), connection: connection, counters: hub.counters(sender), context: context
            ) { [hub] in hub.incomingSnapshot = nil }
            hub.incomingSnapshot = receiver
            state = .snapshot(receiver)
            connection.send(.welcome, welcome.encoded())
        }
    }

    /// Handles a repeated Hello, with which a connected member reports changes. Its identity must stay the same.
    private func greetedAgain(_ payload: UnsafeRawBufferPointer, _ connection: PeerConnection) {
        guard let hello = try? Greeting(decoding: payload, isRefusal: false), hello.sender.memberID == peerID
        else { return violation("a second greeting that is another member's or malformed", connection) }
        context.inbox.introduced(
            PeerGreeting(peer: hello.sender.memberID, standing: hello.sender.standing, handshake: nil))
        context.inbox.greeted(hello.sender)
    }

    private func refuse(_ refusal: Refusal, purpose: PeerPurpose, _ sender: NodeID) {
        let answer = Greeting(
            purpose: purpose, sender: context.identity, targetID: sender, refusal: refusal)
        if refusal.code?.concernsData == true {
            hub.noteRefusal(of: sender, refusal)
        } else if refusal.code != .waiting {
            context.strangerNote("refused", connection, refusal.text)
        }
        state = .ending(since: .now())
        connection?.sendLast(.refusal, answer.encoded(), reason: refusal.text)
    }

    // MARK: Time and end

    func membershipChanged(_ directory: PeerDirectory, at now: NIODeadline) {
        guard let peerID else { return }
        if directory.hasMember(peerID) {
            strangeSince = nil
        } else if strangeSince == nil {
            strangeSince = now
        }
    }

    func sweep(now: NIODeadline) {
        guard let connection else { return }
        switch state {
        case .greeting, .deciding:
            if acceptedAt + context.configuration.handshakeTimeout <= now {
                connection.close("no handshake")
            }
        case .messages:
            if connection.lastReadAt + context.configuration.idleTimeout <= now {
                connection.close("nothing arrived for too long")
            } else if let since = strangeSince, since + context.configuration.removalGrace <= now {
                dismiss(connection)
            }
        case .snapshot(let receiver): receiver.sweep(now: now)
        case .ending(let since):
            if since + context.configuration.handshakeTimeout <= now { connection.close("ended") }
        case .closed: break
        }
    }

    /// Informs a former member about its removal, after it had time to learn this from the log.
    private func dismiss(_ connection: PeerConnection) {
        guard let peerID, context.directory.removed.contains(peerID) else {
            return connection.close("no longer a member")
        }
        refuse(
            Refusal(
                code: .removed,
                text: Admission.removalText("member \(hex(peerID))", context.identity)),
            purpose: .messages, peerID)
    }

    func closed(_ connection: PeerConnection, reason: String) {
        switch state {
        case .deciding(_, let handshake): hub.forget(handshake)
        case .greeting:
            if connection.securityRefusal != nil {
                context.strangerNote("refused", connection, reason)
            } else if isSecure, !connection.isClosedHere {
                context.strangerNote("lost", connection, "\(reason); it may have refused this member's certificate")
            } else {
                context.strangerNote("closed", connection, reason)
            }
        case .messages:
            deliver()
            // If the network or the other side ended the connection, the link to this peer breaks as well and
            // reports it.
            if connection.isClosedHere, !context.isClosed {
                context.note(.warning, "closed the connection from member \(hex(peerID ?? 0)): \(reason)")
            }
        case .snapshot(let receiver): receiver.closed(reason)
        case .ending, .closed: break
        }
        state = .closed
        self.connection = nil
        hub.ended(self)
    }
}
