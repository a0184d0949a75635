import Glibc
import Synchronization

/// One or more threads that take jobs from a queue. The owner chooses the type of the queue, and so its order and its bound.
///
///     worker.start(name: "example") {
///         while let job = worker.next({ $0.popFirst() }) { job() }
///     }
///     worker.withQueue { $0.append(job) }
///
/// State that belongs to a thread, such as an LMDB reader or a Lua VM, is a local variable of that loop.
///
/// Unchecked: guarded by `lock`. A `Mutex` cannot wait for a condition.
package final class Worker<Queue>: @unchecked Sendable {
    private let lock = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
    private let changed = UnsafeMutablePointer<pthread_cond_t>.allocate(capacity: 1)
    private var queue: Queue
    private var isStopped = false
    private let threads = Mutex<[OwnedThread]>([])

    package init(queue: sending Queue) {
        self.queue = queue
        pthread_mutex_init(lock, nil)
        pthread_cond_init(changed, nil)
    }

    deinit {
        pthread_cond_destroy(changed)
        pthread_mutex_destroy(lock)
        changed.deallocate()
        lock.deallocate()
    }

    /// Starts one more thread. Its `loop` must return when ``next(_:)`` returns nil.
    package func start(name: String, loop: @escaping @Sendable () -> Void) {
        threads.withLock { $0.append(OwnedThread(name: name, body: loop)) }
    }

    /// Reads or changes the queue under the lock, and then wakes one idle thread. Any thread may call it.
    package func withQueue<Value>(_ body: (inout Queue) -> Value) -> Value {
        defer { pthread_cond_signal(changed) }
        return withLock { body(&queue) }
    }

    /// Blocks until `take` finds a job in the queue. Returns nil once the worker is stopped.
    package func next<Job>(_ take: (inout Queue) -> Job?) -> Job? {
        withLock {
            while !isStopped {
                if let job = take(&queue) { return job }
                pthread_cond_wait(changed, lock)
            }
            return nil
        }
    }

    /// Waits until the threads have finished their current jobs and have ended. Other jobs stay in the queue.
    package func stop() {
        withLock { isStopped = true }
        pthread_cond_broadcast(changed)
        for thread in threads.withLock({ $0 }) { thread.join() }
    }

    private func withLock<Value>(_ body: () -> Value) -> Value {
        pthread_mutex_lock(lock)
        defer { pthread_mutex_unlock(lock) }
        return body()
    }
}
