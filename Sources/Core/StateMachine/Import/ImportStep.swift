// One step of a migration from etcd: the body of command 30, and of the call with which `moonctl migrate` submits it.
//
//   1 action      0 ask, 1 begin, 2 records, 3 accounts, 4 leases, 5 compact, 6 finish
//   2 source      the id of the cluster that the data comes from
//   11 run        a random number; `begin` makes it the only one whose steps count
//   3 records*    {1 key in etcd's bucket "key", 2 value there}, ascending
//   4 leases*     leasepb.Lease
//   5 accounts*   {1 bucket, 2 key, 3 value} of etcd's buckets auth, authUsers, authRoles
//   6 main, 7 sub of the record that must be the newest before these records
//   8 revision    the revision of etcd after these records, or that of the compaction
//   9 isFirst     of several steps with accounts or leases; it removes those that came earlier
//   10 enablesAuth  with the last accounts: authentication is on in etcd
//
// A step can be sent again when its response was lost: records that have arrived are skipped.
//
// The response: 2 main and 3 sub of the newest record, 4 source, 5 the number of keys; 0 when no migration is in
// progress.

import MoonraftKVCodec
import MoonraftMVCC

/// A decoded step. The slices point into the command.
package struct ImportStep {
    package enum Action: UInt64, Sendable {
        case ask = 0
        case begin = 1
        case records = 2
        case accounts = 3
        case leases = 4
        case compact = 5
        case finish = 6
    }

    /// An upper bound for the bytes around the key and the value of a single record.
    package static let overheadBytes = 1024

    package var action = Action.ask
    package var source: UInt64 = 0
    package var run: UInt64 = 0
    var records: [UnsafeRawBufferPointer] = []
    var leases: [UnsafeRawBufferPointer] = []
    var accounts: [UnsafeRawBufferPointer] = []
    package var previous = Revision(main: 0, sub: 0)
    package var revision: Int64 = 0
    package var isFirst = false
    package var enablesAuth = false

    package init(action: Action, source: UInt64, run: UInt64) {
        self.action = action
        self.source = source
        self.run = run
    }

    /// - Throws: `malformed`.
    package init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        var number: UInt64 = 0
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            switch tag.field {
            case 1: number = try reader.uint64(tag)
            case 2: source = try reader.uint64(tag)
            case 3: records.append(try reader.slice(tag))
            case 4: leases.append(try reader.slice(tag))
            case 5: accounts.append(try reader.slice(tag))
            case 6: previous = Revision(main: try reader.int64(tag), sub: previous.sub)
            case 7: previous = Revision(main: previous.main, sub: try reader.int64(tag))
            case 8: revision = try reader.int64(tag)
            case 9: isFirst = try reader.bool(tag)
            case 10: enablesAuth = try reader.bool(tag)
            case 11: run = try reader.uint64(tag)
            default: try reader.skip(tag)
            }
        }
        guard let action = Action(rawValue: number) else { throw .malformed }
        self.action = action
    }

    /// The fields without the lists, which the sender appends.
    package func encode(into writer: inout ByteWriter) {
        writer.uint64(1, action.rawValue)
        writer.uint64(2, source)
        writer.int64(6, previous.main)
        writer.int64(7, previous.sub)
        writer.int64(8, revision)
        writer.bool(9, isFirst)
        writer.bool(10, enablesAuth)
        writer.uint64(11, run)
    }
}

/// A record in a step.
struct ImportRecord {
    let revision: Revision
    let isTombstone: Bool
    let view: KeyValueView
    let bytes: UnsafeRawBufferPointer

    /// - Throws: `malformed` for everything that our own store would not write.
    init(_ pair: UnsafeRawBufferPointer) throws(ApplyError) {
        var key = UnsafeRawBufferPointer(start: nil, count: 0)
        var value = key
        try readFields(pair) { (reader, tag) throws(DecodeError) in
            switch tag.field {
            case 1: key = try reader.slice(tag)
            case 2: value = try reader.slice(tag)
            default: try reader.skip(tag)
            }
        }
        guard key.count == 17 || key.count == 18 && key[17] == UInt8(ascii: "t"), key[8] == UInt8(ascii: "_"),
            let main = StateBytes.number(UnsafeRawBufferPointer(rebasing: key[..<8])),
            let sub = StateBytes.number(UnsafeRawBufferPointer(rebasing: key[9..<17])),
            main < UInt64(Int64.max), sub <= UInt64(UInt32.max)
        else { throw .malformed }
        revision = Revision(main: Int64(main), sub: Int64(sub))
        isTombstone = key.count == 18
        bytes = value
        view = try decode(value) { (bytes) throws(DecodeError) in try KeyValueView(bytes) }
        let isSound =
            isTombstone
            || view.modRevision == revision.main && view.version > 0 && view.createRevision > 0
                && view.createRevision <= view.modRevision
        if view.key.isEmpty || !isSound { throw .malformed }
    }
}
