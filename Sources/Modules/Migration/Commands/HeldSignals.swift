import Glibc
import MoonraftCommandKit
import Synchronization

/// Defers the signals that end a command, while it must not end halfway. Only one may exist at a time.
struct HeldSignals {
    private static let numbers = [SIGINT, SIGTERM, SIGHUP]
    private static let maxWait = Duration.seconds(30)
    /// The last signal that arrived; 0 for none.
    private static let last = Atomic<Int32>(0)
    private static let arrivals = Atomic<Int>(0)

    private let handlers: [__sighandler_t?]

    init() {
        // Also makes sure that the handler finds them initialized.
        Self.last.store(0, ordering: .relaxed)
        Self.arrivals.store(0, ordering: .relaxed)
        handlers = Self.numbers.map { number in
            signal(number) {
                HeldSignals.last.store($0, ordering: .relaxed)
                HeldSignals.arrivals.add(1, ordering: .relaxed)
            }
        }
    }

    /// How many have arrived.
    private var count: Int { Self.arrivals.load(ordering: .relaxed) }

    /// Repeats a call that decides which cluster accepts writes, on new connections, until it succeeds, time is up, or the user
    /// interrupts it.
    ///
    /// - Returns: the last error; nil after success.
    func insist(on session: Session, _ call: () async throws -> Void) async -> String? {
        let deadline = ContinuousClock.now + Self.maxWait
        let earlierSignals = count
        while true {
            do {
                try await call()
                return nil
            } catch {
                if error is LinkStop || ContinuousClock.now > deadline || count > earlierSignals {
                    return Link.text(error)
                }
                session.channel.leaveMember()
            }
            try? await Task.sleep(for: .milliseconds(200))
        }
    }

    /// Stops deferring signals. The last one that arrived takes effect now.
    func release() {
        for (number, handler) in zip(Self.numbers, handlers) { signal(number, handler) }
        let number = Self.last.load(ordering: .relaxed)
        if number != 0 { raise(number) }
    }
}
