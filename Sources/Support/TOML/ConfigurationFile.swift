import Glibc
import MoonraftText

/// Reads the text of a configuration file.
package enum ConfigurationFile {
    /// - Throws: an error that names the file and the cause.
    package static func read(_ path: String) throws(ConfigurationError) -> String {
        do {
            return try TextFile.read(path, maxBytes: TOMLDocument.maxBytes)
        } catch {
            guard case .notUTF8(let line) = error else {
                throw ConfigurationError(message: "cannot read \(path): \(error)")
            }
            throw ConfigurationError(
                location: TOMLLocation(file: path, line: line, column: 1), message: "the file is not UTF-8 text")
        }
    }
}

/// A location in a TOML file: the file as it was named, and a line and a column that both start at 1.
///
/// Columns count Unicode code points, as the TOML parser does.
package struct TOMLLocation: Equatable, Hashable, Sendable, CustomStringConvertible {
    package let file: String
    package let line: Int
    package let column: Int

    package init(file: String, line: Int, column: Int) {
        self.file = file
        self.line = line
        self.column = column
    }

    package var description: String { "\(file):\(line):\(column)" }
}

/// An invalid setting, with its location if it came from a file.
///
/// Printed as `file:line:column: message`, or as the message alone for flags and environment variables.
package struct ConfigurationError: Error, Equatable, Sendable, CustomStringConvertible {
    package let location: TOMLLocation?
    package let message: String

    package init(location: TOMLLocation? = nil, message: String) {
        self.location = location
        self.message = message
    }

    package var description: String {
        guard let location else { return message }
        return "\(location): \(message)"
    }
}

/// Lets a relative path that a file names start at that file. An empty or absolute path stays as it is.
package func resolvePath(_ path: String, relativeTo file: String) -> String {
    guard !path.isEmpty, !path.hasPrefix("/") else { return path }
    return directoryPrefix(of: file) + path
}

/// The directory of a file with a final slash; empty if that is the working directory, or if the file has none.
package func directoryPrefix(of file: String) -> String {
    guard let slash = file.lastIndex(of: "/") else { return "" }
    let directory = String(file[...slash])
    // The "files" in these directories are pipes or standard input.
    let isDescriptor = ["/dev/", "/dev/fd/", "/proc/self/fd/"].contains(directory)
    return isDescriptor || isSameFile(directory, ".") ? "" : directory
}

private func isSameFile(_ first: String, _ second: String) -> Bool {
    var one = stat()
    var other = stat()
    guard stat(first, &one) == 0, stat(second, &other) == 0 else { return false }
    return one.st_dev == other.st_dev && one.st_ino == other.st_ino
}
