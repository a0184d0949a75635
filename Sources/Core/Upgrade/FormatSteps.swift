// The one-way steps from each format of the database to the next (docs/internals/storage-format.md#format-versions).
//
//   1 to 2   values get checksums, and the file gets a summary
//   2 to 3   records may be compressed with zstd; nothing has to change
//   3 to 4   records may be compressed with LZ4; nothing has to change
//   4 to 5   zstd is gone, the summary has one more word, and bucket `meta` has other keys
//
// The format does not name the release that wrote a file, because a file kept its format until it needed a later one.

import CMoonraftZstd
import MoonraftDisk
import MoonraftFormats
import MoonraftKVCodec
import MoonraftStateMachine
import MoonraftStorage
import MoonraftWire

/// The pairs of bucket `meta`, on their way to the present format.
package struct MigratedMeta {
    private var values: [String: [UInt8]] = [:]

    /// In the order of their keys.
    package var pairs: [(key: [UInt8], value: [UInt8])] {
        values.map { (Array($0.utf8), $1) }.sorted { $0.0.lexicographicallyPrecedes($1.0) }
    }

    /// - Parameter members: the ids in bucket `members`.
    package init(
        _ pairs: [(key: [UInt8], value: [UInt8])], format: UInt32, members: [UInt64] = []
    ) throws(BackendFileError) {
        for (key, value) in pairs { values[String(decoding: key, as: UTF8.self)] = value }
        do {
            if format < 2 { stepTo2(members: members) }
            if format < 5 { try stepTo5() }
        } catch {
            throw BackendFileError("bucket meta", "a value of format \(format) is malformed")
        }
        values[Backend.formatKey] = withUnsafeBytes(of: Backend.formatVersion.bigEndian, Array.init)
    }

    /// Release 0.1 had one member, and stored no list of voters.
    private mutating func stepTo2(members: [UInt64]) {
        guard values[StateKey.confState, default: []].isEmpty, members.count == 1 else { return }
        values[StateKey.confState] = Format_ConfState.with { $0.voters = members }.encoded
    }

    private mutating func stepTo5() throws {
        let index = number(StateKey.appliedIndex)
        let term = number(StateKey.appliedTerm)

        var stored = try Format_LineageIdentity(serializedBytes: values[StateKey.lineage] ?? [])
        // Release 0.6 did not note where a backup ended. Every backup has the first entry.
        if stored.cause == Lineage.Cause.restore.rawValue { stored.backupIndex = max(1, stored.backupIndex) }
        var lineage = try Lineage(proto: stored)
        // Releases before 0.6 had no lineages. The first leader assigns the id, as after a bootstrap.
        if lineage.cause == .unknown, index > 0 { lineage = Lineage(.bootstrap) }
        // This drops the fields that are gone, as a member does that stores its lineage after the upgrade.
        if lineage.cause != .unknown { values[StateKey.lineage] = lineage.encoded }

        // The level stays, because it says how the entries after the applied one were meant. Releases before 0.6 stored a
        // lower number or none, and so did a restore by 0.6.
        let least = lineage.needsRevisionBump ? FeatureLevel.release06 : .release05
        let level = max(number("newestCommand"), UInt64(least.number))
        values["newestCommand"] = nil
        values[StateKey.featureLevel] = withUnsafeBytes(of: level.bigEndian, Array.init)

        // Field 4 is the applied index at which the write was stored. Release 0.6 left it behind as it applied entries.
        if try values[StateKey.lastWrite]?.field(4) != index { values[StateKey.lastWrite] = nil }

        // A restore by release 0.5 began a new log, but kept the term starts of the old one.
        let starts = try Format_TermStarts(serializedBytes: values[StateKey.termStarts] ?? []).starts
        if starts.contains(where: { $0.index > index || $0.term > term }) { values[StateKey.termStarts] = nil }

        if let history = values.removeValue(forKey: "settings") {
            let record = try EarlierSettings.record(ofHistory: history)
            values[StateKey.records] = Format_NamedRecords.with { $0.records = [record] }.encoded
        }
    }

    /// Big-endian; 0 if there is none.
    private func number(_ key: String) -> UInt64 { values[key, default: []].reduce(0) { $0 << 8 | UInt64($1) } }
}

extension BackendSummary {
    /// Nil if the stored bytes are damaged. Format 1 has no summary.
    init?(stored: UnsafeRawBufferPointer, format: UInt32) {
        guard var value = Self.verified(stored).map(Array.init) else { return nil }
        if format < 5 {
            // The format itself has said whether records may be compressed.
            guard value.count > 40, UInt32(value[0]) == format else { return nil }
            value[0] = 5
            value.insert(contentsOf: [format == 4 ? 1 : 0, 0, 0, 0, 0, 0, 0, 0], at: 40)
        }
        guard let summary = value.withUnsafeBytes(Self.init(encoded:)) else { return nil }
        self = summary
    }
}

// Releases 0.5 and 0.6 keep the number of the last record that a sink has forwarded in `.sequence-NAME`: 20 digits and a newline.
// Later ones keep it in `.sent-NAME`, followed by a space and the hash of that record. Release 0.7 may have both files.

/// Lets the numbers of forwarded audit records continue, because receivers find gaps and repetitions by them.
package enum SinkNumbers {
    private static let oldPrefix = ".sequence-"
    private static let digits = 20
    /// What precedes the first record of a chain.
    private static let noHash = Array(" \(String(repeating: "0", count: 64))\n".utf8)

    /// It can be repeated after a crash.
    ///
    /// - Parameter directory: `DATA/sinks` of a locked data directory, before any sink is open.
    package static func convert(in directory: String) throws(DiskError) {
        let disk = PosixDisk()
        let names = (try? disk.list(directory)) ?? []
        func number(in name: String) throws(DiskError) -> [UInt8] {
            guard names.contains(name) else { return [] }
            let file = try disk.open("\(directory)/\(name)", .read)
            defer { try? disk.close(file) }
            return try disk.read(file, at: 0, count: digits)
        }
        for old in names where old.hasPrefix(oldPrefix) {
            let new = ".sent-" + old.dropFirst(oldPrefix.count)
            let last = try number(in: old)
            if try number(in: new).lexicographicallyPrecedes(last) {
                try disk.replaceFile("\(directory)/\(new)", with: last + noHash, syncing: .fileAndDirectory)
            }
            try disk.remove("\(directory)/\(old)")
        }
    }
}

// A record of formats 3 and 4 that release 0.6 has compressed:
//
//   0 · length of the plain value u32, little-endian · the KeyValue, whose value is a zstd frame
//
// It refers to the same dictionary as LZ4 does.

/// Decompresses such records for one thread.
final class ZstdRecordDecoder {
    private static let prefixBytes = 5

    private let context = ZSTD_createDCtx()
    private let dictionary = ZSTD_createDDict(CompressionDictionary.bytes, CompressionDictionary.bytes.count)

    deinit {
        ZSTD_freeDCtx(context)
        ZSTD_freeDDict(dictionary)
    }

    /// No protobuf message begins with 0.
    static func isCompressed(_ record: UnsafeRawBufferPointer) -> Bool { record.count > prefixBytes && record[0] == 0 }

    /// Nil if the record is malformed.
    func plain(_ record: UnsafeRawBufferPointer) -> [UInt8]? {
        let length = Int(record.loadUnaligned(fromByteOffset: 1, as: UInt32.self).littleEndian)
        guard var fields = try? KeyValueView(UnsafeRawBufferPointer(rebasing: record[Self.prefixBytes...])),
            length <= RecordCodec.maxValueBytes
        else { return nil }
        var value = [UInt8](repeating: 0, count: length)
        let frame = fields.value
        guard ZSTD_decompress_usingDDict(context, &value, length, frame.baseAddress, frame.count, dictionary) == length
        else { return nil }
        return value.withUnsafeBytes { value in
            fields.value = value
            return fields.encoded
        }
    }
}
