// Once glibc's allocator has made all its arenas, it gives each new thread the next one, and each arena keeps the large
// buffers that were freed in it. With a new thread for each job, a member would keep those buffers once for each arena.

import MoonraftBase
import Synchronization

/// Keeps one idle thread for the next job. A job never waits for another one, so the caller must bound their number.
package final class CachedThreadPool: Sendable {
    /// Does the work, and returns the function that delivers its result.
    private typealias Job = @Sendable () -> () -> Void
    /// Nil ends the thread.
    private typealias Inbox = Mailbox<Job?>

    private let name: String
    private let nice: Int32
    private let idle = Mutex<Inbox?>(nil)

    /// - Parameter nice: with 0, a thread inherits the nice value of the caller that has started it.
    package init(name: String, nice: Int32 = 0) {
        self.name = name
        self.nice = nice
    }

    deinit { idle.withLock { $0 }?.post(nil) }

    /// Starts `work`, and returns the mailbox that gets its result.
    @discardableResult
    package func submit<Value: Sendable>(_ work: @escaping @Sendable () -> Value) -> Mailbox<Value> {
        let results = Mailbox<Value>(capacity: 1)
        let inbox = idle.withLock { $0.take() } ?? startThread()
        inbox.post {
            let value = work()
            return { results.post(value) }
        }
        return results
    }

    private func startThread() -> Inbox {
        let inbox = Inbox(capacity: 1)
        OwnedThread(name: name, nice: nice) { [weak self] in
            while let deliver = inbox.takeOnlyItem()?() {
                // The caller may submit its next job as soon as it has the result.
                let isKept = self?.keep(inbox) ?? false
                deliver()
                if !isKept { return }
            }
        }.detach()
        return inbox
    }

    private func keep(_ inbox: Inbox) -> Bool {
        idle.withLock { idle in
            if idle == nil { idle = inbox }
            return idle === inbox
        }
    }
}

extension Mailbox {
    /// Waits without a time limit, on a mailbox that gets one item at a time.
    package func takeOnlyItem() -> Item {
        var items: [Item] = []
        while items.isEmpty { take(into: &items, deadline: .now + .seconds(3600)) }
        precondition(items.count == 1, "a mailbox for one item has \(items.count)")
        return items[0]
    }
}
