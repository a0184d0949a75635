// Release 0.7 kept the applied settings under their own key of bucket `meta`, and changed them with command 37. Now they are
// a named record (Modules/ReplicatedSettings/history.proto).
//
// Both are a list of versions in field 1, and fields 1 to 5 of a version are the same. In 0.7, its fields 6 and 7 were the
// sorted keys and their values, and field 8 said that it had been restored.

import MoonraftFormats
import MoonraftKVCodec
import MoonraftStateMachine

/// Members convert at different entries, and must reach the same bytes. A generated encoder would not, because of the map.
enum EarlierSettings {
    static let recordName = "settings"
    private static let maxVersions = 20
    /// Leaves room for the name and the version of the record.
    private static let maxValueBytes = NamedRecords.maxCommandBytes - 64

    static func record(ofHistory history: [UInt8]) throws -> Format_NamedRecord {
        try history.repeatedField(1).reduce(.with { $0.name = recordName }) {
            try record(appending: $1, to: Array($0.value))
        }
    }

    /// The record gets the number of its last version, so the running hashes in an archive still hold.
    ///
    /// - Parameters:
    ///   - version: in the form of 0.7.
    ///   - value: of the record so far.
    static func record(appending version: [UInt8], to value: [UInt8]) throws -> Format_NamedRecord {
        var versions = try value.repeatedField(1).suffix(maxVersions - 1) + [converted(version)]
        while versions.count > 1, versions.reduce(0, { $0 + dataFieldSize($1.count) }) > maxValueBytes {
            versions.removeFirst()
        }
        var history = ByteWriter()
        for version in versions { history.message(1, version) }
        return try .with {
            $0.name = recordName
            $0.version = try version.field(1)
            $0.value = .init(history.bytes)
            $0.restored = try version.field(8) != 0
        }
    }

    private static func converted(_ version: [UInt8]) throws -> [UInt8] {
        var writer = ByteWriter()
        for number: UInt32 in 1...3 { writer.uint64(number, try version.field(number)) }
        for number: UInt32 in 4...5 { writer.data(number, try version.repeatedField(number).last ?? []) }
        for (key, value) in zip(try version.repeatedField(6), try version.repeatedField(7)) {
            writer.nested(6) {
                $0.message(1, key)
                $0.message(2, value)
            }
        }
        return writer.bytes
    }
}
