// The entries of releases before 0.8. They are never rewritten, because lineages and the names in an archive hold their
// checksums. Instead, each is translated just before it is applied, until a leader of this release raises the feature level.
//
// The few rules that no translation can express are beside the present ones: see ``FeatureLevel/release06``.

import MoonraftFormats
import MoonraftKVCodec
import MoonraftStateMachine
import MoonraftWire

package enum EarlierEntries {
    private static let settingsCommand: UInt8 = 37
    /// The starts of 2025 and of 2200, in microseconds since 1970.
    private static let plausibleClock: Range<Int64> = 1_735_689_600_000_000..<7_258_118_400_000_000

    /// An entry that has the same effect now as this one had in its release. One that failed then fails now.
    @Sendable package static func translate(_ stored: [UInt8], for machine: StateMachine) -> [UInt8] {
        guard stored.count >= Command.headerSize else { return stored }
        var entry = stored
        let time = Command.time(of: entry)
        if time != nil {
            entry[3] &= ~Command.timeFlag
            entry.removeLast(Command.timeSize)
        }
        if entry[1] == settingsCommand { entry = (try? record(fromSettings: entry, machine)) ?? entry }
        if Command.kind(of: entry) == .beginLineage { entry = (try? namingRevision(entry, machine)) ?? entry }
        if let time {
            // The field was `elapsed` plus one, or 0 if the leader had not measured it. The wall clock has to do then.
            let unmeasured = time.second &- (machine.times.newestSecond ?? time.second)
            Command.stamp(&entry, second: time.second, elapsed: time.elapsed > 0 ? time.elapsed - 1 : unmeasured)
        }
        return entry
    }

    private static func record(fromSettings stored: [UInt8], _ machine: StateMachine) throws -> [UInt8] {
        var entry = stored
        entry[1] = Command.Kind.record.rawValue
        let version = Command.body(of: entry)
        let current = machine.namedRecords[EarlierSettings.recordName]
        return try entry.dropLast(version.count) + EarlierSettings.record(appending: version, to: current.value).encoded
    }

    /// Release 0.6 named no revision. It continued a restored cluster at the time in microseconds.
    private static func namingRevision(_ entry: [UInt8], _ machine: StateMachine) throws -> [UInt8] {
        let body = Command.body(of: entry)
        var request = try Format_BeginLineage(serializedBytes: body)
        let current = machine.store.currentRevision
        if request.revision > current, request.revision < RestoredRevision.limit { return entry }
        let clock = Int64(clamping: request.time)
        request.revision =
            plausibleClock.contains(clock) && clock > current ? clock : min(current, .max / 2) + 1_000_000_000
        return entry.dropLast(body.count) + request.encoded
    }
}

// Reads the fields of messages that proto/ no longer has.

extension [UInt8] {
    /// The last number with this tag in a protobuf message, or 0.
    func field(_ number: UInt32) throws -> UInt64 {
        try withUnsafeBytes { bytes in
            var reader = ProtoReader(bytes)
            var found: UInt64 = 0
            while let tag = try reader.next() {
                if tag.field == number { found = try reader.uint64(tag) } else { try reader.skip(tag) }
            }
            return found
        }
    }

    /// The strings or messages with this tag in a protobuf message.
    func repeatedField(_ number: UInt32) throws -> [[UInt8]] {
        try withUnsafeBytes { bytes in
            var reader = ProtoReader(bytes)
            var found: [[UInt8]] = []
            while let tag = try reader.next() {
                if tag.field == number { found.append(Array(try reader.slice(tag))) } else { try reader.skip(tag) }
            }
            return found
        }
    }
}
