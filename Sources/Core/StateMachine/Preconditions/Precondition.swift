// What plugins require for a command. Each member checks it when it applies the command, against the same state as all
// others, so no write of another client can intervene. If a precondition is not met, the command changes nothing.
//
// An entry has its preconditions between the caller and the body (Command.swift), as a message:
//
//   Preconditions  1 preconditions*
//   Precondition   1 is_advisory, 2 alternatives*, of which one must hold, 3 path, 4 added_write (from 1)
//   Condition      1 kind, 2 key, 3 range_end, 4 limit, 5 operand
//
// The messages for clients are not in the log. The result says which preconditions failed, and the member that proposed
// the command has the message for its client.

import MoonraftKVCodec

/// One thing that a plugin requires for a command.
package struct Precondition: Equatable, Sendable {
    /// One of these must hold.
    package var alternatives: [Condition]
    /// Whether the command is applied in any case, and a failure only reported.
    package var isAdvisory: Bool
    /// If set, the precondition counts only if this operation runs, and it sees the writes before that operation.
    package var operation: OperationPosition?

    package init(_ alternatives: [Condition], isAdvisory: Bool = false, operation: OperationPosition? = nil) {
        self.operation = operation
        self.alternatives = alternatives
        self.isAdvisory = isAdvisory
    }

    /// The maximum number of preconditions of one command.
    package static let maxCount = 256
    /// The maximum size in bytes of the preconditions of one command. An entry may be larger than a request by this
    /// much.
    package static let maxBytes = 64 << 10

    package static func encode(_ preconditions: [Precondition]) -> [UInt8] {
        var writer = ByteWriter(capacity: 64 * preconditions.count)
        for precondition in preconditions {
            writer.nested(1) { writer in
                writer.bool(1, precondition.isAdvisory)
                for condition in precondition.alternatives { writer.nested(2) { condition.encode(into: &$0) } }
                switch precondition.operation {
                case .own(let path)?: writer.message(3, Array(path.utf8))
                case .added(let index)?: writer.int64(4, Int64(index) + 1)
                case nil: break
                }
            }
        }
        return writer.bytes
    }
}

/// One operation of a command.
package enum OperationPosition: Equatable, Sendable {
    /// An operation of the client, by its path in a transaction (`success.0`). The path is empty in other commands.
    case own(path: String)
    /// An index into ``PluginWriteSet/writes``.
    case added(Int)
}

/// A condition on the keys of a range. Ranges have the form of requests (`KeyRange`).
package struct Condition: Equatable, Sendable {
    package enum Kind: Int64, Sendable {
        /// An etcd compare holds before the command. On a range it must hold for every key.
        case compare = 1
        /// The range has at least one key before the command.
        case present = 2
        /// The range has no key before the command.
        case absent = 3
        /// The command does not raise the number of keys above the limit.
        case keysAtMost = 4
        /// The command does not lower the number of keys below the limit.
        case keysAtLeast = 5
        /// The command does not raise the bytes of keys and values above the limit.
        case bytesAtMost = 6
        /// The command deletes at most this many keys of the range.
        case deletesAtMost = 7
        /// The key in `operand` exists before the command, and no key of the range was created earlier. If the range is
        /// the queue of a lock, that key holds the lock.
        case oldest = 8
        /// Each key of the range that the command puts has a lease, which was granted for at most this many seconds.
        case leaseAtMost = 9

        /// Whether it is about what the command does, and not about what it finds.
        var isAboutOutcome: Bool { self != .compare && self != .present && self != .absent && self != .oldest }
    }

    package var kind: Kind
    package var key: [UInt8]
    package var rangeEnd: [UInt8]
    package var limit: Int64
    /// `compare`: an encoded `etcdserverpb.Compare`, which also has the range. `oldest`: a key.
    package var operand: [UInt8]

    package init(_ kind: Kind, key: [UInt8], rangeEnd: [UInt8] = [], limit: Int64 = 0, operand: [UInt8] = []) {
        self.kind = kind
        self.key = key
        self.rangeEnd = rangeEnd
        self.limit = limit
        self.operand = operand
    }

    package init(comparison: [UInt8]) { self.init(.compare, key: [], operand: comparison) }

    func encode(into writer: inout ByteWriter) {
        writer.int64(1, kind.rawValue)
        writer.data(2, key)
        writer.data(3, rangeEnd)
        writer.int64(4, limit)
        writer.data(5, operand)
    }
}

/// A precondition as encoded in an entry. Its slices point into the entry.
struct PreconditionView {
    private(set) var isAdvisory = false
    private(set) var alternatives: [ConditionView] = []
    private(set) var operation: OperationPosition?

    var needsForecast: Bool { alternatives.contains(where: \.kind.isAboutOutcome) }
    var needsPlan: Bool { operation != nil || needsForecast }

    /// - Throws: `malformed`.
    static func all(in bytes: UnsafeRawBufferPointer) throws(ApplyError) -> [PreconditionView] {
        var all: [PreconditionView] = []
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            guard tag.field == 1 else { return try reader.skip(tag) }
            guard all.count < Precondition.maxCount else { throw .truncated }
            all.append(try PreconditionView(try reader.slice(tag)))
        }
        return all
    }

    private init(_ bytes: UnsafeRawBufferPointer) throws(DecodeError) {
        var reader = ProtoReader(bytes)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: isAdvisory = try reader.bool(tag)
            case 2:
                let encoded = try reader.slice(tag)
                guard let condition = try? ConditionView(encoded) else { throw .truncated }
                alternatives.append(condition)
            case 3: operation = .own(path: try reader.text(tag))
            case 4: operation = .added(Int(truncatingIfNeeded: try reader.int64(tag)) &- 1)
            default: try reader.skip(tag)
            }
        }
    }
}

/// A condition as encoded in an entry. Its slices point into the entry.
struct ConditionView {
    private(set) var kind = Condition.Kind.compare
    private(set) var key = UnsafeRawBufferPointer(start: nil, count: 0)
    private(set) var rangeEnd = UnsafeRawBufferPointer(start: nil, count: 0)
    private(set) var limit: Int64 = 0
    private(set) var operand = UnsafeRawBufferPointer(start: nil, count: 0)

    /// - Throws: `malformed`.
    init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        var number: Int64 = 0
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            switch tag.field {
            case 1: number = try reader.int64(tag)
            case 2: key = try reader.slice(tag)
            case 3: rangeEnd = try reader.slice(tag)
            case 4: limit = try reader.int64(tag)
            case 5: operand = try reader.slice(tag)
            default: try reader.skip(tag)
            }
        }
        guard let kind = Condition.Kind(rawValue: number) else { throw .malformed }
        self.kind = kind
    }
}
