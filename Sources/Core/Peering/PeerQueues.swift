// Messages that wait for the peers' sockets. The replica's turns add them, and the event loop removes them.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import Synchronization

/// A bounded queue for each peer. One lock guards all of them, so a turn takes it only once.
final class PeerQueues: Sendable {
    struct Queued {
        var message: PeerMessage
        /// The message's `encodedSizeBound`.
        var size: Int
    }

    /// A class, so that a change does not copy it out of the dictionary.
    fileprivate final class Queue {
        let counters: PeerCounters
        var isOpen = false
        /// Messages that the event loop has not taken yet.
        var waiting: [Queued] = []
        /// Number and size of all messages that are not encoded yet, taken or not.
        var messages = 0
        var bytes = 0
        /// The size of the encoded messages that the peer is not known to have read.
        var unconfirmedBytes = 0
        /// Whether the peer should have confirmed them by now.
        var isLate = false
        /// Messages for the control connection that the event loop has not taken yet; nil without that connection.
        var control: [Queued]?

        init(counters: PeerCounters) { self.counters = counters }
    }

    fileprivate struct State {
        var queues: [MemberID: Queue] = [:]
        var isScheduled = false
    }

    private let state = Mutex(State())
    private let maxMessages: Int
    private let maxBytes: Int
    private let maxMessageBytes: Int
    private let maxBacklogBytes: Int

    init(_ configuration: PeerConfiguration) {
        maxMessages = configuration.maxQueuedMessages
        maxBytes = configuration.maxQueuedBytes
        // The frame's kind takes one byte.
        maxMessageBytes = configuration.maxFrameBytes - 1
        maxBacklogBytes = configuration.maxBacklogBytes
    }

    /// Queues messages. Drops and counts messages for which there is no room. A message larger than the limit in
    /// bytes is accepted if the queue is empty.
    ///
    /// - Returns: whether the event loop must be woken.
    func push(_ messages: [PeerMessage]) -> Bool {
        state.withLock { state in
            var hasQueued = false
            for message in messages {
                let isQueued = state.queues[message.to]?.push(
                    message, maxMessages, maxBytes, maxMessageBytes, maxBacklogBytes)
                if isQueued == true { hasQueued = true }
            }
            guard hasQueued, !state.isScheduled else { return false }
            state.isScheduled = true
            return true
        }
    }

    /// Call this before taking messages. Later pushes then wake the event loop again.
    func beginTaking() { state.withLock { $0.isScheduled = false } }

    /// Takes all waiting messages of one peer.
    func take(_ id: MemberID) -> [Queued] {
        state.withLock { state in
            guard let queue = state.queues[id] else { return [] }
            return exchange(&queue.waiting, with: [])
        }
    }

    /// Releases the capacity that messages held until they were encoded.
    func encoded(_ id: MemberID, messages: Int, bytes: Int) {
        state.withLock { state in
            guard let queue = state.queues[id] else { return }
            queue.messages -= messages
            queue.bytes -= bytes
            queue.unconfirmedBytes += bytes
        }
    }

    /// Records that the peer has read this many of the encoded bytes.
    func confirmed(_ id: MemberID, bytes: Int) {
        state.withLock { state in
            guard let queue = state.queues[id] else { return }
            queue.unconfirmedBytes -= bytes
            queue.isLate = false
        }
    }

    /// Until the next confirmation, the peer has a backlog whatever its size.
    func confirmationIsLate(_ id: MemberID) { state.withLock { $0.queues[id]?.isLate = true } }

    /// Takes all messages for the control connection of one peer.
    func takeControl(_ id: MemberID) -> [Queued] {
        state.withLock { state in
            guard let queue = state.queues[id], let taken = queue.control, !taken.isEmpty else { return [] }
            queue.control = []
            return taken
        }
    }

    /// Starts or ends the use of a peer's control connection. Messages that wait for it count as failed.
    func setControl(_ id: MemberID, isOpen: Bool) {
        state.withLock { state in
            guard let queue = state.queues[id] else { return }
            queue.counters.addDropped(queue.control?.count ?? 0)
            queue.control = isOpen ? [] : nil
        }
    }

    func add(_ counters: PeerCounters) {
        state.withLock { $0.queues[counters.id] = Queue(counters: counters) }
    }

    func remove(_ id: MemberID) { state.withLock { $0.queues[id] = nil } }

    /// From now on, messages to this peer are queued.
    func open(_ id: MemberID) { state.withLock { $0.queues[id]?.isOpen = true } }

    /// From now on, messages to this peer are dropped. All waiting messages count as failed.
    func close(_ id: MemberID) {
        state.withLock { state in
            guard let queue = state.queues[id] else { return }
            queue.counters.addDropped(queue.messages + (queue.control?.count ?? 0))
            state.queues[id] = Queue(counters: queue.counters)
        }
    }

    /// The counters of all peers, sorted by id.
    var counters: [PeerCounters] {
        state.withLock { state in
            state.queues.values.map(\.counters).sorted { $0.id < $1.id }
        }
    }
}

extension PeerQueues.Queue {
    fileprivate func push(
        _ message: PeerMessage, _ maxMessages: Int, _ maxBytes: Int, _ maxMessageBytes: Int, _ maxBacklogBytes: Int
    ) -> Bool {
        // A snapshot message is sent with its file, on a separate connection.
        if case .raft(let raft) = message, case .snapshot = raft.body {
            counters.addDropped(1)
            return false
        }
        let size = message.encodedSizeBound
        if isLate || bytes + unconfirmedBytes > maxBacklogBytes, message.mayOvertake, let count = control?.count {
            guard count < maxMessages else {
                counters.addDropped(1)
                return false
            }
            control?.append(PeerQueues.Queued(message: message, size: size))
            return true
        }
        let hasCapacity = messages < maxMessages && (bytes + size <= maxBytes || messages == 0)
        guard isOpen, hasCapacity, size <= maxMessageBytes else {
            counters.addDropped(1)
            return false
        }
        waiting.append(PeerQueues.Queued(message: message, size: size))
        messages += 1
        bytes += size
        return true
    }
}

extension PeerMessage {
    /// Whether the message is small and does not depend on earlier ones.
    ///
    /// A heartbeat carries no commit index beyond what its receiver has acknowledged, and a read waits until its index
    /// is applied. But appends continue each other, a leader rejects a proposal that arrives after a later one, and the
    /// target of `timeoutNow` or `committed` needs the entries that were sent before.
    var mayOvertake: Bool {
        // A lease would expire while its renewal waits behind large values.
        if case .request(let request) = self, case .renewLease = request.body { return true }
        if case .response(let response) = self, case .leaseRenewed = response.body { return true }
        guard case .raft(let message) = self else { return false }
        switch message.body {
        case .append, .snapshot, .timeoutNow, .commitOffer, .committed: return false
        case .heartbeat, .heartbeatResponse, .appendResponse, .voteRequest, .voteResponse, .newerTerm, .readRequest,
            .readResponse, .received:
            return true
        }
    }
}

// The calls from the transport to its host.

/// The severity of a note.
package enum PeerNoteLevel: Sendable, Equatable { case info, warning, error }

/// The host's side of the transport. Called on the transport's event loop, so no method may block.
package protocol PeerInbox: AnyObject, Sendable {
    /// Handles the messages of one read, in the order in which they were sent. `from` is the authenticated sender
    /// and the sender of every message; `to` is always this member.
    func received(_ messages: [PeerMessage], from: MemberID)
    /// A part of a message has arrived. Called at most once per `PeerConfiguration.signOfLifeInterval` and peer.
    func receiving(from id: MemberID)
    /// Handles a peer's Hello or its response to this member's Hello. If the Hello has a handshake number, it waits for
    /// `PeerTransport.respond`.
    func introduced(_ hello: PeerHello)
    /// The peer's process has probably ended: both connections have closed and each of its URLs has failed, or another
    /// process has connected in its place. Called after the last message of the old process.
    func peerGone(_ id: MemberID)
    /// From now on, messages can be sent to this peer.
    func peerReachable(_ id: MemberID)
    /// The last messages are probably lost, and no message gets through until `peerReachable`. This is the initial
    /// state of every member.
    func peerUnreachable(_ id: MemberID)
    /// A ping has returned that did not wait behind data. Called when a connection opens, then about once per
    /// `PeerConfiguration.pingInterval`.
    func roundTripMeasured(to id: MemberID, _ time: Duration)
    /// Returns what is wrong with the file of a snapshot that has arrived; nil when the host may install it. This alone is
    /// called on the transport's disk thread, and may take as long as reading the file.
    func verifySnapshot(_ message: Message, file: String) -> String?
    /// For metrics: how long a received snapshot took in all, and its sync.
    func snapshotSaved(took: Duration, syncTime: Duration)
    /// A snapshot has arrived completely and is durable in `file`. The host owns the file from now on.
    func snapshotArrived(_ message: Message, file: String, from: MemberID)
    /// Handles a member's description of itself. Called when it connects and again when that has changed.
    func receivedHello(_ peer: PeerIdentity)
    /// Reports a log event for the log and the metrics.
    func report(_ event: NodeLogEvent)
    /// Writes a message to the log.
    func note(_ level: PeerNoteLevel, _ text: String)
    /// The response for a joining member.
    func lookup() -> ClusterDescription
    /// A process asks to become a member of this cluster. Its certificate, if one is needed, is valid for its URLs.
    func received(_ request: JoinRequest)
}
