// The one-way steps from each format of the database to the next (docs/internals/storage-format.md#format-versions).
//
//   1 to 2   values get checksums, and the file gets a summary
//   2 to 3   records may be compressed with zstd; nothing has to change
//   3 to 4   records may be compressed with LZ4; nothing has to change
//   4 to 5   zstd is gone, the summary has one more word, and bucket `meta` has other keys
//
// The format does not name the release that wrote a file, because a file kept its format until it needed a later one.

import MoonraftDisk
import MoonraftFormats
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
