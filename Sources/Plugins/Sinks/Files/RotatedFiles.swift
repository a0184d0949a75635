#if canImport(Glibc)
    import Glibc
#endif

/// The older files of a sink. They are next to the current one and named `NAME.YYYYMMDDTHHMMSS.ffffffZ`, after the time
/// of their rotation.
package enum RotatedFiles {
    /// Names of the rotated files of `path`, oldest first.
    package static func names(of path: String) -> [String] {
        let (folder, base) = split(path)
        let prefix = base + "."
        return names(in: folder).filter { $0.hasPrefix(prefix) && isStamp($0.dropFirst(prefix.count)) }.sorted()
    }

    /// The file with its rotated files, oldest first.
    package static func all(of path: String) -> [String] {
        let folder = split(path).folder
        return names(of: path).map { folder.isEmpty ? $0 : "\(folder)/\($0)" } + [path]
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

    private static func isStamp(_ text: Substring) -> Bool {
        text.count >= 15 && text.prefix(8).allSatisfy(\.isNumber) && text.dropFirst(8).first == "T"
    }

    /// The names in a folder; none if it cannot be read.
    package static func names(in folder: String) -> [String] {
        guard let stream = opendir(folder.isEmpty ? "." : folder) else { return [] }
        defer { closedir(stream) }
        var names: [String] = []
        while let entry = readdir(stream) {
            names.append(
                withUnsafePointer(to: &entry.pointee.d_name) { pointer in
                    pointer.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
                })
        }
        return names
    }

    private static func split(_ path: String) -> (folder: String, name: String) {
        guard let slash = path.lastIndex(of: "/") else { return ("", path) }
        let folder = String(path[..<slash])
        return (folder.isEmpty ? "/" : folder, String(path[path.index(after: slash)...]))
    }
}
