import CMoonraftZlib
import Glibc

/// Reads a file in large chunks that end at a line boundary. Another process may append to the file meanwhile.
/// ``next()`` decompresses a file whose name ends with `.gz`.
///
/// The file is not mapped into memory, because access to a truncated part would crash the process.
package final class LineReader {
    static let usualBytes = 1 << 20
    /// Room for the longest line of a sink with its chain fields.
    static let maxLine = 5 << 20

    /// Identifies a file even after a rename.
    package struct Identity: Hashable {
        private let device: UInt64
        private let number: UInt64

        init(_ info: stat) {
            device = UInt64(info.st_dev)
            number = UInt64(info.st_ino)
        }
    }

    package let identity: Identity
    private let descriptor: Int32
    /// Owns the descriptor.
    private var gzip: gzFile?
    private var buffer: UnsafeMutableRawBufferPointer
    /// Bytes in the buffer, and how many of them the caller has consumed.
    private var filled = 0
    private var taken = 0

    package init(_ path: String) throws(FileReading.Failure) {
        descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { throw FileReading.Failure(message: FileReading.reason(errno)) }
        buffer = .allocate(byteCount: Self.usualBytes, alignment: 16)
        var info = stat()
        let isKnown = fstat(descriptor, &info) == 0
        identity = Identity(info)
        guard isKnown, info.st_mode & S_IFMT == S_IFREG else {
            throw FileReading.Failure(message: "not a regular file")
        }
        if RotatedFiles.isCompressed(path) { gzip = gzdopen(descriptor, "r") }
    }

    deinit {
        if let gzip { gzclose(gzip) } else { close(descriptor) }
        buffer.deallocate()
    }

    /// The bytes after the last line end, once ``next()`` has returned nil.
    package var unfinished: [UInt8] { Array(buffer[taken..<filled]) }

    /// The next lines, with the newline of the last one. Valid until the next call. Nil at the end of the file.
    package func next() throws(FileReading.Failure) -> UnsafeRawBufferPointer? {
        let rest = filled - taken
        if let start = buffer.baseAddress, rest > 0, taken > 0 { memmove(start, start + taken, rest) }
        filled = rest
        taken = 0
        while true {
            if filled == buffer.count { try grow() }
            guard let start = buffer.baseAddress else { return nil }
            let count = try read(buffer.count - filled, into: start + filled)
            if count == 0 { return nil }
            let old = filled
            filled += count
            var end = filled
            while end > old && buffer[end - 1] != 0x0A { end -= 1 }
            if end > old {
                taken = end
                return UnsafeRawBufferPointer(start: start, count: taken)
            }
        }
    }

    private func read(_ room: Int, into target: UnsafeMutableRawPointer) throws(FileReading.Failure) -> Int {
        if let gzip {
            let count = gzread(gzip, target, UInt32(room))
            var status = Z_OK
            gzerror(gzip, &status)
            guard count >= 0, status == Z_OK else { throw FileReading.Failure(message: "the gzip data is damaged") }
            return Int(count)
        }
        while true {
            let count = Glibc.read(descriptor, target, room)
            if count >= 0 { return count }
            guard errno == EINTR else { throw FileReading.Failure(message: FileReading.reason(errno)) }
        }
    }

    /// The whole lines that end last before an offset, with their own offset. Independent of ``next()``.
    ///
    /// - Parameter end: nil for the end of the file.
    package func lines(before end: Int?) throws(FileReading.Failure) -> (lines: [UInt8], start: Int) {
        var info = stat()
        guard fstat(descriptor, &info) == 0 else { throw FileReading.Failure(message: FileReading.reason(errno)) }
        let end = end ?? Int(info.st_size)
        while true {
            let start = max(0, end - buffer.count)
            let count = pread(descriptor, buffer.baseAddress, end - start, off_t(start))
            if count < 0 && errno == EINTR { continue }
            guard count >= 0 else { throw FileReading.Failure(message: FileReading.reason(errno)) }
            let bytes = buffer[..<count]
            let first = start == 0 ? 0 : bytes.firstIndex(of: 0x0A).map { $0 + 1 } ?? count
            let last = bytes.lastIndex(of: 0x0A).map { $0 + 1 } ?? 0
            if first < last || start == 0 {
                return (Array(UnsafeRawBufferPointer(rebasing: bytes[first..<last])), start + first)
            }
            try grow()
        }
    }

    private func grow() throws(FileReading.Failure) {
        guard buffer.count < Self.maxLine else { throw FileReading.Failure(message: "a line is too long") }
        let larger = UnsafeMutableRawBufferPointer.allocate(
            byteCount: min(buffer.count * 2, Self.maxLine), alignment: 16)
        larger.copyMemory(from: UnsafeRawBufferPointer(rebasing: buffer[..<filled]))
        buffer.deallocate()
        buffer = larger
    }
}

extension UnsafeRawBufferPointer {
    /// The bytes up to the next newline from `start` on, without it. Nil if there is none.
    package func line(from start: Int) -> UnsafeRawBufferPointer? {
        guard start < count, let base = baseAddress, let end = memchr(base + start, 0x0A, count - start) else {
            return nil
        }
        return UnsafeRawBufferPointer(start: base + start, count: (base + start).distance(to: end))
    }
}

/// Reads the files of a sink in blocks of whole lines, newest block first, while a node may append to them, rename and
/// delete them. It skips compressed files, which cannot be read from their end.
package struct BackwardLineReader {
    private let sink: String
    private let isWanted: (String) -> Bool
    private let isTooNew: ([UInt8]) -> Bool
    /// The files that have not been opened, oldest first.
    private var unread: [String]
    private var seen: Set<LineReader.Identity> = []
    private var current: (reader: LineReader, end: Int?)?
    /// The file that ``previous()`` has read, or could not read.
    package private(set) var path: String

    /// - Parameters:
    ///   - sink: the path of the current file.
    ///   - isWanted: whether a rotated file is needed.
    ///   - isTooNew: whether a block and all later ones are not needed. Most of those are not read.
    package init(sink: String, isWanted: @escaping (String) -> Bool, isTooNew: @escaping ([UInt8]) -> Bool) {
        self.isTooNew = isTooNew
        self.sink = sink
        self.isWanted = isWanted
        unread = [sink]
        path = sink
    }

    /// The lines before those of the last call, each with its newline; nil after the oldest.
    package mutating func previous() throws(FileReading.Failure) -> [UInt8]? {
        while current == nil {
            guard let file = unread.popLast() else { return nil }
            path = file
            if access(file, F_OK) == 0 {
                let reader = try LineReader(file)
                if seen.insert(reader.identity).inserted { current = (reader, nil) }
            }
            // Only now, so a rotation in between cannot hide a file.
            if file == sink {
                unread = RotatedFiles.all(of: sink).dropLast().filter { isWanted($0) && !RotatedFiles.isCompressed($0) }
            }
        }
        guard let (reader, end) = current else { return nil }
        var (lines, start) = try reader.lines(before: end)
        if end == nil, isTooNew(lines) { start = try endOfNeededLines(in: reader, before: start) }
        current = start == 0 ? nil : (reader, start)
        return lines
    }

    /// A binary search. The result is the end of a block that is too new, which is a margin for lines that are slightly
    /// out of order.
    private func endOfNeededLines(in reader: LineReader, before end: Int) throws(FileReading.Failure) -> Int {
        var low = 0
        var high = end
        while high - low > LineReader.usualBytes {
            let middle = low + (high - low) / 2
            if isTooNew(try reader.lines(before: middle).lines) { high = middle } else { low = middle }
        }
        return high
    }
}

/// The last complete line of a file, without its newline. Nil if there is no file, or no such line.
func lastLine(_ path: String) throws(SinkError) -> [UInt8]? {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW)
    guard descriptor >= 0 else {
        if errno == ENOENT { return nil }
        throw SinkError("\(path): \(FileReading.reason(errno))")
    }
    defer { Glibc.close(descriptor) }
    let size = Int(lseek(descriptor, 0, SEEK_END))
    guard size > 0 else { return nil }
    var tail: [UInt8] = []
    var start = size
    while start > 0 && tail.count < 8 << 20 {
        let from = max(0, start - 64 << 10)
        var chunk = [UInt8](repeating: 0, count: start - from)
        guard pread(descriptor, &chunk, chunk.count, off_t(from)) == chunk.count else {
            throw SinkError("\(path): \(FileReading.reason(errno))")
        }
        tail = chunk + tail
        start = from
        if let end = tail.lastIndex(of: 0x0A), tail[..<end].contains(0x0A) { break }
    }
    // A sink may be in the middle of a write.
    tail.removeSubrange((tail.lastIndex(of: 0x0A) ?? 0)...)
    while tail.last == 0x0A { tail.removeLast() }
    if let newline = tail.lastIndex(of: 0x0A) { tail.removeFirst(newline + 1) }
    return tail.isEmpty ? nil : tail
}

/// A compressed file must be read from its beginning, while requests wait.
private let maxCompressedBytes = 32 << 20

/// The same for a file that logrotate has rotated, and may be compressing. Nil also if it cannot be read.
func lastLine(ofExternal path: String) -> [UInt8]? {
    guard RotatedFiles.isCompressed(path) else { return (try? lastLine(path)) ?? lastLine(ofExternal: path + ".gz") }
    var info = stat()
    guard stat(path, &info) == 0, info.st_size <= maxCompressedBytes else { return nil }
    var last: [UInt8]?
    do {
        let reader = try LineReader(path)
        while let lines = try reader.next()?.dropLast() {
            last = Array(lines[(lines.lastIndex(of: 0x0A).map { $0 + 1 } ?? 0)...])
        }
    } catch {
        return nil
    }
    return last
}
