import CMoonraftSpawn
import Foundation
import Synchronization

/// Runs programs for synchronous tests.
///
/// One shell starts all of them, and ends with this process. Each child of this process would hold the file locks and
/// listening sockets of other tests for a moment.
///
/// Foundation's `Process` can crash in Swift 6.3.1. swift-subprocess needs a free thread of Swift's cooperative pool, and
/// synchronous tests can block all of them.
package enum Shell {
    private struct Timeout: Error {
        let script: String
    }

    private static let maxWaitMilliseconds: Int32 = 90_000
    /// The settings of the developer must not reach the programs.
    private static let hiddenVariablePrefixes = ["MOONCTL_", "ETCDCTL_", "XDG_", "NO_COLOR"]
    private static let input = Mutex(start())

    /// Runs a script, and returns its exit code. Its output is discarded. Several scripts can run at the same time.
    package static func run(_ script: String, in directory: String) throws -> Int {
        let result = Pipe()
        defer { extendLifetime(result) }
        let resultPath = "/proc/\(getpid())/fd/\(result.fileHandleForWriting.fileDescriptor)"
        // With `eval`, a syntax error ends only this script, and not the shell.
        let command = "{ (cd \(quoted(directory)) && eval \(quoted(script))) 3>&-; echo $? >&3; } 3>\(resultPath) &\n"
        try input.withLock { try $0.write(contentsOf: Data(command.utf8)) }

        var event = pollfd(fd: result.fileHandleForReading.fileDescriptor, events: Int16(POLLIN), revents: 0)
        while poll(&event, 1, maxWaitMilliseconds) < 0, errno == EINTR {}
        guard event.revents != 0,
            let code = Int(String(decoding: result.fileHandleForReading.availableData.dropLast(), as: UTF8.self))
        else { throw Timeout(script: script) }
        return code
    }

    /// The text as one word of a script.
    package static func quoted(_ text: String) -> String { "'" + text.replacing("'", with: #"'\''"#) + "'" }

    /// Returns the standard input of a new shell.
    private static func start() -> FileHandle {
        let pipe = Pipe()
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_adddup2(&actions, pipe.fileHandleForReading.fileDescriptor, STDIN_FILENO)
        for output in [STDOUT_FILENO, STDERR_FILENO] {
            posix_spawn_file_actions_addopen(&actions, output, "/dev/null", O_WRONLY, 0)
        }
        posix_spawn_file_actions_addclosefrom_np(&actions, STDERR_FILENO + 1)

        // The threads of Swift's tasks block all signals, and the shell would inherit that.
        var noSignals = sigset_t()
        sigemptyset(&noSignals)
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        posix_spawnattr_setsigmask(&attributes, &noSignals)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK))

        let arguments = [strdup("sh")]
        let environment = ProcessInfo.processInfo.environment
            .filter { name, _ in !hiddenVariablePrefixes.contains(where: name.hasPrefix) }
            .map { name, value in strdup("\(name)=\(value)") }
        defer { for text in arguments + environment { free(text) } }
        let status = posix_spawn(nil, "/bin/sh", &actions, &attributes, arguments + [nil], environment + [nil])
        precondition(status == 0, "/bin/sh has not started: errno \(status)")
        return pipe.fileHandleForWriting
    }
}
