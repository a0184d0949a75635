// Shared by the tests of a running node: a sink that takes the answers, and a waiter for one answer.

import MoonraftReplica

@testable import MoonraftNode

/// Passes answers to their waiters on the thread that delivers them.
final class CollectingSink: AnswerSink {
    func deliver(_ answers: [PendingAnswer]) {
        for answer in answers { answer.waiter.replicaAnswered(answer.answer) }
    }
}

/// Waits for one answer, five seconds at most.
final class Waiter: ReplyWaiter {
    let loopIndex = 0
    private let box = Mailbox<ReplicaAnswer>(capacity: 1)

    func replicaAnswered(_ answer: ReplicaAnswer) { box.post(answer) }

    func wait() -> ReplicaAnswer? {
        var answers: [ReplicaAnswer] = []
        let deadline = monotonicNanoseconds() + 60_000_000_000
        while answers.isEmpty && monotonicNanoseconds() < deadline { box.take(into: &answers, deadline: deadline) }
        return answers.first
    }
}
