import Glibc
import Moonraft
import Synchronization

/// SIGINT and SIGTERM, for commands that have to clean up first.
enum Interruption {
    private static let flag = Atomic<Bool>(false)

    /// From here on, these signals no longer end the process, but only ``wait()``.
    static func catchSignals() {
        // The handler must not be the first to use the flag, because that would initialize it.
        _ = flag.load(ordering: .relaxed)
        for number in [SIGINT, SIGTERM] { signal(number) { _ in Interruption.flag.store(true, ordering: .relaxed) } }
    }

    /// Waits for one of the signals.
    static func wait() async throws {
        while !flag.load(ordering: .relaxed) { try await Task.sleep(for: .milliseconds(100)) }
    }
}
