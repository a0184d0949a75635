import FoundationEssentials
import Glibc
import Moonraft
import Synchronization

/// A shell command that prints a token. It runs as a credential plugin of kubectl does: it shares standard error, and
/// standard input only if that is the user's terminal.
struct TokenCommand: Sendable {
    /// Continues the sentence "the token command …". It never quotes the command, which may contain a secret.
    struct Problem: Error, Equatable, CustomStringConvertible {
        let description: String

        init(_ description: String) { self.description = description }
    }

    static let maxOutputBytes = 64 << 10
    static let pollInterval = Duration.milliseconds(5)
    private static let maxTime = Duration.seconds(30)
    /// A person may have to log in.
    private static let maxInteractiveTime = Duration.seconds(300)

    /// The commands that run now. Nobody would enforce their time limit after this process has exited.
    private static let running = Mutex<Set<pid_t>>([])
    private static let killsAtExit: Void = {
        atexit { TokenCommand.running.withLock { $0.forEach(ProcessTree.kill) } }
    }()

    let line: String
    let isInteractive: Bool
    let timeout: Duration

    func run() async throws(Problem) -> IssuedToken {
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else { throw Self.cannotStart(errno) }
        defer { for end in ends { close(end) } }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        _ = fcntl(ends[0], F_SETFL, O_NONBLOCK)
        let process = try start(printingTo: ends[1])
        Self.killsAtExit
        Self.running.withLock { _ = $0.insert(process) }
        defer { Self.running.withLock { _ = $0.remove(process) } }

        // It polls, because the program of `lock` may occupy the only thread of the pool. It waits for the shell and not
        // for the end of the pipe, which an agent that the command has started keeps open.
        let deadline = ContinuousClock.now + timeout
        var output: [UInt8] = []
        while true {
            var status: Int32 = 0
            let hasEnded = waitpid(process, &status, WNOHANG) != 0
            Self.read(ends[0], into: &output)
            let isTooLong = output.count > Self.maxOutputBytes
            if !hasEnded, isTooLong || .now >= deadline || Task.isCancelled {
                // The command has no process group of its own, because it could then neither use the terminal nor get its Ctrl-C.
                ProcessTree.kill(process)
                while waitpid(process, &status, 0) < 0, errno == EINTR {}
                if Task.isCancelled { throw Problem("was cancelled") }
                if !isTooLong { throw Problem("has not ended within \(GoDuration.text(timeout))") }
            }
            if isTooLong { throw Problem("prints more than \(Self.maxOutputBytes >> 10) KiB") }
            if hasEnded {
                guard let failure = ChildProcess.failure(ofWaitStatus: status) else { break }
                throw Problem(failure.code == 127 ? "was not found (exit status 127)" : "has failed: \(failure.reason)")
            }
            try? await Task.sleep(for: Self.pollInterval)
        }
        return try IssuedToken(output: output)
    }

    private func start(printingTo output: Int32) throws(Problem) -> pid_t {
        let nothing = open("/dev/null", O_RDONLY | O_CLOEXEC)
        guard nothing >= 0 else { throw Self.cannotStart(errno) }
        defer { close(nothing) }
        var descriptors = [STDOUT_FILENO: output]
        if !isInteractive { descriptors[STDIN_FILENO] = nothing }
        let info = """
            {"kind":"ExecCredential","apiVersion":"\(IssuedToken.apiVersions[0])","spec":{"interactive":\(isInteractive)}}
            """
        var process = pid_t()
        let words = ["/bin/sh", "-c", line].map { Array($0.utf8) }
        let error = ChildProcess.spawn(&process, words, adding: ["KUBERNETES_EXEC_INFO=\(info)"], descriptors)
        guard error == 0 else { throw Self.cannotStart(error) }
        return process
    }

    /// Takes what has arrived, until the output is too long.
    private static func read(_ descriptor: Int32, into output: inout [UInt8]) {
        var chunk = [UInt8](repeating: 0, count: 4096)
        while output.count <= maxOutputBytes {
            let count = Glibc.read(descriptor, &chunk, chunk.count)
            if count <= 0 { return }
            output += chunk[..<count]
        }
    }

    private static func cannotStart(_ error: Int32) -> Problem {
        Problem("cannot start: \(String(cString: strerror(error)))")
    }
}

extension TokenCommand {
    /// - Parameter commandTimeout: raises the time limit if it is longer.
    init(_ line: String, commandTimeout: Duration) {
        // A job in the background would be stopped if it read from the terminal.
        let isInteractive = isatty(STDIN_FILENO) == 1 && [-1, getpgrp()].contains(tcgetpgrp(STDIN_FILENO))
        let limit = isInteractive ? Self.maxInteractiveTime : Self.maxTime
        self.init(line: line, isInteractive: isInteractive, timeout: min(max(limit, commandTimeout), .maxWait))
    }
}
