import DequeModule
import MoonraftPluginSinks

/// Why a file could not be searched.
package struct SearchError: Error, CustomStringConvertible {
    package let description: String
}

/// Searches audit files, which may be many and large.
package struct AuditSearch {
    private let query: AuditQuery
    private let matcher: AuditMatcher
    private let patterns: [BytePattern]

    package init(_ query: AuditQuery) {
        self.query = query
        matcher = AuditMatcher(query)
        patterns = matcher.marks.map { BytePattern($0) }
    }

    /// Passes every matching line of a sink's files to `take`, without its newline. The bytes are valid during the
    /// call.
    ///
    /// - Parameter paths: oldest first. The current file implies its rotated files.
    /// - Throws: the first file that cannot be read.
    package func search(_ paths: [String], _ take: (UnsafeRawBufferPointer) -> Void) throws(SearchError) {
        var files = SinkFiles(paths, isWanted: mayFit)
        do throws(FileReading.Failure) {
            while let reader = try files.next() { try search(reader, take) }
        } catch {
            throw SearchError(description: "\(files.path): \(error.message)")
        }
    }

    /// The name of a rotated file shows when its last record was written.
    private func mayFit(_ path: String) -> Bool {
        guard let since = query.since, let stamp = RotatedFiles.stamp(of: path) else { return true }
        return stamp >= since.prefix(19).filter { $0 != "-" && $0 != ":" }
    }

    private func search(
        _ reader: LineReader, _ take: (UnsafeRawBufferPointer) -> Void
    ) throws(FileReading.Failure) {
        while let lines = try reader.next() {
            if patterns.isEmpty {
                var start = 0
                while let line = lines.line(from: start) {
                    if matcher.fits(line) { take(line) }
                    start += line.count + 1
                }
            } else {
                forEachMarked(lines) { if matcher.fits($0) { take($0) } }
            }
        }
    }

    /// Calls `body` with each line that has one of the marks.
    private func forEachMarked(_ lines: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) -> Void) {
        func next(_ pattern: BytePattern, from start: Int) -> Int {
            pattern.first(in: lines, from: start) ?? lines.count
        }
        var found = patterns.map { next($0, from: 0) }
        while let first = found.min(), first < lines.count {
            var start = first
            while start > 0 && lines[start - 1] != 0x0A { start -= 1 }
            guard let line = lines.line(from: start) else { return }
            body(line)
            let end = start + line.count + 1
            for i in found.indices where found[i] < end { found[i] = next(patterns[i], from: end) }
        }
    }
}

/// The newest lines that a search has found.
package struct NewestLines {
    private let maximum: Int
    private var lines: Deque<[UInt8]> = []
    /// Whether there were more.
    package private(set) var isCut = false

    package init(_ maximum: Int) { self.maximum = maximum }

    package mutating func add(_ line: UnsafeRawBufferPointer) {
        lines.append(Array(line))
        guard lines.count > maximum else { return }
        lines.removeFirst()
        isCut = true
    }

    /// At most the maximum, oldest first.
    package func finish() -> [[UInt8]] { Array(lines) }
}
