import MoonraftThreads
import Testing

@Suite struct WorkerTests {
    private let worker = Worker(queue: [Int]())
    private let done = Mailbox<Int>(capacity: 1)

    private func startThread() {
        worker.start(name: "test") {
            while let job = worker.next({ $0.popLast() }) { done.post(job) }
        }
    }

    @Test func aJobMayArriveBeforeTheThread() {
        worker.withQueue { $0.append(7) }
        startThread()
        #expect(done.takeOnlyItem() == 7)
        worker.stop()
    }

    @Test(arguments: [1, 3]) func eachJobWakesAThreadAndRunsOnce(threads: Int) {
        for _ in 0..<threads { startThread() }
        for job in 0..<100 {
            worker.withQueue { $0.append(job) }
            #expect(done.takeOnlyItem() == job)
        }
        worker.stop()
        #expect(done.isEmpty)
    }

    @Test func aStoppedWorkerLeavesItsJobsInTheQueue() {
        worker.withQueue { $0.append(7) }
        worker.stop()
        #expect(worker.next { $0.popLast() } == nil)
        #expect(worker.withQueue { $0 } == [7])
    }
}
