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
