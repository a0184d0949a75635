// Returns results from other threads to an event loop.

import MoonraftNode
import MoonraftRPC
import MoonraftReplica

/// Delivers the replica's responses to one event loop.
final class LoopAnswers: AnswerSink {
    private let outbox: LoopOutbox<PendingAnswer>

    init(_ loop: ServerLoop) {
        outbox = LoopOutbox(loop) { answers in
            for index in answers.indices {
                answers[index].waiter.replicaAnswered(answers[index].answer)
            }
        }
    }

    func deliver(_ answers: [PendingAnswer]) { outbox.push(contentsOf: answers) }
}

/// Waits for a response from the replica. `body` gets it on the event loop.
final class PendingQuery: ReplyWaiter, @unchecked Sendable {
    // Unchecked: it travels to the replica and back, but only the event loop uses it.
    let loopIndex: Int
    /// The client, for changes that are logged with their requester.
    let asker: String?
    private let body: (ReplicaAnswer) -> Void

    init(loopIndex: Int, asker: String? = nil, _ body: @escaping (ReplicaAnswer) -> Void) {
        self.loopIndex = loopIndex
        self.asker = asker
        self.body = body
    }

    func replicaAnswered(_ answer: ReplicaAnswer) { body(answer) }
}

/// A continuation for an event loop. Other threads may pass it on but must not call it.
final class LoopReturn<Value>: @unchecked Sendable {
    let body: (Value) -> Void

    init(_ body: @escaping (Value) -> Void) { self.body = body }
}
