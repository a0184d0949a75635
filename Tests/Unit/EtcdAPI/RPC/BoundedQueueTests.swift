// One client's flood of passwords or scrapes must not keep the others waiting.

import MoonraftRPC
import Testing

@Suite struct BoundedQueueTests {
    private let queue = WeightedQueue<String>()

    /// Offers jobs whose first letter is their sender, and returns those that were dropped.
    @discardableResult
    private func offer(_ jobs: String..., maxJobs: Int = 10, maxJobsPerFlow: Int = 10) -> [String] {
        let limits = QueueLimits(maxJobs: maxJobs, maxJobsPerFlow: maxJobsPerFlow)
        return jobs.compactMap { queue.offer($0, to: Flow(sender: String($0.prefix(1))), within: limits) }
    }

    private func drain() -> [String] { Array(AnyIterator(queue.nextRoundRobin)) }

    @Test func sendersAreServedInTurn() {
        offer("a1", "a2", "a3", "b1")
        #expect(drain() == ["a1", "b1", "a2", "a3"])
    }

    @Test func aStreamOfNewSendersDoesNotStarveAnOldOne() {
        offer("a1", "a2")
        let served = ["b1", "c1", "d1"].map { job in
            offer(job)
            return queue.nextRoundRobin()
        }
        #expect(served == ["a1", "b1", "a2"])
    }

    @Test func oneSenderHasALimitOfItsOwn() {
        #expect(offer("a1", "a2", "a3", "b1", maxJobsPerFlow: 2) == ["a3"])
        #expect(queue.count == 3)
    }

    @Test func aFullQueueDropsTheNewestJobOfTheBusiestSender() {
        #expect(offer("a1", "a2", "a3", "a4", "b1", maxJobs: 4) == ["a4"])
        #expect(drain() == ["a1", "b1", "a2", "a3"])
    }

    @Test func aFullQueueTakesOnlyFromASenderWhoHasMore() {
        #expect(offer("a1", "a2", "b1", maxJobs: 3) == [])
        #expect(offer("b2", "a3", "c1", "d1", maxJobs: 3) == ["b2", "a3", "a2", "d1"])
        #expect(queue.count == 3)
        #expect(drain() == ["a1", "b1", "c1"])
        #expect(offer("a4", maxJobs: 3) == [])
        #expect(drain() == ["a4"])
    }
}
