import Glibc

/// Turns the files that people write into text: UTF-8, with or without a byte order mark.
package enum TextFile {
    package enum Problem: Error, Equatable, Sendable, CustomStringConvertible {
        case unreadable(errno: Int32)
        case tooLarge(maxBytes: Int)
        case notUTF8(line: Int)

        package var description: String {
            switch self {
            case .unreadable(let code): String(cString: strerror(code))
            case .tooLarge(let maxBytes): "larger than \(maxBytes) bytes"
            case .notUTF8(let line): "line \(line) is not UTF-8 text"
            }
        }
    }

    package static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]

    /// Reads a file or a pipe. The limit keeps a wrong file, such as a database, from being read whole.
    package static func read(_ path: String, maxBytes: Int = 1 << 20) throws(Problem) -> String {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { throw .unreadable(errno: errno) }
        defer { close(file) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while bytes.count <= maxBytes {
            let count = Glibc.read(file, &chunk, chunk.count)
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw .unreadable(errno: errno) }
            if count == 0 { return try text(bytes) }
            bytes += chunk[..<count]
        }
        throw .tooLarge(maxBytes: maxBytes)
    }

    /// The text of a file that is already in memory.
    package static func text(_ bytes: [UInt8]) throws(Problem) -> String {
        // No text has a zero byte, but UTF-16 is full of them and can otherwise pass for UTF-8.
        func decoded(_ part: ArraySlice<UInt8>) -> String? {
            part.contains(0) ? nil : String(validating: part, as: UTF8.self)
        }
        if let text = decoded(withoutMark(bytes[...])) { return text }
        let lines = bytes.split(separator: 0x0A, omittingEmptySubsequences: false)
        throw .notUTF8(line: lines.prefix { decoded($0) != nil }.count + 1)
    }

    /// For files that do not have to be text.
    package static func withoutMark(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        bytes.starts(with: byteOrderMark) ? bytes.dropFirst(byteOrderMark.count) : bytes
    }
}

/// A password, token or key that someone has saved in a file.
package enum SavedSecret {
    /// The content without what editors and `echo` add: a byte order mark, and line breaks at the end.
    package static func bytes(in file: [UInt8]) -> [UInt8] {
        var bytes = TextFile.withoutMark(file[...])
        while bytes.last == 0x0A || bytes.last == 0x0D { bytes.removeLast() }
        return Array(bytes)
    }

    /// Why this may not be the secret that was meant; nil if nothing suggests that. It never quotes the secret.
    package static func doubt(about secret: [UInt8]) -> String? {
        guard let text = try? TextFile.text(secret) else {
            return "is not UTF-8 text, so its bytes are used as they are"
        }
        // Text of several lines, such as a key in PEM, is parsed and not compared.
        let trimmed = SettingText.trimmed(text)
        guard trimmed != text, !trimmed.contains(where: \.isNewline) else { return nil }
        return "begins or ends with white space, which counts as part of it"
    }
}
