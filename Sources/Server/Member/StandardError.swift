import Glibc
import MoonraftText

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
