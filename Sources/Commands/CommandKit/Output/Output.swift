import Glibc
import MoonraftGoText

/// Text for standard output and standard error. `flush` writes it.
package struct Output {
    private static let bufferBytes = 256 << 10

    /// Whether ``flushIfFull()`` may write. Otherwise the caller wants the bytes.
    var isStreamed = false
    package private(set) var bytes: [UInt8] = []
    private(set) var errorBytes: [UInt8] = []

    package init() {}

    package mutating func text(_ text: String) { bytes.append(contentsOf: text.utf8) }

    package mutating func line(_ text: String) {
        bytes.append(contentsOf: text.utf8)
        bytes.append(0x0A)
    }

    package mutating func line(_ raw: some Sequence<UInt8>) {
        bytes.append(contentsOf: raw)
        bytes.append(0x0A)
    }

    /// Appends one ASCII character.
    mutating func byte(_ character: Unicode.Scalar) { bytes.append(UInt8(ascii: character)) }

    package mutating func raw(_ raw: some Sequence<UInt8>) { bytes.append(contentsOf: raw) }

    /// - Parameter spelling: of the characters outside printable ASCII.
    package mutating func quoted(_ text: String, spelling: (UTF8Scanner.Chunk) -> String) {
        var text = text
        text.withUTF8 { GoText.quote(UnsafeRawBufferPointer($0), to: &bytes, spelling: spelling) }
    }

    /// Writes a whole line to standard error.
    package mutating func error(_ text: String) { errorText(Palette.errors.message(text) + "\n") }

    mutating func errorText(_ text: String) { errorBytes.append(contentsOf: text.utf8) }

    /// Keeps a long output from being in memory as a whole.
    package mutating func flushIfFull() { if isStreamed, bytes.count >= Self.bufferBytes { flush() } }

    /// Writes all text. Ends the process with code 6 when standard output cannot be written.
    package mutating func flush() {
        let isWritten = Self.write(Palette.output.shown(bytes), STDOUT_FILENO)
        _ = Self.write(Palette.errors.shown(errorBytes), STDERR_FILENO)
        bytes.removeAll(keepingCapacity: true)
        errorBytes.removeAll(keepingCapacity: true)
        if !isWritten { exitProcess(.inputOutput) }
    }

    package static func write(_ bytes: [UInt8], _ descriptor: Int32) -> Bool {
        bytes.withUnsafeBytes { buffer in
            var rest = buffer[...]
            while !rest.isEmpty {
                let part = UnsafeRawBufferPointer(rebasing: rest)
                let count = Glibc.write(descriptor, part.baseAddress, part.count)
                if count < 0 {
                    if errno == EINTR { continue }
                    return false
                }
                rest = rest.dropFirst(count)
            }
            return true
        }
    }
}

/// Standard input, read by lines or as a whole.
package struct StandardInput {
    private static let chunkBytes = 64 << 10

    private var buffer: [UInt8] = []
    private var start = 0
    private var isAtEnd = false

    package init() {}

    /// The next line without its newline; nil when the input ends before a newline.
    package mutating func line() -> [UInt8]? {
        var searched = start
        while true {
            if let end = buffer[searched...].firstIndex(of: 0x0A) {
                defer { start = end + 1 }
                return Array(buffer[start..<end])
            }
            searched = buffer.count
            if !fill() { return nil }
        }
    }

    /// All remaining input.
    package mutating func rest() -> [UInt8] {
        while fill() {}
        defer { start = buffer.count }
        return Array(buffer[start...])
    }

    /// The input that arrives before it ends or pauses. A program may keep the pipe open while it waits for the result.
    package mutating func rest(maxPauseMilliseconds: Int32) -> [UInt8] {
        var request = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        while buffer.count - start < Self.chunkBytes, poll(&request, 1, maxPauseMilliseconds) > 0, fill() {}
        defer { start = buffer.count }
        return Array(buffer[start...])
    }

    private mutating func fill() -> Bool {
        if isAtEnd { return false }
        var chunk = [UInt8](repeating: 0, count: Self.chunkBytes)
        while true {
            let count = read(STDIN_FILENO, &chunk, chunk.count)
            if count > 0 {
                buffer.append(contentsOf: chunk[..<count])
                return true
            }
            if count < 0, errno == EINTR { continue }
            isAtEnd = true
            return false
        }
    }
}
