import FoundationEssentials
import Glibc
import MoonraftText

/// The older files of a sink. They are next to the current one and named `NAME.YYYYMMDDTHHMMSS.ffffffZ`, after the time
/// of their rotation.
package enum RotatedFiles {
    /// Names of the rotated files of `path`, oldest first.
    package static func names(of path: String) -> [String] {
        let (directory, base) = split(path)
        let prefix = base + "."
        return names(in: directory).filter { $0.hasPrefix(prefix) && isStamp($0.dropFirst(prefix.count)) }.sorted()
    }

    /// The file with its rotated files, oldest first.
    package static func all(of path: String) -> [String] {
        let directory = split(path).directory
        return names(of: path).map { directory.isEmpty ? $0 : "\(directory)/\($0)" } + [path]
    }

    /// When a file was rotated, as `YYYYMMDDTHHMMSS`; nil for a current file.
    package static func stamp(of path: String) -> String? {
        let parts = split(path).name.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count > 2, isStamp(parts[parts.count - 2]) else { return nil }
        return String(parts[parts.count - 2])
    }

    /// The path of the sink to which a file belongs.
    package static func current(of path: String) -> String {
        if stamp(of: path) == nil { return path }
        return path.split(separator: ".", omittingEmptySubsequences: false).dropLast(2).joined(separator: ".")
    }

    /// The path for a file that is rotated now.
    static func unusedPath(for path: String, now: Double) -> String {
        let time = (Timestamp.rfc3339(now) ?? "").filter { $0 != "-" && $0 != ":" }
        var target = "\(path).\(time)"
        // Never overwrite a file: two rotations can happen in one microsecond, and a clock can go back.
        var attempt = 0
        while access(target, F_OK) == 0 && attempt < 1000 {
            attempt += 1
            target = "\(path).\(time)-\(String(1000 + attempt).dropFirst())"
        }
        return target
    }

    private static func isStamp(_ text: Substring) -> Bool {
        text.count >= 15 && text.prefix(8).allSatisfy(\.isNumber) && text.dropFirst(8).first == "T"
    }

    /// The names in a directory; none if it cannot be read.
    package static func names(in directory: String) -> [String] {
        (try? FileManager.default.contentsOfDirectory(atPath: directory.isEmpty ? "." : directory)) ?? []
    }

    private static func split(_ path: String) -> (directory: String, name: String) {
        guard let slash = path.lastIndex(of: "/") else { return ("", path) }
        let directory = String(path[..<slash])
        return (directory.isEmpty ? "/" : directory, String(path[path.index(after: slash)...]))
    }
}
