import DequeModule
import Glibc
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

    package func matches(_ line: [UInt8]) -> Bool { line.withUnsafeBytes(matcher.fits) }

    /// Passes every matching line of a sink's files to `take`, without its newline. The bytes are valid during the
    /// call.
    ///
    /// - Parameter paths: oldest first. The current file implies its rotated files.
    /// - Throws: the first file that cannot be read.
    package func search(_ paths: [String], _ take: (UnsafeRawBufferPointer) -> Void) throws(SearchError) {
        var files = SinkFiles(paths, isWanted: mayFit)
        do throws(FileReading.Failure) {
            while let reader = try files.next() {
                while let lines = try reader.next() { forEachMatch(lines, take) }
            }
        } catch {
            throw SearchError(description: "\(files.path): \(error.message)")
        }
    }

    /// The name of a rotated file shows when its last record was written.
    private func mayFit(_ path: String) -> Bool {
        guard let since = query.since, let stamp = RotatedFiles.stamp(of: path) else { return true }
        return stamp >= since.prefix(19).filter { $0 != "-" && $0 != ":" }
    }

    /// The result of a search from the end.
    package struct Newest {
        /// Oldest first.
        package var lines: [[UInt8]] = []
        /// Whether older lines may match too.
        package var isCut = false
        /// Set if the time was up: the time of the oldest record that was examined.
        package var stoppedAt: String?
    }

    /// Finds the newest matching lines of a sink, and reads no more than that needs.
    ///
    /// - Parameters:
    ///   - path: the current file. It implies its rotated files.
    ///   - isLate: asked after each block. True ends the search.
    /// - Throws: the first file that cannot be read.
    package func newest(in path: String, maxLines: Int, maxBytes: Int, isLate: () -> Bool)
        throws(SearchError) -> Newest
    {
        var reader = BackwardLineReader(sink: path, isWanted: mayFit) { block in
            guard let until = query.until, let first = firstTime(in: block) else { return false }
            return first > until
        }
        var found = Newest()
        var bytes = 0
        do throws(FileReading.Failure) {
            while !found.isCut, found.stoppedAt == nil, let block = try reader.previous() {
                var matches = NewestLines(maxLines - found.lines.count)
                block.withUnsafeBytes { forEachMatch($0) { matches.add($0) } }
                for line in matches.finish().reversed() where bytes < maxBytes {
                    found.lines.append(line)
                    bytes += line.count
                }
                found.isCut = matches.isCut || bytes >= maxBytes
                guard let oldest = firstTime(in: block) else { continue }
                if let since = query.since, oldest < since { break }
                if !found.isCut, isLate() { found.stoppedAt = oldest }
            }
        } catch {
            throw SearchError(description: "\(reader.path): \(error.message)")
        }
        found.lines.reverse()
        return found
    }

    private func firstTime(in block: [UInt8]) -> String? {
        block.withUnsafeBytes { matcher.time(in: $0).map { String(decoding: $0, as: UTF8.self) } }
    }

    private func forEachMatch(_ lines: UnsafeRawBufferPointer, _ take: (UnsafeRawBufferPointer) -> Void) {
        guard patterns.isEmpty else { return forEachMarked(lines) { if matcher.fits($0) { take($0) } } }
        var start = 0
        while let line = lines.line(from: start) {
            if matcher.fits(line) { take(line) }
            start += line.count + 1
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

/// Finds the files of audit sinks.
package enum AuditFiles {
    private static let maxDepth = 4
    /// These have only some of the records of a sink to another system.
    private static let skippedDirectories = ["outbox", "dead-letters"]

    /// The files at these paths with their rotated ones. Each array has the files of one sink, oldest first.
    ///
    /// - Parameter paths: files or directories. In a directory, every sink with audit records counts.
    package static func chains(_ paths: [String]) -> [[String]] {
        var chains: [[String]] = []
        var known: Set<String> = []
        for path in paths.flatMap({ isDirectory($0) ? sinks(in: $0, depth: 1) : [$0] }) {
            let files = RotatedFiles.isRotated(path) ? [path] : RotatedFiles.all(of: path)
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
        RotatedFiles.oldestFirst(files.filter(RotatedFiles.isRotated)) + files.filter { !RotatedFiles.isRotated($0) }
    }

    package static func isDirectory(_ path: String) -> Bool {
        var info = stat()
        return stat(path, &info) == 0 && info.st_mode & S_IFMT == S_IFDIR
    }

    private static func sinks(in directory: String, depth: Int) -> [String] {
        var found: [String] = []
        var seen: Set<String> = []
        for name in RotatedFiles.names(in: directory).sorted() where !name.hasPrefix(".") {
            let path = "\(directory)/\(name)"
            if isDirectory(path) {
                if depth < maxDepth && !skippedDirectories.contains(name) { found += sinks(in: path, depth: depth + 1) }
            } else {
                // After a rotation, the current file may not exist yet.
                let sink = RotatedFiles.current(of: path)
                if seen.insert(sink).inserted && RotatedFiles.all(of: sink).contains(where: hasRecords) {
                    found.append(sink)
                }
            }
        }
        return found
    }

    /// Whether a file begins with an audit record.
    private static func hasRecords(_ path: String) -> Bool {
        guard let reader = try? LineReader(path), let lines = try? reader.next() else { return false }
        let start = withExtendedLifetime(reader) { String(decoding: lines.prefix(256), as: UTF8.self) }
        // Feed lines have a similar beginning.
        return start.hasPrefix("{\"id\":\"") && start.contains("\"stage\":")
    }
}
