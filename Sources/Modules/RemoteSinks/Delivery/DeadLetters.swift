import Glibc
import MoonraftBase
import MoonraftDisk
import MoonraftPluginSinks
import MoonraftText
import MoonraftThreads
import Synchronization

/// The files with the records that one sink has given up. Any thread.
final class DeadLetters: Sendable {
    /// Below the sink directory.
    let path: String
    private let directory: String
    /// With files of this size in all, no letter is added. None is removed either, because it is the last copy of its record.
    private let maxBytes: Int
    /// Held while the current file is written or renamed.
    private let writing = Mutex(())

    init(directory: String, path: String, maxBytes: Int = 1 << 30) {
        self.maxBytes = maxBytes
        self.directory = directory
        self.path = path
    }

    private var currentFile: String { "\(directory)/\(path)" }

    /// When this returns, the letters are durable. The file does not stay open, so an operator can remove it at any time.
    ///
    /// - Parameter reason: the receiver's explanation, which holds for each line of the batch.
    func write(_ batch: ExportBatch, reason: String) throws(SinkError) {
        let now = timeSince1970().inSeconds
        let time = Timestamp.rfc3339(now) ?? ""
        var lines: [[UInt8]] = []
        batch.forEach { lines.append(DeadLetter(record: Array($0), time: time, reason: reason).line) }
        try writing.withLock { _ throws(SinkError) in
            guard storedBytes < maxBytes else {
                throw SinkError("the dead letters have reached \(maxBytes >> 20) MiB; replay them, or move them away")
            }
            var options = SinkOptions(path: path)
            options.maxFiles = .max
            let isNew = access(currentFile, F_OK) != 0
            let file = try FileSink(directory: directory, options: options)
            defer { file.close() }
            for line in lines {
                try line.withUnsafeBufferPointer { bytes throws(SinkError) in
                    try file.write(UnsafeRawBufferPointer(bytes), now: now)
                }
            }
            try file.flush(now: now)
            if isNew { synchronizeDirectories() }
        }
    }

    private var storedBytes: Int {
        RotatedFiles.all(of: currentFile).reduce(0) { sum, file in
            var status = stat()
            return stat(file, &status) == 0 ? sum + status.st_size : sum
        }
    }

    private func synchronizeDirectories() {
        var parent = directory
        for name in path.split(separator: "/") {
            try? PosixDisk().synchronizeDirectory(parent)
            parent += "/\(name)"
        }
    }

    /// The letters that cannot be read in time are estimated from their size, because the status of a sink must not time out.
    func count(within time: Duration = .seconds(1)) throws(SinkError) -> UInt64 {
        let deadline = ContinuousClock.now + time
        var count = 0
        var bytes = 0
        var isLate: Bool { bytes > 0 && ContinuousClock.now >= deadline }
        for file in RotatedFiles.all(of: currentFile) {
            try Self.read(file, until: { isLate }) { batch in
                batch.forEach { _ in count += 1 }
                bytes += batch.bytes.count
            }
        }
        return UInt64(isLate ? max(count, Int(Double(count) * Double(storedBytes) / Double(bytes))) : count)
    }

    /// The newest letters, oldest first.
    ///
    /// - Parameter maxBytes: no older letter is added once a listing would have this size.
    func newest(_ limit: Int, maxBytes: Int) throws(SinkError) -> [DeadLetter] {
        var reader = BackwardLineReader(sink: currentFile, isWanted: { _ in true }, isTooNew: { _ in false })
        var letters: [DeadLetter] = []
        var bytes = 0
        do throws(FileReading.Failure) {
            while let block = try reader.previous() {
                for line in block.split(separator: 0x0A).reversed() {
                    letters.append(DeadLetter(line: Array(line)))
                    bytes += line.count
                    if letters.count >= limit || bytes >= maxBytes { return letters.reversed() }
                }
            }
        } catch {
            throw SinkError("\(reader.path): \(error.message)")
        }
        return letters.reversed()
    }

    /// Passes on the records of all letters so far. Letters that arrive meanwhile stay.
    ///
    /// A file is removed only after `keep` has made all its records durable, so a crash can repeat records but not lose
    /// them.
    func move(to keep: (ExportBatch) throws(SinkError) -> Void) throws(SinkError) {
        for file in try rotate() {
            try Self.read(file) { lines throws(SinkError) in
                var records = ExportBatch()
                lines.forEach { records.append(line: DeadLetter(line: Array($0)).record) }
                try keep(records)
            }
            guard unlink(file) == 0 || errno == ENOENT else { throw SinkError("\(file): \(FileReading.reason(errno))") }
        }
    }

    /// Ends the current file. Returns all files, which no longer change.
    private func rotate() throws(SinkError) -> [String] {
        try writing.withLock { _ throws(SinkError) in
            let target = RotatedFiles.unusedPath(for: currentFile, now: timeSince1970().inSeconds)
            guard rename(currentFile, target) == 0 || errno == ENOENT else {
                throw SinkError("\(currentFile): \(FileReading.reason(errno))")
            }
            return Array(RotatedFiles.all(of: currentFile).dropLast())
        }
    }

    /// Passes on the whole lines of a file, uncounted. A file that does not exist has none.
    private static func read(
        _ file: String, until isLate: () -> Bool = { false }, _ body: (ExportBatch) throws(SinkError) -> Void
    ) throws(SinkError) {
        if access(file, F_OK) != 0 && errno == ENOENT { return }
        var reader: LineReader?
        func next() throws(SinkError) -> UnsafeRawBufferPointer? {
            do {
                if reader == nil { reader = try LineReader(file) }
                return try reader?.next()
            } catch {
                throw SinkError("\(file): \(error.message)")
            }
        }
        while !isLate(), let lines = try next() { try body(ExportBatch(bytes: Array(lines))) }
        // An editor may omit the last newline. A line that a crash has cut short is not JSON, and its record is sent again.
        if let rest = reader?.unfinished, rest.withUnsafeBytes({ JSONValue.isValid($0) }) {
            try body(ExportBatch(bytes: rest + [0x0A]))
        }
    }
}

/// A record that was given up, with the time and the reason.
///
/// In its file, a JSON object gets the last field `dead_letter`. Any other record is followed by a space and an object
/// with that field. Both can be undone byte for byte, so a replayed record has its old id.
struct DeadLetter: Sendable, Equatable {
    /// How much of a record a listing has.
    static let maxShownBytes = 16 << 10
    private static let field = Array(#""dead_letter":{"time":"#.utf8)

    var record: [UInt8]
    /// RFC 3339. Both are empty for a line that an operator has added without them.
    var time = ""
    var reason = ""

    var line: [UInt8] {
        let hasFields = record.starts(with: "{\"".utf8) && record.last == UInt8(ascii: "}")
        var line = hasFields ? Array(record.dropLast()) : record
        line += (hasFields ? "," : " {").utf8
        line += Self.field
        line += #"\#(time.quotedForJSON),"reason":\#(reason.quotedForJSON)}}"#.utf8
        return line
    }
}

extension DeadLetter {
    init(line: [UInt8]) {
        self.init(record: line)
        guard let start = line.indices.last(where: { line[$0...].starts(with: Self.field) }),
            let note = (try? JSONValue.parse([UInt8(ascii: "{")] + line[start...]))?["dead_letter"],
            let time = note["time"]?.string, let reason = note["reason"]?.string
        else { return }
        let head = line[..<start]
        let record = head.last == UInt8(ascii: ",") ? head.dropLast() + [UInt8(ascii: "}")] : head.dropLast(2)
        let letter = DeadLetter(record: Array(record), time: time, reason: reason)
        // A bare record may have such a field of its own.
        if letter.line == line { self = letter }
    }
}
