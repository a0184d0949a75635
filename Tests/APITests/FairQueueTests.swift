// One client's flood of passwords must not keep the others waiting.

import Testing

@testable import MoonraftAPI
@testable import MoonraftRPC

@Suite struct FairQueueTests {
    @Test func sendersAreServedInTurn() {
        var queue = FairQueue<String, String>(limit: 10, limitForEach: 5)
        for job in ["a1", "a2", "a3"] { _ = queue.add(job, from: "a") }
        _ = queue.add("b1", from: "b")
        #expect(
            [queue.next(), queue.next(), queue.next(), queue.next(), queue.next()] == ["a1", "b1", "a2", "a3", nil])
    }

    @Test func oneSenderHasALimitOfItsOwn() {
        var queue = FairQueue<String, Int>(limit: 10, limitForEach: 2)
        _ = queue.add(1, from: "a")
        _ = queue.add(2, from: "a")
        guard case .rejected = queue.add(3, from: "a") else {
            Issue.record("a third job was taken")
            return
        }
        #expect(queue.count == 2)
    }

    @Test func aFullQueueMakesRoomForAnotherSender() {
        var queue = FairQueue<String, Int>(limit: 4, limitForEach: 4)
        for job in 1...4 { _ = queue.add(job, from: "a") }
        guard case .replaced(4) = queue.add(9, from: "b") else {
            Issue.record("the newest job of the busiest sender did not make room")
            return
        }
        #expect([queue.next(), queue.next()] == [1, 9])
    }
}
