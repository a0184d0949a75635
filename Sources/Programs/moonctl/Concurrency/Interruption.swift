import Glibc
import Synchronization

/// The signals that end a program, for commands that have to clean up first.
enum Interruption {
    private static let flag = Atomic<Bool>(false)
    /// The process that gets the signals too; 0 for none.
    static let child = Atomic<pid_t>(0)

    /// From here on, these signals no longer end the process, but only ``wait()``.
    static func catchSignals() {
        // The handler must not be the first to use these, because that would initialize them.
        _ = (flag.load(ordering: .relaxed), child.load(ordering: .relaxed))
        for number in [SIGINT, SIGTERM, SIGHUP, SIGQUIT] {
            let old = signal(number) { number in
                Interruption.flag.store(true, ordering: .relaxed)
                let child = Interruption.child.load(ordering: .relaxed)
                // A terminal sends the signals of its keys to both processes.
                let isTyped = (number == SIGINT || number == SIGQUIT) && tcgetpgrp(STDIN_FILENO) == getpgrp()
                if child != 0, !isTyped { kill(child, number) }
            }
            // As `nohup` has left it.
            if number == SIGHUP, old != nil { signal(number, old) }
        }
    }

    /// Waits for one of the signals.
    static func wait() async throws {
        while !flag.load(ordering: .relaxed) { try await Task.sleep(for: .milliseconds(100)) }
    }
}
