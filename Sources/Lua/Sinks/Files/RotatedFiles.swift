import FoundationEssentials
import Glibc
import MoonraftDisk
import MoonraftText

/// The older files of a sink. They are next to the current one and named `NAME.YYYYMMDDTHHMMSS.ffffffZ`, after the time
/// of their rotation. External ones have logrotate's names, `NAME.1` or `NAME-20260131`, perhaps followed by `.gz`.
package enum RotatedFiles {
    /// Names of the files that the sink at `path` has rotated itself, oldest first.
    package static func names(of path: String) -> [String] {
        let prefix = baseName(of: path) + "."
        let neighbors = names(in: parentDirectory(of: path))
        return neighbors.filter { $0.hasPrefix(prefix) && isStamp($0.dropFirst(prefix.count)) }.sorted()
    }

    /// The file with its rotated files, oldest first.
    package static func all(of path: String) -> [String] {
        let base = baseName(of: path)
        let neighbors = Set(names(in: parentDirectory(of: path)))
        let external = neighbors.filter { name in
            // gzip has not finished while its input exists.
            externalBase(of: name) == base && !(isCompressed(name) && neighbors.contains(String(name.dropLast(3))))
        }
        return oldestFirst((names(of: path) + external).map { path.dropLast(base.count) + $0 }) + [path]
    }

    /// Sorts rotated files of one sink.
    package static func oldestFirst(_ paths: [String]) -> [String] {
        guard paths.contains(where: isExternal) else { return paths.sorted() }
        let keys = paths.map { path in
            var info = stat()
            // gzip may have finished since the directory was read.
            if stat(path, &info) != 0 { _ = stat(path + ".gz", &info) }
            // logrotate gives the oldest file the highest number.
            let number = withoutCompression(path).split(separator: ".").last.flatMap { UInt16($0) } ?? 0
            return (info.st_mtim.tv_sec, info.st_mtim.tv_nsec, -Int(number), path)
        }
        return keys.sorted { $0 < $1 }.map(\.3)
    }

    package static func isRotated(_ path: String) -> Bool { current(of: path) != path }
    static func isExternal(_ path: String) -> Bool { externalBase(of: path) != nil }
    package static func isCompressed(_ path: String) -> Bool { path.hasSuffix(".gz") }

    private static func withoutCompression(_ path: String) -> Substring { path.dropLast(isCompressed(path) ? 3 : 0) }

    /// The path without what logrotate has appended; nil if it has no such ending.
    private static func externalBase(of path: String) -> String? {
        let plain = withoutCompression(path)
        guard let last = plain.lastIndex(where: { !$0.isNumber && $0 != "-" }), plain[last] != "/" else { return nil }
        let ending = plain[last...].dropFirst()
        if plain[last] == ".", UInt16(ending) != nil { return String(plain[..<last]) }
        let date = ending.drop { $0 != "-" }
        return date.count(where: \.isNumber) >= "YYYYMMDD".count ? String(plain[..<date.startIndex]) : nil
    }

    /// When a file was rotated, as `YYYYMMDDTHHMMSS`; nil for a current or external file.
    package static func stamp(of path: String) -> String? {
        let parts = baseName(of: path).split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count > 2, isStamp(parts[parts.count - 2]) else { return nil }
        return String(parts[parts.count - 2])
    }

    /// The path of the sink to which a file belongs.
    package static func current(of path: String) -> String {
        if stamp(of: path) == nil { return externalBase(of: path) ?? path }
        return path.split(separator: ".", omittingEmptySubsequences: false).dropLast(2).joined(separator: ".")
    }

    /// The path for a file that is rotated now.
    package static func unusedPath(for path: String, now: Double) -> String {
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
}

/// Opens the files of a sink, oldest first, while a node may append to them, rename and delete them.
package struct SinkFiles {
    private let last: String
    private var older: ArraySlice<String>
    private let isWanted: (String) -> Bool
    private var newest: LineReader?
    private var isStarted = false
    /// The file that ``next()`` has returned, or could not open.
    package private(set) var path: String

    /// - Parameters:
    ///   - paths: files of one sink. If the last is the current one, all its rotated files come first.
    ///   - isWanted: whether a rotated file is needed.
    package init(_ paths: [String], isWanted: @escaping (String) -> Bool = { _ in true }) {
        last = paths.last ?? ""
        path = last
        older = paths.dropLast()
        self.isWanted = isWanted
    }

    /// The next file; nil after the last.
    package mutating func next() throws(FileReading.Failure) -> LineReader? {
        if !isStarted { try start() }
        while let file = older.popFirst() {
            // A node deletes its oldest file when it begins a new one.
            if !isWanted(file) || !Self.exists(file) { continue }
            path = file
            let reader = try LineReader(file)
            if reader.identity != newest?.identity { return reader }
        }
        path = last
        defer { newest = nil }
        return newest
    }

    private mutating func start() throws(FileReading.Failure) {
        isStarted = true
        let isCurrent = !RotatedFiles.isRotated(last)
        // A node can rename the current file at any time. Once it is open, nothing in it can be missed.
        if Self.exists(last) || RotatedFiles.all(of: last) == [last] { newest = try LineReader(last) }
        if isCurrent { older = RotatedFiles.all(of: last).dropLast() }
    }

    private static func exists(_ path: String) -> Bool { access(path, F_OK) == 0 }
}
