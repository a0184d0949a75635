// A named POSIX thread that can be joined, for example the replica, WAL, backend and plugin threads.

import CMoonraftSupport
import Glibc
import Synchronization

/// Runs `body` once on its own thread. `join` waits until it ends.
package final class OwnedThread: Sendable {
    private let handle = Mutex<pthread_t?>(nil)

    private let completion = Completion()

    private final class Completion: Sendable { let isDone = Atomic(false) }

    private final class Start {
        let name: String
        let nice: Int32
        let body: @Sendable () -> Void
        init(name: String, nice: Int32, body: @escaping @Sendable () -> Void) {
            self.name = name
            self.nice = nice
            self.body = body
        }
    }

    /// Nice value for bulk work that nobody waits for. Such a thread gets about a tenth of a normal thread's share
    /// of a busy CPU, and all of an idle one.
    package static let bulkNice: Int32 = 10

    /// - Parameters:
    ///   - name: the system shows at most 15 bytes.
    ///   - nice: 0 for threads that clients wait for.
    package init(name: String, nice: Int32 = 0, body: @escaping @Sendable () -> Void) {
        let start = Start(name: name, nice: nice) { [completion] in
            body()
            completion.isDone.store(true, ordering: .releasing)
        }
        let (thread, status) = Self.create(start)
        precondition(status == 0, "pthread_create for \(name): errno \(status)")
        handle.withLock { $0 = thread }
    }

    /// Runs `body` on a thread that nobody joins. Returns false if the system has no thread left.
    package static func startDetached(name: String, body: @escaping @Sendable () -> Void) -> Bool {
        let (thread, status) = create(Start(name: name, nice: 0, body: body))
        if status == 0 { pthread_detach(thread) }
        return status == 0
    }

    private static func create(_ start: Start) -> (thread: pthread_t, status: Int32) {
        let retained = Unmanaged.passRetained(start)
        var thread = pthread_t()
        let status = pthread_create(
            &thread, nil,
            { argument in
                guard let argument else { return nil }
                let start = Unmanaged<Start>.fromOpaque(argument).takeRetainedValue()
                _ = moonraft_thread_set_name(start.name)
                if start.nice != 0 { _ = moonraft_thread_set_nice(start.nice) }
                start.body()
                return nil
            }, retained.toOpaque())
        if status != 0 { retained.release() }
        return (thread, status)
    }

    /// A thread that is neither joined nor detached would keep its stack after its end.
    deinit { detach() }

    /// Lets the thread end without a join.
    package func detach() {
        if let thread = handle.withLock({ $0.take() }) { pthread_detach(thread) }
    }

    /// Waits for a thread that may hang in a system call. Returns false, and detaches it, once `givesUp` returns true.
    @discardableResult
    package func join(until givesUp: () -> Bool) -> Bool {
        while !completion.isDone.load(ordering: .acquiring) {
            if givesUp() {
                detach()
                return false
            }
            usleep(1_000)
        }
        join()
        return true
    }

    /// Waits for the thread to end; later calls return at once.
    package func join() {
        if let thread = handle.withLock({ $0.take() }) { pthread_join(thread, nil) }
    }
}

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
