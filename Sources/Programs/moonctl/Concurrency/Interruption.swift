import Glibc
import Synchronization

/// SIGINT and SIGTERM, for commands that have to clean up first.
enum Interruption {
    private static let flag = Atomic<Bool>(false)

    static var hasCome: Bool { flag.load(ordering: .relaxed) }

    /// From here on, these signals no longer end the process, but only set ``hasCome``.
    static func catchSignals() {
        // The handler must not be the first to use the flag, because that would initialize it.
        _ = hasCome
        for number in [SIGINT, SIGTERM] { signal(number) { _ in Interruption.flag.store(true, ordering: .relaxed) } }
    }

    /// Waits for one of the signals, or until the lease is lost.
    static func wait(with lease: SessionLease) async throws(CommandError) {
        while !hasCome {
            if lease.isLost { throw CommandError(.error, "session expired") }
            try? await Task.sleep(for: .milliseconds(100))
        }
    }
}
