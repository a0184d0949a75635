// One step of a migration from etcd: the message `ImportStep` of proto/formats/state.proto.
//
// Every record of the database passes through these steps, so they are decoded in place, without a copy.

import MoonraftFormats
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
        case freeze = 7
        case retain = 8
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
    package var isReadable = false
    package var isComplete = false
    package var forgetsTimes = false
    var retained = UnsafeRawBufferPointer(start: nil, count: 0)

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
            case 12: isReadable = try reader.bool(tag)
            case 13: isComplete = try reader.bool(tag)
            case 14: forgetsTimes = try reader.bool(tag)
            case 15: retained = try reader.slice(tag)
            default: try reader.skip(tag)
            }
        }
        guard let action = Action(rawValue: number) else { throw .malformed }
        self.action = action
    }

    /// The fields without the lists, which the sender adds.
    package var proto: Format_ImportStep {
        .with {
            $0.action = .init(rawValue: Int(action.rawValue)) ?? .ask
            $0.source = source
            $0.previousMain = previous.main
            $0.previousSub = previous.sub
            $0.revision = revision
            $0.isFirst = isFirst
            $0.enablesAuth = enablesAuth
            $0.run = run
            $0.isReadable = isReadable
            $0.isComplete = isComplete
            $0.forgetsTimes = forgetsTimes
        }
    }
}

/// A record in a step.
struct ImportRecord {
    static let maxSub = Int64(UInt32.max)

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
            main < UInt64(Int64.max), sub <= Self.maxSub
        else { throw .malformed }
        revision = Revision(main: Int64(main), sub: Int64(sub))
        isTombstone = key.count == 18
        bytes = value
        view = try decode(value) { (bytes) throws(DecodeError) in try KeyValueView(bytes) }
        let isSound =
            isTombstone
            || view.modRevision == revision.main && view.version > 0 && view.createRevision > 0
                && view.createRevision <= view.modRevision
        // An event expects the key at the start of its record.
        let keyOffset = 1 + varintSize(UInt64(view.key.count))
        if view.key.isEmpty || view.key.baseAddress != value.baseAddress.map({ $0 + keyOffset }) || !isSound {
            throw .malformed
        }
    }
}

/// An import from another cluster that is in progress. While there is one, clients cannot write.
package struct ImportState: Equatable, Sendable {
    /// The id of the cluster that the data comes from.
    package var source: UInt64
    /// The run of `moonctl migrate` that may send steps. Steps from an earlier run no longer count, however late they
    /// arrive.
    package var run: UInt64
    /// The newest record that has arrived. The next one must follow it.
    package var last: Revision
    /// Whether clients may read the data while it is complete.
    package var isReadable = false
    /// Whether the data is a state that the source has had. It is not during a snapshot, inside a revision that needs
    /// several steps, and between the steps of users and roles.
    package var isComplete = false

    /// Whether clients can read the data now. Otherwise the store is sealed.
    package var isOpen: Bool { isReadable && isComplete }

    /// The value of `import` in bucket `meta`: source, run, main and sub revision, 8 bytes big-endian each. Then one byte
    /// of flags: 1 is readable, 2 is complete.
    var stored: [UInt8] {
        let numbers = [source, run, UInt64(bitPattern: last.main), UInt64(bitPattern: last.sub)]
        return numbers.flatMap { StateBytes.bigEndian($0) } + [(isReadable ? 1 : 0) | (isComplete ? 2 : 0)]
    }
}

extension ImportState {
    /// Nil when the bytes are malformed. Earlier releases wrote no flags.
    package init?(stored bytes: UnsafeRawBufferPointer) {
        guard bytes.count == 32 || bytes.count == 33 else { return nil }
        let numbers = [0, 8, 16, 24].compactMap {
            StateBytes.number(UnsafeRawBufferPointer(rebasing: bytes[$0..<($0 + 8)]))
        }
        let flags = bytes.dropFirst(32).first ?? 0
        guard numbers.count == 4, flags < 4 else { return nil }
        self.init(
            source: numbers[0], run: numbers[1],
            last: Revision(main: Int64(bitPattern: numbers[2]), sub: Int64(bitPattern: numbers[3])),
            isReadable: flags & 1 != 0, isComplete: flags & 2 != 0)
    }
}

extension Command.Kind {
    /// Whether the command changes keys, leases, users or roles. That is what a migration imports.
    package var changesClientData: Bool {
        switch self {
        case .put, .deleteRange, .txn, .compact, .leaseGrant, .leaseRevoke, .leaseCheckpoint, .authEnable, .authDisable,
            .userAdd, .userDelete, .userChangePassword, .userGrantRole, .userRevokeRole, .roleAdd, .roleDelete,
            .roleGrantPermission, .roleRevokePermission, .initialUsers:
            true
        default: false
        }
    }
}
