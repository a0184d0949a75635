import Glibc

/// Blocks signals in all threads that start later and returns them one by one.
struct SignalWaiter {
    /// Other threads send this to end a wait.
    static let wakeUp = SIGUSR1
    /// Waits between checks that a client or a person waits for, and between all others. In nanoseconds.
    static let shortWait = 20_000_000
    static let longWait = 500_000_000

    private var set = sigset_t()

    init(_ signals: [Int32]) {
        sigemptyset(&set)
        for number in signals { sigaddset(&set, number) }
        pthread_sigmask(SIG_BLOCK, &set, nil)
    }

    /// Nil if no signal has arrived.
    ///
    /// - Parameter limit: in nanoseconds, less than a second.
    func wait(atMost limit: Int) -> Int32? {
        var set = set
        var timeout = timespec(tv_sec: 0, tv_nsec: limit)
        let number = sigtimedwait(&set, nil, &timeout)
        return number < 0 ? nil : number
    }

    /// Waits for SIGTERM or SIGINT. Another signal ends the wait too.
    func isAskedToStop(within limit: Int) -> Bool { [SIGTERM, SIGINT].contains(wait(atMost: limit)) }
}
