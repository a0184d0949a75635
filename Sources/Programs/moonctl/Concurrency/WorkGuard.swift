import Glibc
import MoonraftCommandKit

/// Runs the program of a lock, and ends all processes that descend from it when the lock is lost.
///
/// The guard is a second process of `moonctl`, between the first one and the program. It adopts orphans, so that no descendant
/// gets out of its sight, and it outlives a `moonctl` that is killed. A process group would do neither, and could not share the
/// terminal with the other commands of a pipeline.
struct WorkGuard {
    /// The first argument of the guard's process.
    static let word = Array("--guard-work".utf8)
    private static let lockLost = SIGUSR1
    private static let pollMicroseconds = 20_000
    /// A process of another user, or one that hangs in the kernel, cannot be killed.
    private static let maxKillTime = Duration.seconds(2)
    /// `PR_SET_CHILD_SUBREAPER`
    private static let adoptOrphans: Int32 = 36

    private let parent: pid_t
    /// A pipe for the reason of a failure.
    private let report: Int32
    private let grace: Duration
    private let words: [[UInt8]]

    /// Like ``ChildProcess/run(_:adding:descriptors:stop:grace:)``, but a cancellation ends the program's descendants too.
    static func run(_ words: [[UInt8]], adding variables: [String], grace: Duration) async -> ChildProcess.Failure? {
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { return .init(reason: String(cString: strerror(errno)), code: 1) }
        defer { for end in ends { close(end) } }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        _ = fcntl(ends[0], F_SETFL, O_NONBLOCK)
        becomeReaper()
        let numbers = [Int(getpid()), Int(ends[1]), Int(grace / .milliseconds(1))].map { Array("\($0)".utf8) }
        let failure = await ChildProcess.run(
            [Array("/proc/self/exe".utf8), word] + numbers + words, adding: variables, descriptors: [ends[1]: ends[1]],
            stop: lockLost, grace: grace + maxKillTime * 2)
        guard let failure else { return nil }
        var reason = [UInt8](repeating: 0, count: Int(PIPE_BUF))
        let count = read(ends[0], &reason, reason.count)
        if count > 0 { return .init(reason: String(decoding: reason[..<count], as: UTF8.self), code: failure.code) }
        // The guard was killed, so the work has become that of this process.
        for child in ProcessTree.children(of: getpid()) { ProcessTree.kill(child) }
        return failure
    }

    /// Nil unless these are the arguments of a guard.
    init?(_ arguments: [[UInt8]]) {
        guard arguments.first == Self.word, arguments.count > 4 else { return nil }
        let numbers = arguments[1...3].compactMap { Int(String(decoding: $0, as: UTF8.self)) }
        guard numbers.count == 3 else { return nil }
        parent = pid_t(clamping: numbers[0])
        report = Int32(clamping: numbers[1])
        grace = .milliseconds(numbers[2])
        words = Array(arguments[4...])
    }

    /// The main function of the guard. Call it before the process has other threads.
    func main() -> Never {
        var signals = sigset_t()
        sigemptyset(&signals)
        for number in [SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGPIPE, SIGCHLD, Self.lockLost] {
            sigaddset(&signals, number)
        }
        pthread_sigmask(SIG_BLOCK, &signals, nil)
        _ = fcntl(report, F_SETFD, FD_CLOEXEC)
        Self.becomeReaper()
        var program = pid_t()
        let error = ChildProcess.spawn(&program, words, adding: [], [:])
        // The program stays in the group of moonctl, which has the terminal. A SIGKILL for that group must not end the guard.
        setpgid(0, 0)
        guard let failure = error == 0 ? supervise(program, &signals) : .init(starting: words[0], error: error) else {
            _exit(0)
        }
        _ = Output.write(Array(failure.reason.utf8.prefix(Int(PIPE_BUF))), report)
        _exit(failure.code)
    }

    /// Passes signals on to the program until it ends, or until the lock is gone.
    private func supervise(_ program: pid_t, _ signals: inout sigset_t) -> ChildProcess.Failure? {
        var wasInterrupted = false
        while getppid() == parent {
            var timeout = timespec(tv_sec: 0, tv_nsec: Self.pollMicroseconds * 1_000)
            let number = sigtimedwait(&signals, nil, &timeout)
            if number == Self.lockLost { break }
            if number > 0, number != SIGCHLD {
                wasInterrupted = true
                kill(program, number)
            }
            guard let status = Self.reap()[program] else { continue }
            let failure = ChildProcess.failure(ofWaitStatus: status)
            // A program that has ended by itself may have started a service on purpose. Codes above 128 stand for signals.
            if wasInterrupted || failure?.code ?? 0 > 128 { endWork() }
            return failure
        }
        endWork()
        return .init(reason: "the lock is lost", code: 1)
    }

    private func endWork() {
        for process in ProcessTree.descendants(of: getpid()) {
            kill(process, SIGTERM)
            kill(process, SIGCONT)
        }
        let killTime = ContinuousClock.now + grace
        while case let children = ProcessTree.children(of: getpid()), !children.isEmpty {
            if .now > killTime + Self.maxKillTime { return }
            if .now > killTime { children.forEach(ProcessTree.kill) }
            usleep(useconds_t(Self.pollMicroseconds))
            _ = Self.reap()
        }
    }

    /// The wait status of each child that has ended.
    private static func reap() -> [pid_t: Int32] {
        var ended: [pid_t: Int32] = [:]
        var status: Int32 = 0
        while case let child = waitpid(-1, &status, WNOHANG), child > 0 { ended[child] = status }
        return ended
    }

    /// Orphans among the descendants of this process become its children. Swift does not import the variadic `prctl`.
    private static func becomeReaper() {
        typealias Control = @convention(c) (Int32, UInt, UInt, UInt, UInt) -> Int32
        guard let control = dlsym(nil, "prctl") else { preconditionFailure("the C library has no prctl") }
        _ = unsafeBitCast(control, to: Control.self)(adoptOrphans, 1, 0, 0, 0)
    }
}
