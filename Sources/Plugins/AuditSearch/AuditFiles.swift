import Glibc
import MoonraftPluginSinks

/// Finds the files of audit sinks.
package enum AuditFiles {
    private static let maxDepth = 4

    /// The files at these paths with their rotated ones. Each array has the files of one sink, oldest first.
    ///
    /// - Parameter paths: files or directories. In a directory, every sink with audit records counts.
    package static func chains(_ paths: [String]) -> [[String]] {
        var chains: [[String]] = []
        var known: Set<String> = []
        for path in paths.flatMap({ isDirectory($0) ? sinks(in: $0, depth: 1) : [$0] }) {
            let files = RotatedFiles.stamp(of: path) == nil ? RotatedFiles.all(of: path) : [path]
            let new = files.filter { known.insert($0).inserted }
            if new.isEmpty { continue }
            // The shell's `audit.jsonl*` names the rotated files one by one.
            if let last = chains.last?.last, RotatedFiles.current(of: last) == RotatedFiles.current(of: path) {
                chains[chains.count - 1] = inOrder(chains[chains.count - 1] + new)
            } else {
                chains.append(new)
            }
        }
        return chains
    }

    private static func inOrder(_ files: [String]) -> [String] {
        files.filter { RotatedFiles.stamp(of: $0) != nil }.sorted()
            + files.filter { RotatedFiles.stamp(of: $0) == nil }
    }

    private static func isDirectory(_ path: String) -> Bool {
        var info = stat()
        return stat(path, &info) == 0 && info.st_mode & S_IFMT == S_IFDIR
    }

    private static func sinks(in directory: String, depth: Int) -> [String] {
        var found: [String] = []
        for name in RotatedFiles.names(in: directory).sorted() where !name.hasPrefix(".") {
            let path = "\(directory)/\(name)"
            if isDirectory(path) {
                if depth < maxDepth { found += sinks(in: path, depth: depth + 1) }
            } else if RotatedFiles.stamp(of: path) == nil && RotatedFiles.all(of: path).contains(where: hasRecords) {
                found.append(path)
            }
        }
        return found
    }

    /// Whether a file begins with an audit record.
    private static func hasRecords(_ path: String) -> Bool {
        let mark = Array("{\"id\":\"".utf8)
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        var start = [UInt8](repeating: 0, count: 256)
        let count = read(descriptor, &start, start.count)
        guard count > 0, start.starts(with: mark) else { return false }
        // Feed lines have a similar beginning.
        return String(decoding: start.prefix(count), as: UTF8.self).contains("\"stage\":")
    }
}
