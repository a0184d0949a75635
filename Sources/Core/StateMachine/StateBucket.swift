// The backend's buckets for replicated state other than keys. The names are etcd's.
//
//   bucket           key                              value
//   meta             consistent_index                 8 bytes big endian: index of the last applied entry
//   meta             term                             8 bytes big endian: its term
//   meta             confState                        Raft's membership (Replica/Peers/PeerBytes.swift)
//   meta             currentRevision                  8 bytes big endian
//   meta             scheduledCompactRev              17 bytes: revision (8, big endian), "_", 8 zero bytes
//   meta             finishedCompactRev               the same; written with the last deletes of a compaction
//   meta             leaseClock                       8 bytes big endian: milliseconds; absent while 0
//   meta             forcedMembershipIndex            8 bytes big endian; only after `--force-new-cluster`
//   meta             featureLevel                     8 bytes big endian (FeatureLevel.swift); absent means the oldest
//   meta             import                           33 bytes (Import/ImportStep.swift); only during an import
//   meta             timers                           WriteSets/TimerState.swift; absent until a timer has run
//   meta             records                          NamedRecords.swift; absent until one is written
//   meta             history                          Lineage/Lineage.swift
//   meta             lastWrite                        Lineage/LineageSummary.swift
//   meta             termStarts                       Lineage/LineageSummary.swift
//   meta             times                            Lineage/RevisionTimes.swift
//   meta             origin                           8 bytes big endian: the member whose database this one descends from
//   lease            8 bytes big endian: lease id     leasepb.Lease {1 ID, 2 TTL, 3 RemainingTTL} in seconds, and
//                                                     4 the lease clock at the last checkpoint, 5 the owner,
//                                                     6 whether it is shared
//   alarm            etcdserverpb.AlarmMember         empty
//   auth             authEnabled                      1 byte: 1 while authentication is on
//   auth             authRevision                     8 bytes big endian
//   authRoles        name of the role                 authpb.Role
//   authUsers        name of the user                 authpb.User, the password as a bcrypt hash
//   members          member id in hexadecimal          etcdserverpb.Member
//   members_removed  member id in hexadecimal          "removed"; this id can never be used again
//   cluster          clusterVersion                   "3.6.0"
//   plugins          see Plugins/PluginState.swift
//
// `currentRevision` is stored so that the revision never goes back after a restart, even when the newest records
// were tombstones and have been compacted away (etcd issue 17780). The keys of a lease are not stored, because the
// key index holds the lease of every key.

import MoonraftBase

/// A bucket of the backend other than `key`.
package enum StateBucket: String, CaseIterable, Sendable {
    case meta
    case lease
    case alarm
    case auth
    case authRoles
    case authUsers
    case members
    case membersRemoved = "members_removed"
    case cluster
    case plugins
}

/// Keys in the buckets `meta`, `auth` and `cluster`.
package enum StateKey {
    package static let appliedIndex = "consistent_index"
    package static let appliedTerm = "term"
    package static let confState = "confState"
    package static let currentRevision = "currentRevision"
    package static let scheduledCompactRevision = "scheduledCompactRev"
    package static let finishedCompactRevision = "finishedCompactRev"
    package static let clusterVersion = "clusterVersion"
    package static let authEnabled = "authEnabled"
    package static let authRevision = "authRevision"
    /// The lease clock in milliseconds, 8 bytes big endian; absent while it is 0. Field 4 of the records in bucket
    /// `lease` refers to it.
    package static let leaseClock = "leaseClock"
    package static let featureLevel = "featureLevel"
    package static let timers = "timers"
    package static let records = "records"
    /// The state of a migration from etcd.
    package static let importing = "import"
    package static let importedFrom = "importedFrom"
    package static let lineage = "history"
    package static let lastWrite = "lastWrite"
    package static let termStarts = "termStarts"
    package static let times = "times"
    package static let origin = "origin"
}

/// Reads buckets at start. The node implements it with LMDB, tests with a dictionary.
package protocol StateReader {
    /// Calls `body` for every pair, in key order.
    func forEach(
        in bucket: StateBucket, _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Void)
}

/// A pair to write, or a key to delete if `value` is nil.
package struct BucketChange: Equatable, Sendable {
    package var bucket: StateBucket
    package var key: [UInt8]
    package var value: [UInt8]?
}

/// Fixed-width encodings of numbers in keys and values.
enum StateBytes {
    static func bigEndian(_ number: UInt64) -> [UInt8] {
        withUnsafeBytes(of: number.bigEndian) { [UInt8]($0) }
    }

    static func number(_ bytes: UnsafeRawBufferPointer) -> UInt64? {
        guard bytes.count == 8 else { return nil }
        return bytes.reduce(0) { $0 &<< 8 | UInt64($1) }
    }

    /// etcd's encoding of a revision with sub-revision 0.
    static func revision(_ main: Int64) -> [UInt8] {
        bigEndian(UInt64(bitPattern: main)) + [UInt8(ascii: "_")] + [UInt8](repeating: 0, count: 8)
    }

    static func revision(from bytes: UnsafeRawBufferPointer) -> Int64? {
        guard bytes.count == 17, bytes[8] == UInt8(ascii: "_") else { return nil }
        return number(UnsafeRawBufferPointer(rebasing: bytes[..<8])).map(Int64.init(bitPattern:))
    }

    /// The id in a key that `hex` has written; nil when it is malformed.
    static func id(fromHex bytes: UnsafeRawBufferPointer) -> MemberID? {
        guard bytes.count <= 16, let text = String(validating: bytes, as: UTF8.self),
            let id = MemberID(hexadecimal: text), id != 0
        else { return nil }
        return id
    }

    static func hex(_ id: MemberID) -> [UInt8] { [UInt8](id.description.utf8) }
}
