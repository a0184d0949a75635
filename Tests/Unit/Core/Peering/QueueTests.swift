// Every message for a peer is either handed to its socket or counted as a failure.

import Testing

@testable import MoonraftPeering

@Suite struct PeerQueueTests {
    @Test func messagesThatWaitWhenTheConnectionEndsCountAsFailed() {
        let queues = PeerQueues(quickConfiguration())
        let counters = PeerCounters(id: 2)
        queues.add(counters)
        queues.open(2)
        _ = queues.push((1...3).map { heartbeat(1, 2, $0) })
        let taken = queues.take(2)
        queues.encoded(2, messages: 1, bytes: taken[0].size)
        _ = queues.push([heartbeat(1, 2, 4)])
        #expect(counters.sentFailures == 0)
        queues.close(2)
        #expect(counters.sentFailures == 3)
        // The next connection begins with an empty queue.
        queues.open(2)
        #expect(queues.take(2).isEmpty)
    }
}
