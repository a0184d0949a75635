// Messages that wait for the peers' sockets. The replica's turns add them, and the event loop removes them.

import MoonraftRaftCore
import MoonraftReplica
import NIOConcurrencyHelpers

/// A bounded queue for each peer. One lock guards all of them, so a turn takes it only once.
final class PeerQueues: Sendable {
    struct Queued {
        var message: PeerMessage
        /// The message's `encodedSizeBound`.
        var size: Int
    }

    fileprivate struct Queue {
        let counters: PeerCounters
        var isOpen = false
        /// Messages that the event loop has not taken yet.
        var waiting: [Queued] = []
        /// Number and size of all messages that are not encoded yet, taken or not.
        var messages = 0
        var bytes = 0
    }

    fileprivate struct State {
        var queues: [NodeID: Queue] = [:]
        var isScheduled = false
    }

    private let state = NIOLockedValueBox(State())
    private let maxMessages: Int
    private let maxBytes: Int
    private let maxMessageBytes: Int

    init(_ configuration: PeerConfiguration) {
        maxMessages = configuration.maxQueuedMessages
        maxBytes = configuration.maxQueuedBytes
        // The frame's kind takes one byte.
        maxMessageBytes = configuration.maxFrameBytes - 1
    }

    /// Queues messages. Drops and counts messages for which there is no room. A message larger than the limit in
    /// bytes is accepted if the queue is empty.
    ///
    /// - Returns: whether the event loop must be woken.
    func push(_ messages: [PeerMessage]) -> Bool {
        state.withLockedValue { state in
            var hasQueued = false
            for message in messages {
                if state.queues[message.to]?.push(message, maxMessages, maxBytes, maxMessageBytes) == true {
                    hasQueued = true
                }
            }
            guard hasQueued, !state.isScheduled else { return false }
            state.isScheduled = true
            return true
        }
    }

    /// Call this before taking messages. Later pushes then wake the event loop again.
    func beginTaking() { state.withLockedValue { $0.isScheduled = false } }

    /// Takes all waiting messages of one peer.
    func take(_ id: NodeID) -> [Queued] {
        state.withLockedValue { $0.queues[id]?.takeWaiting() ?? [] }
    }

    /// Releases the room of messages that have been encoded.
    func encoded(_ id: NodeID, messages: Int, bytes: Int) {
        state.withLockedValue { state in
            state.queues[id]?.messages -= messages
            state.queues[id]?.bytes -= bytes
        }
    }

    func add(_ counters: PeerCounters) {
        state.withLockedValue { $0.queues[counters.id] = Queue(counters: counters) }
    }

    func remove(_ id: NodeID) { state.withLockedValue { $0.queues[id] = nil } }

    /// From now on, messages to this peer are queued.
    func open(_ id: NodeID) { state.withLockedValue { $0.queues[id]?.isOpen = true } }

    /// From now on, messages to this peer are dropped. All waiting messages count as failed.
    func close(_ id: NodeID) {
        state.withLockedValue { state in
            guard let queue = state.queues[id] else { return }
            queue.counters.addDropped(queue.messages)
            state.queues[id] = Queue(counters: queue.counters)
        }
    }

    /// The counters of all peers, sorted by id.
    var counters: [PeerCounters] {
        state.withLockedValue { state in
            state.queues.values.map(\.counters).sorted { $0.id < $1.id }
        }
    }
}

extension PeerQueues.Queue {
    fileprivate mutating func takeWaiting() -> [PeerQueues.Queued] {
        var taken: [PeerQueues.Queued] = []
        swap(&taken, &waiting)
        return taken
    }

    fileprivate mutating func push(
        _ message: PeerMessage, _ maxMessages: Int, _ maxBytes: Int, _ maxMessageBytes: Int
    ) -> Bool {
        // A snapshot message is sent with its file, on a separate connection.
        if case .raft(let raft) = message, case .snapshot = raft.body {
            counters.addDropped(1)
            return false
        }
        let size = message.encodedSizeBound
        let hasRoom = messages < maxMessages && (bytes + size <= maxBytes || messages == 0)
        guard isOpen, hasRoom, size <= maxMessageBytes else {
            counters.addDropped(1)
            return false
        }
        waiting.append(PeerQueues.Queued(message: message, size: size))
        messages += 1
        bytes += size
        return true
    }
}
