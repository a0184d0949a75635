import CMoonraftSupport
import Glibc
import NIOConcurrencyHelpers
import NIOCore

/// Threads that compute handshakes, so that no event loop does.
///
/// A handshake costs as much CPU time as a hundred requests. The threads yield to event loops, but get their share of a
/// busy CPU. With a lower priority they were stopped for seconds while they held a lock of the memory allocator, and
/// event loops waited for it.
package final class HandshakeThreads: @unchecked Sendable {
    // Unchecked: guarded by `lock`, a condition lock, which a `Mutex` cannot replace.

    package typealias Job = @Sendable () -> Void

    /// The maximum number of queued jobs, for all connections. Two threads need a few seconds for them, and no client
    /// waits longer.
    package static let maxWaiting = 4096

    private let limit: Int
    /// Its value is true while there is something to do.
    private let lock = ConditionLock(value: false)
    private var jobs = CircularBuffer<Job>()
    /// Steps of handshakes that have begun. They come first, so a flood of new connections does not delay them.
    private var laterJobs = CircularBuffer<Job>()
    private var isStopped = false

    package init(count: Int, limit: Int = HandshakeThreads.maxWaiting) {
        self.limit = limit
        for _ in 0..<max(1, count) { start() }
    }

    /// Runs `job` on one of the threads. Returns false if the queue is full.
    ///
    /// - Parameter isFirst: whether it is the first step of a handshake.
    package func run(isFirst: Bool = true, _ job: @escaping Job) -> Bool {
        lock.lock()
        let isAccepted = !isStopped && jobs.count + laterJobs.count < limit
        if isAccepted {
            if isFirst { jobs.append(job) } else { laterJobs.append(job) }
        }
        lock.unlock(withValue: hasWork)
        return isAccepted
    }

    private var hasWork: Bool { isStopped || !jobs.isEmpty || !laterJobs.isEmpty }

    /// The number of queued jobs.
    package var waiting: Int {
        lock.lock()
        defer { lock.unlock() }
        return jobs.count + laterJobs.count
    }

    /// Ends the threads after their current jobs. Queued jobs are dropped.
    package func stop() {
        lock.lock()
        isStopped = true
        jobs.removeAll()
        laterJobs.removeAll()
        lock.unlock(withValue: true)
    }

    private func work() {
        while true {
            lock.lock(whenValue: true)
            let job = laterJobs.popFirst() ?? jobs.popFirst()
            let isStopped = isStopped
            lock.unlock(withValue: hasWork)
            if isStopped { return }
            job?()
        }
    }

    private func start() {
        let owner = Unmanaged.passRetained(self).toOpaque()
        var thread = pthread_t()
        let status = pthread_create(
            &thread, nil,
            { argument in
                guard let argument else { return nil }
                let owner = Unmanaged<HandshakeThreads>.fromOpaque(argument).takeRetainedValue()
                _ = moonraft_thread_set_name("handshake")
                _ = moonraft_thread_set_batch()
                owner.work()
                return nil
            }, owner)
        precondition(status == 0, "pthread_create for a handshake thread: errno \(status)")
        pthread_detach(thread)
    }
}
