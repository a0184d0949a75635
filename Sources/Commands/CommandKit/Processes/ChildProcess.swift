import FoundationEssentials
import Glibc
import Moonraft
import MoonraftGoText
import NIOPosix
import Synchronization

/// Runs a program until it ends. Its arguments are bytes, and it shares this process's terminal.
package enum ChildProcess {
    package struct Failure {
        package let reason: String
        /// The exit code for this process, if it passes on that of the program.
        package let code: Int32

        package init(reason: String, code: Int32) {
            self.reason = reason
            self.code = code
        }
    }

    /// Runs a program from PATH. If the task is cancelled, the program gets the signal `stop`, and after `grace` SIGKILL.
    ///
    /// - Parameters:
    ///   - variables: added to the inherited ones.
    ///   - descriptors: the files that replace the program's standard streams, by their numbers.
    /// - Returns: nil when it exited with 0; otherwise what happened.
    package static func run(
        _ words: [[UInt8]], adding variables: [String], descriptors: [Int32: Int32] = [:], stop: Int32 = SIGTERM,
        grace: Duration = .seconds(1)
    ) async -> Failure? {
        guard let name = words.first else { return nil }
        var process = pid_t()
        let status = spawn(&process, words, adding: variables, descriptors)
        if status != 0 { return Failure(starting: name, error: status) }
        Interruption.forward(to: process)
        let ended = OneShot<Void>()
        NIOThreadPool.singleton.submit { [process] _ in
            // Leaves the process unreaped, so that its id cannot belong to another one when a signal is sent.
            var info = siginfo_t()
            while waitid(P_PID, id_t(process), &info, WEXITED | WNOWAIT) < 0, errno == EINTR {}
            ended.resolve(())
        }
        if await ended.wait() == nil {
            kill(process, stop)
            await withoutCancellation { [process] in
                if await ended.wait(until: .now + grace) == nil { kill(process, SIGKILL) }
                await ended.wait()
            }
        }
        Interruption.stopForwarding()
        var result: Int32 = 0
        while waitpid(process, &result, 0) < 0, errno == EINTR {}
        return failure(ofWaitStatus: result)
    }

    package static func failure(ofWaitStatus result: Int32) -> Failure? {
        let signal = result & 0x7F
        if signal != 0 { return Failure(reason: "signal: \(signal)", code: 128 + signal) }
        let code = (result >> 8) & 0xFF
        return code == 0 ? nil : Failure(reason: "exit status \(code)", code: code)
    }

    /// Returns 0, or the number of an error. The caller reaps the process.
    package static func spawn(
        _ process: inout pid_t, _ words: [[UInt8]], adding variables: [String], _ descriptors: [Int32: Int32]
    ) -> Int32 {
        var actions = posix_spawn_file_actions_t()
        var attributes = posix_spawnattr_t()
        var noSignals = sigset_t()
        posix_spawn_file_actions_init(&actions)
        posix_spawnattr_init(&attributes)
        defer {
            posix_spawn_file_actions_destroy(&actions)
            posix_spawnattr_destroy(&attributes)
        }
        for (number, descriptor) in descriptors { posix_spawn_file_actions_adddup2(&actions, descriptor, number) }
        // The threads of Swift's tasks block all signals, and the program would inherit that.
        sigemptyset(&noSignals)
        posix_spawnattr_setsigmask(&attributes, &noSignals)
        // NIO makes this process ignore SIGPIPE.
        var ignored = noSignals
        sigaddset(&ignored, SIGPIPE)
        posix_spawnattr_setsigdefault(&attributes, &ignored)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF))
        return withPointers(words) { arguments in
            withPointers(environment(adding: variables)) { environment in
                posix_spawnp(
                    &process, String(decoding: words[0], as: UTF8.self), &actions, &attributes, arguments, environment)
            }
        }
    }

    private static func environment(adding variables: [String]) -> [[UInt8]] {
        let names = variables.compactMap { $0.split(separator: "=").first.map { Array("\($0)=".utf8) } }
        var inherited: [[UInt8]] = []
        if let file = fopen("/proc/self/environ", "re") {
            defer { fclose(file) }
            inherited = readAll(file).split(separator: 0).map(Array.init)
        }
        return inherited.filter { variable in !names.contains { variable.starts(with: $0) } }
            + variables.map { Array($0.utf8) }
    }

    package static func readAll(_ file: UnsafeMutablePointer<FILE>) -> [UInt8] {
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 << 10)
        while true {
            let count = fread(&chunk, 1, chunk.count, file)
            if count == 0 { return bytes }
            bytes += chunk[..<count]
        }
    }

    /// Passes the strings as a C array of C strings that is valid while `body` runs.
    private static func withPointers<Result>(
        _ texts: [[UInt8]], _ body: ([UnsafeMutablePointer<CChar>?]) -> Result
    ) -> Result {
        let copies = texts.map { strdup(($0 + [0]).map { CChar(bitPattern: $0) }) }
        defer { for copy in copies { free(copy) } }
        return body(copies + [nil])
    }
}

extension ChildProcess.Failure {
    package init(starting name: [UInt8], error: Int32) {
        self.init(reason: "exec: \(GoText.quote(name)): \(String(cString: strerror(error)).lowercased())", code: 1)
    }
}

/// Finds the processes that another one has started, whatever their groups and sessions.
package enum ProcessTree {
    package static func children(of process: pid_t) -> [pid_t] {
        let tasks = "/proc/\(process)/task"
        return ((try? FileManager.default.contentsOfDirectory(atPath: tasks)) ?? []).flatMap { task -> [pid_t] in
            guard let file = fopen("\(tasks)/\(task)/children", "re") else { return [] }
            defer { fclose(file) }
            return String(decoding: ChildProcess.readAll(file), as: UTF8.self).split(separator: " ")
                .compactMap { pid_t($0) }.filter { $0 > 0 }
        }
    }

    /// Parents come before their children.
    package static func descendants(of process: pid_t) -> [pid_t] {
        children(of: process).flatMap { [$0] + descendants(of: $0) }
    }

    /// Kills a process and its descendants. Each is stopped first, so that it cannot start another one meanwhile.
    package static func kill(_ process: pid_t) {
        Glibc.kill(process, SIGSTOP)
        children(of: process).forEach(kill)
        Glibc.kill(process, SIGKILL)
    }
}

/// The signals that end a program, for commands that have to clean up first.
package enum Interruption {
    private static let flag = Atomic<Bool>(false)
    /// Positive: the process that gets the signals too. Negative: a signal that waits for such a process. It is one word,
    /// so either the handler sees the process, or ``forward(to:)`` sees the signal.
    private static let child = Atomic<pid_t>(0)

    /// From here on, these signals no longer end the process, but only ``wait()``.
    package static func catchSignals() {
        // The handler must not be the first to use these, because that would initialize them.
        _ = (flag.load(ordering: .relaxed), child.load(ordering: .relaxed))
        for number in [SIGINT, SIGTERM, SIGHUP, SIGQUIT] {
            let old = signal(number) { Interruption.handle($0) }
            // As `nohup` has left it.
            if number == SIGHUP, old != nil { signal(number, old) }
        }
    }

    /// Passes signals on to a process, beginning with one that has arrived while it started.
    package static func forward(to process: pid_t) {
        let waiting = child.exchange(process, ordering: .relaxed)
        if waiting < 0 { kill(process, -waiting) }
    }

    /// Call it before the process is reaped.
    static func stopForwarding() { child.store(0, ordering: .relaxed) }

    /// Runs in a signal handler.
    private static func handle(_ number: Int32) {
        flag.store(true, ordering: .relaxed)
        let process = child.compareExchange(expected: 0, desired: -number, ordering: .relaxed).original
        // A terminal sends the signals of its keys to both processes.
        let isTyped = (number == SIGINT || number == SIGQUIT) && tcgetpgrp(STDIN_FILENO) == getpgrp()
        if process > 0, !isTyped { kill(process, number) }
    }

    package static var hasArrived: Bool { flag.load(ordering: .relaxed) }

    /// Waits for one of the signals.
    package static func wait() async throws {
        while !hasArrived { try await Task.sleep(for: .milliseconds(100)) }
    }
}
