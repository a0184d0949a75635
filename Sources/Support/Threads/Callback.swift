import Synchronization

/// A closure that one thread sets and any thread calls. Until it is set, a call does nothing.
///
/// Do not put a closure into a `Mutex` directly or in a tuple. Each `withLock` would wrap it in two more thunks, until its
/// call overflows the stack. A closure in a struct stays as it is.
package final class Callback<Argument>: Sendable {
    private struct Stored {
        let body: @Sendable (Argument) -> Void
    }

    private let stored = Mutex<Stored?>(nil)

    package init() {}

    package func set(_ body: @escaping @Sendable (Argument) -> Void) { stored.withLock { $0 = Stored(body: body) } }

    /// Calls the closure on this thread, outside the lock.
    package func callAsFunction(_ argument: Argument) { stored.withLock { $0 }?.body(argument) }
}

extension Callback where Argument == Void {
    package func callAsFunction() { self(()) }
}
