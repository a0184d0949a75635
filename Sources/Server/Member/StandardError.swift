import Glibc
import Logging
import MoonraftModuleKit
import MoonraftNode
import MoonraftText
import Synchronization

/// Takes the place of Swift's `print`, so that no command sends the control characters of a key or value to a terminal.
package func print(_ text: String, terminator: String = "\n") {
    let bytes = shown(Array((text + terminator).utf8), on: STDOUT_FILENO)
    Swift.print(String(decoding: bytes, as: UTF8.self), terminator: "")
}

/// The bytes as they are for a file or a pipe, and escaped for a terminal.
func shown(_ bytes: [UInt8], on descriptor: Int32) -> [UInt8] {
    isatty(descriptor) == 1 ? escapedForTerminal(bytes) : bytes
}

/// Writes a message to standard error.
package func warn(_ message: String) {
    let name = Program.invokedName == "etcdutl" ? "etcdutl" : "moonraft"
    let line = shown(Array("\(name): \(message)\n".utf8), on: STDERR_FILENO)
    _ = write(STDERR_FILENO, line, line.count)
}

/// Ends the process with a message on standard error.
package func fail(_ message: String) -> Never {
    warn(message)
    exitWithoutCleanup(1)
}

/// Ends the process. `exit` would let OpenSSL free its locks, which the thread of an event loop still needs as it ends.
func exitWithoutCleanup(_ status: Int32) -> Never {
    fflush(nil)
    _exit(status)
}

/// Tells the modules why the process fails, however far its start has come. Any thread.
final class FailureNotice: Sendable {
    enum Stage {
        /// Another process may own the data directory.
        case closed
        case opened(Node)
        case started(ModuleHost)
    }

    let stage = Mutex(Stage.closed)
    private let modules: [any Module.Type]
    private let logger: Logger

    init(_ modules: [any Module.Type], _ logger: Logger) {
        self.modules = modules
        self.logger = logger
    }

    /// Only the first failure counts.
    func send(_ reason: String, isFatal: Bool) {
        switch stage.withLock({ exchange(&$0, with: .closed) }) {
        case .closed: break
        case .opened(let node):
            for module in modules { module.startFailed(because: reason, MemberStatus(node), logger) }
        case .started(let host): host.processEnds(.failure(reason, isFatal: isFatal))
        }
    }
}
