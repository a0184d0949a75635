// Runs the replica's turns on an event loop.

import MoonraftBase
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftThreads
import NIOCore

/// Schedules the replica's turn at the end of the loop's round, after all ready sockets have been read. One turn then
/// handles all their requests. `scheduleTurn` is confined to the loop.
///
/// In a long round, the replica's own thread takes the first requests earlier. Otherwise all clients would move in one
/// convoy, and the loop would have nothing to do while the log is synced.
///
/// Proposals leave the loop in groups, so that they share a sync. Slow hooks admit only two or three writes while the log is
/// synced, and each of these small batches would otherwise get a sync of its own.
package final class LoopTurns: TurnScheduler, TurnLoop, @unchecked Sendable {
    // Unchecked: `loop` is the owner of the variables. Other threads call only `wakeForTurn`.
    private let loop: any EventLoop
    private let node: Node
    private var isScheduled = false
    private var held: [Proposal] = []
    /// The arrival time of the oldest request for which no turn is scheduled.
    private var waitingSince: Instant = .distantPast
    /// About the duration of a sync on a fast disk.
    private static let longRoundTime: Duration = .microseconds(300)
    /// How many writes, or required audit records, share a sync. A smaller group leaves at the end of the loop's round.
    static let groupSize = 32

    package init(_ loop: any EventLoop, node: Node) {
        self.loop = loop
        self.node = node
    }

    package func wakeForTurn() { loop.execute { [node] in node.runTurns() } }

    package func schedule(_ proposal: Proposal) {
        held.append(proposal)
        if held.count == Self.groupSize { submit() }
        if held.isEmpty || !isScheduled { scheduleTurn() }
    }

    private func submit() {
        node.submit(held)
        held.removeAll(keepingCapacity: true)
    }

    package func scheduleTurn() {
        loop.assertInEventLoop()
        let now = Instant.now
        if isScheduled {
            guard now - waitingSince >= Self.longRoundTime else { return }
            waitingSince = now
            return node.requestTurn()
        }
        isScheduled = true
        waitingSince = now
        loop.execute { [self] in
            isScheduled = false
            submit()
            node.runTurns()
        }
    }
}

// Returns results from other threads to an event loop.

/// Delivers the replica's responses to one event loop.
final class LoopResponses: ResponseSink {
    private let outbox: LoopOutbox<PendingResponse>

    init(_ loop: ServerLoop) {
        outbox = LoopOutbox(loop) { responses in
            for index in responses.indices { responses[index].deliver() }
        }
    }

    func deliver(_ responses: [PendingResponse]) { outbox.push(contentsOf: responses) }
}

/// Waits for a response from the replica. `body` gets it on the event loop.
package final class PendingQuery<Value: Sendable>: ResponseWaiter, @unchecked Sendable {
    // Unchecked: it travels to the replica and back. The event loop that creates it is the owner.
    private let owner = ThreadOwner()
    package let loopIndex: Int
    /// The client, for changes that are logged with their requester.
    package let requester: String?
    private let call: ServerCall?
    private let body: (Result<Value, NodeError>) -> Void

    /// - Parameter call: the client's call, whose end abandons the request.
    package init(
        loopIndex: Int, requester: String? = nil, call: ServerCall? = nil,
        _ body: @escaping (Result<Value, NodeError>) -> Void
    ) {
        owner.assertCurrent()
        self.loopIndex = loopIndex
        self.requester = requester
        self.call = call
        self.body = body
    }

    package func isAbandoned(at now: Instant) -> Bool { call?.hasEnded(by: now) ?? false }

    package func replicaResponded(_ response: Result<Value, NodeError>) {
        owner.assertCurrent()
        body(response)
    }
}

/// A continuation for an event loop. Other threads may pass it on but must not call it.
package struct LoopContinuation<Value>: Sendable {
    private let bound: NIOLoopBound<(Value) -> Void>

    /// Create it on that loop.
    package init(on loop: ServerLoop, _ body: @escaping (Value) -> Void) {
        bound = NIOLoopBound(body, eventLoop: loop.eventLoop)
    }

    package var body: (Value) -> Void { bound.value }
}
