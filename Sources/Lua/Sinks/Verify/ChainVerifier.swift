import MoonraftText

/// Checks hash chains and the signatures of their checkpoints. The records may be those of several members and sinks, in
/// any order and repeated.
package struct ChainVerifier {
    package struct Chain: Sendable, Equatable {
        /// Member and sink, if the records name them.
        package let origin: String
        package let firstSequence: UInt64
        package let lastSequence: UInt64
        package let lastHash: String
        package let checkpoints: Int
        /// The last record that a checkpoint covers, and the checkpoint's time.
        package let signedSequence: UInt64
        package let signedTime: String

        package var records: UInt64 { lastSequence - firstSequence + 1 }
    }

    package struct Report: Sendable, Equatable {
        package var chains: [Chain] = []
        package var repeats = 0
        /// Lines without a record.
        package var otherLines = 0
        /// Notices of records that never reached the chain, which therefore cannot show their loss.
        package var losses = 0
        /// Fields that something has added to records. No hash covers them.
        package var addedFields: Set<String> = []

        package var records: UInt64 { chains.reduce(0) { $0 + $1.records } }
    }

    package struct Defect: Error, Equatable, Sendable, CustomStringConvertible {
        package let file: String
        package let line: Int
        package let message: String
        /// A gap whose cause is known must not hide later ones.
        package var further: [Defect] = []

        package var description: String {
            let own = line > 0 ? "\(file):\(line): \(message)" : "\(file): \(message)"
            return ([own] + further.map(\.description)).joined(separator: "\n")
        }
    }

    /// Each takes about 100 bytes of memory.
    private static let maxRecords = 50_000_000
    private static let maxAddedFields = 64

    private let finder: RecordFinder
    private let signers: [CheckpointKey]
    private let isStrict: Bool
    private var report = Report()
    private var entries: [ChainAssembly.Entry] = []
    /// Lets all entries of an origin share one string.
    private var origins: Set<String> = []
    private var checkpointTimes: [ChainAssembly.Hash: String] = [:]
    private var files: [String] = []
    /// The number of the line that is being checked.
    private var line = 0

    /// - Parameters:
    ///   - sinks: for each sink or export its files, oldest first. The current file implies its rotated files.
    ///   - keys: the secret keys of the chains, if they have any. A chain continues when its key is replaced.
    ///   - signers: the keys of the checkpoints. Without any, signatures are not checked.
    ///   - isStrict: whether each line must be a record as a member wrote it, and the files of a sink must be one chain.
    /// - Throws: the first record that was changed, or else all gaps.
    package static func verify(
        _ sinks: [[String]], keys: [[UInt8]], signers: [CheckpointKey] = [], isStrict: Bool = false
    ) throws(Defect) -> Report {
        let chains = keys.isEmpty ? [HashChain(key: nil)] : keys.map { HashChain(key: $0) }
        var verifier = ChainVerifier(
            finder: RecordFinder(chains: chains), signers: signers, isStrict: isStrict)
        for paths in sinks {
            var files = SinkFiles(paths)
            do throws(FileReading.Failure) {
                while let reader = try files.next() {
                    try verifier.read(reader, at: files.path, isLast: files.path == paths.last)
                }
            } catch {
                throw Defect(file: files.path, line: verifier.line, message: error.message)
            }
        }
        return try verifier.finish()
    }

    private mutating func read(_ reader: LineReader, at path: String, isLast: Bool) throws(FileReading.Failure) {
        files.append(path)
        let before = (records: entries.count, otherLines: report.otherLines)
        while let lines = try reader.next() {
            var start = 0
            while let text = lines.line(from: start) {
                line += 1
                start += text.count + 1
                try add(Array(text))
            }
        }
        let rest = reader.unfinished
        if !rest.isEmpty {
            line += 1
            // An export need not end with a newline.
            if [rest[...], rest.drop { $0 != UInt8(ascii: "{") }].contains(where: {
                $0.withUnsafeBytes(JSONValue.isValid)
            }) {
                try add(rest)
            } else if isLast || !RotatedFiles.isExternal(path) {
                // Only logrotate's copy can end in a line that was being written. The next file has that line again.
                throw FileReading.Failure(message: "the last line is not finished")
            }
        }
        line = 0
        if entries.count == before.records && report.otherLines > before.otherLines {
            throw FileReading.Failure(message: "no line has a record with chain fields")
        }
    }

    private mutating func add(_ text: [UInt8]) throws(FileReading.Failure) {
        let records = try finder.records(in: text)
        // A search would skip a wrapped record, and a reader would believe an added field.
        if isStrict && records.first?.line != text {
            throw FileReading.Failure(
                message: "the line is not a record as a member wrote it; an export needs --no-strict")
        }
        if records.isEmpty { report.otherLines += 1 }
        for record in records {
            let link = record.link
            guard entries.count < Self.maxRecords else {
                throw FileReading.Failure(message: "more than \(Self.maxRecords) records; verify them in parts")
            }
            if link.sequence == 1 && link.previous != HashChain.start {
                throw FileReading.Failure(message: "record 1 does not start a chain")
            }
            let hash = ChainAssembly.Hash(hex: link.hash)
            var origin: String?
            if CheckpointSigner.isCheckpoint(record.line) {
                checkpointTimes[hash] = try time(ofCheckpoint: record)
            } else {
                let fields = try? JSONValue.parse(record.line, .lenient)
                origin = origins.insert(fields.map(Self.origin) ?? "").memberAfterInsert
                if fields?["rpc"]?.string == "summary", fields?["name"]?.string == "lost records" { report.losses += 1 }
            }
            report.addedFields.formUnion(record.addedFields.prefix(Self.maxAddedFields - report.addedFields.count))
            entries.append(
                ChainAssembly.Entry(
                    hash: hash, previous: .init(hex: link.previous), sequence: link.sequence, origin: origin,
                    file: Int32(files.count - 1), line: Int32(clamping: line)))
        }
    }

    /// Empty unless the line is an audit record. In other lines of plugins, these fields can mean anything.
    private static func origin(of record: JSONValue) -> String {
        guard record["stage"] != nil else { return "" }
        return ["cluster", "member", "sink"].compactMap { name in record[name]?.string.map { "\(name) \($0)" } }
            .joined(separator: ", ")
    }

    /// - Throws: if the checkpoint is not valid.
    private func time(ofCheckpoint record: RecordFinder.Record) throws(FileReading.Failure) -> String {
        let number = record.link.sequence
        guard let fields = try? JSONValue.parse(record.line), let time = fields["time"]?.string,
            let name = fields["key"]?.string, let signature = fields["signature"]?.string
        else { throw FileReading.Failure(message: "checkpoint \(number) is malformed") }
        if signers.isEmpty { return time }
        guard let signer = signers.first(where: { $0.name == name }) else {
            throw FileReading.Failure(message: "checkpoint \(number) is signed with another key, \(name)")
        }
        let message = CheckpointSigner.message(sequence: number &- 1, hash: record.link.previous, time: time)
        guard signer.isValid(Base64.decode(signature.utf8) ?? [], of: message) else {
            throw FileReading.Failure(message: "the signature of checkpoint \(number) is wrong")
        }
        return time
    }

    private mutating func finish() throws(Defect) -> Report {
        entries.sort { $0.sequence < $1.sequence }
        let assembly = ChainAssembly(entries)
        let sinks = isStrict ? files.map(RotatedFiles.current) : nil
        let defects = assembly.breaks(sinks: sinks).map {
            Defect(file: files[Int($0.entry.file)], line: Int($0.entry.line), message: $0.message)
        }
        if var first = defects.first {
            first.further = Array(defects.dropFirst())
            throw first
        }
        if !signers.isEmpty, let unsigned = assembly.runs.first(where: { $0.checkpoints == 0 }) {
            throw Defect(file: files[Int(unsigned.last.file)], line: 0, message: "no record is signed")
        }
        report.repeats = assembly.repeats
        report.chains = assembly.runs.map { run in
            Chain(
                origin: run.origins.last ?? "", firstSequence: run.first.sequence, lastSequence: run.last.sequence,
                lastHash: run.last.hash.hex, checkpoints: run.checkpoints,
                signedSequence: run.lastCheckpoint?.sequence ?? 0,
                signedTime: run.lastCheckpoint.flatMap { checkpointTimes[$0.hash] } ?? "")
        }.sorted { $0.origin < $1.origin }
        return report
    }
}

/// Joins intact records, which come in any order, into chains, and finds the gaps.
///
/// Only hashes join records, because a checkpoint names no member, and a chain outlives a change of the member's id. The
/// origins of the records then show which of the resulting runs should have been one.
struct ChainAssembly {
    /// A hash as a value without an allocation.
    struct Hash: Hashable {
        private var words: SIMD4<UInt64> = .zero

        init(hex: [UInt8]) {
            for (index, digit) in hex.prefix(64).enumerated() {
                words[index / 16] = words[index / 16] << 4 | UInt64(Hex.value(digit) ?? 0)
            }
        }

        var hex: String { (0..<4).map { withUnsafeBytes(of: words[$0].bigEndian) { Hex.encode($0) } }.joined() }
    }

    struct Entry {
        let hash: Hash
        let previous: Hash
        let sequence: UInt64
        /// Member and sink; nil for a checkpoint.
        let origin: String?
        /// The index of the file.
        let file: Int32
        let line: Int32
    }

    /// Records without a gap.
    struct Run {
        let first: Entry
        var last: Entry
        var origins: [String] = []
        var checkpoints = 0
        var lastCheckpoint: Entry?
    }

    /// Sorted by their first number.
    private(set) var runs: [Run] = []
    private(set) var repeats = 0

    /// - Parameter entries: sorted by their number.
    init(_ entries: [Entry]) {
        var runByLastHash: [Hash: Int] = [:]
        for entry in entries {
            if runByLastHash[entry.hash] != nil {
                repeats += 1
                continue
            }
            var index = runs.count
            if let known = runByLastHash[entry.previous], runs[known].last.sequence + 1 == entry.sequence {
                index = known
                runByLastHash[entry.previous] = nil
                runs[index].last = entry
            } else {
                runs.append(Run(first: entry, last: entry))
            }
            runByLastHash[entry.hash] = index
            if let origin = entry.origin {
                if runs[index].origins.last != origin { runs[index].origins.append(origin) }
            } else {
                runs[index].checkpoints += 1
                runs[index].lastCheckpoint = entry
            }
        }
    }

    /// The first record of each run that should have continued another, with the reason why it does not.
    ///
    /// - Parameter sinks: the sink of each file, if that is known. It is one more origin, which outlives a member's id.
    func breaks(sinks: [String]?) -> [(entry: Entry, message: String)] {
        var found: [(entry: Entry, message: String)] = []
        var ends: [String: UInt64] = [:]
        for run in runs {
            let first = run.first.sequence
            let origins = run.origins + [run.first, run.last].compactMap { sinks?[Int($0.file)] }
            if run.origins.isEmpty && runs.count > 1 {
                found.append((run.first, "the records next to checkpoint \(first) are missing"))
            } else if let origin = origins.first(where: { ends[$0] != nil }), let end = ends[origin] {
                found.append((run.first, Self.message(first, after: end) + (origin.isEmpty ? "" : " (\(origin))")))
            }
            for origin in origins { ends[origin] = max(ends[origin] ?? 0, run.last.sequence) }
        }
        return found
    }

    private static func message(_ first: UInt64, after end: UInt64) -> String {
        if first <= end { return "two different records have the number \(first)" }
        if first == end + 1 { return "record \(first) does not continue record \(end)" }
        return first == end + 2 ? "record \(end + 1) is missing" : "records \(end + 1) to \(first - 1) are missing"
    }
}
