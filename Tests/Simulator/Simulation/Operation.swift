// The requests of clients and their log entries.
//
// Every command ends with an unknown protobuf field (number 1000, fixed64) that contains the operation's number.
// The state machine ignores it, and the checker uses it to find duplicates in the log.

import MoonraftBase
import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftStateMachine

/// One request of a client.
struct Operation {
    enum Kind {
        case put(key: [UInt8], value: [UInt8], lease: Int64)
        /// Writes the key with the precondition that there are then at most `limit` keys.
        case add(key: [UInt8], value: [UInt8], limit: Int)
        case delete(key: [UInt8])
        /// Writes the key if it was last changed at `expected` (0: it does not exist); otherwise reads it.
        case swap(key: [UInt8], expected: Int64, value: [UInt8])
        case grant(lease: Int64, seconds: Int64)
        case revoke(lease: Int64)
        case compact(revision: Int64)
        case users(UserChange)
        case plugins(PluginRequest)
        case script(ScriptWrite)
        case keepAlive(lease: Int64)
        case timeToLive(lease: Int64)
        /// Reads one key, or all keys if `key` is nil.
        case read(key: [UInt8]?, isSerializable: Bool, revision: Int64)
        case members
        case change([MembershipChange])
        case transfer(to: MemberID)
    }

    var number: UInt64
    /// The client's position; nil for the operator.
    var client: Int?
    var kind: Kind
    /// The member that received the request.
    var member: MemberID
    /// When the request was made, in simulated time.
    var invoked: Nanoseconds
    /// The highest revision that any client had seen before.
    var floor: Int64
    /// The highest committed index of any member at that time, and its term.
    var committedIndex: LogIndex = 0
    var committedTerm: Term = 0
    /// For a query about a lease: until when it had been promised before.
    var promisedUntil: Nanoseconds = 0
}

extension Operation.Kind {
    var isDelete: Bool { if case .delete = self { true } else { false } }

    /// A name for the trace. Operations that go through the log are in capitals.
    var name: String {
        switch self {
        case .put: "PUT"
        case .add: "ADD"
        case .delete: "DELETE"
        case .swap: "SWAP"
        case .grant: "GRANT"
        case .revoke: "REVOKE"
        case .compact: "COMPACT"
        case .users: "USERS"
        case .plugins: "PLUGINS"
        case .script: "SCRIPT"
        case .change: "CHANGE"
        case .keepAlive: "keepAlive"
        case .timeToLive: "timeToLive"
        case .read(_, let isSerializable, _): isSerializable ? "serializableRead" : "read"
        case .members: "members"
        case .transfer: "transfer"
        }
    }

    /// Whether plugins must have evaluated the request when it is applied.
    var isEvaluatedByPlugins: Bool {
        switch self {
        case .put, .add, .delete, .swap, .grant, .revoke, .compact, .script: true
        default: false
        }
    }

    /// The log entry of a command; nil for other operations.
    func command(_ number: UInt64) -> [UInt8]? {
        switch self {
        case .put(let key, let value, let lease):
            var writer = ByteWriter()
            writer.data(1, key)
            writer.data(2, value)
            writer.int64(3, lease)
            return OperationMark.append(number, to: Command.encode(kind: .put, body: writer.bytes))
        case .add(let key, let value, let limit):
            let put = Self.put(key: key, value: value, lease: 0).command(number)
            let few = Condition(.keysAtMost, key: [0], rangeEnd: [0], limit: Int64(limit))
            return put.map { Command.requiring(Precondition.encode([Precondition([few])]), for: $0) }
        case .delete(let key):
            var writer = ByteWriter()
            writer.data(1, key)
            return OperationMark.append(number, to: Command.encode(kind: .deleteRange, body: writer.bytes))
        case .swap(let key, let expected, let value):
            return OperationMark.append(
                number, to: Command.encode(kind: .txn, body: Self.swap(key, expected, value)))
        case .grant(let lease, let seconds):
            return OperationMark.append(number, to: Command.leaseGrant(id: lease, ttlSeconds: seconds))
        case .revoke(let lease):
            return OperationMark.append(number, to: Command.leaseRevoke(id: lease))
        case .compact(let revision):
            return OperationMark.append(number, to: Command.compact(revision: revision))
        case .users(let change):
            return OperationMark.append(number, to: change.command)
        case .plugins(let request):
            return OperationMark.append(number, to: request.command)
        case .script(let write):
            return OperationMark.append(number, to: write.command)
        case .keepAlive, .timeToLive, .read, .members, .change, .transfer:
            return nil
        }
    }

    /// if mod(key) == expected { put } else { get }
    private static func swap(_ key: [UInt8], _ expected: Int64, _ value: [UInt8]) -> [UInt8] {
        var writer = ByteWriter()
        writer.nested(1) { compare in
            compare.int64(1, Int64(CompareResult.equal))
            compare.int64(2, Int64(CompareTarget.mod))
            compare.data(3, key)
            compare.int64(6, expected)
        }
        // This holds for every key that exists. It makes the outcome depend on a stored record, which may be damaged.
        if expected != 0 {
            writer.nested(1) { compare in
                compare.int64(1, Int64(CompareResult.notEqual))
                compare.int64(2, Int64(CompareTarget.value))
                compare.data(3, key)
                compare.data(7, [0])
            }
        }
        writer.nested(2) { operation in
            operation.nested(2) { put in
                put.data(1, key)
                put.data(2, value)
            }
        }
        writer.nested(3) { operation in
            operation.nested(1) { $0.data(1, key) }
        }
        return writer.bytes
    }
}

/// The operation's number at the end of an entry.
enum OperationMark {
    /// Tag of field 1000, wire type 1.
    private static let tag: [UInt8] = [0xC1, 0x3E]

    static func append(_ number: UInt64, to entry: [UInt8]) -> [UInt8] {
        entry + tag + (0..<8).map { UInt8(truncatingIfNeeded: number >> (8 * $0)) }
    }

    static func number(of entry: [UInt8]) -> UInt64? {
        let entry = entry.dropLast(Command.time(of: entry) == nil ? 0 : Command.timeSize)
        guard entry.count >= Command.headerSize + 10, entry[entry.count - 10] == tag[0],
            entry[entry.count - 9] == tag[1]
        else { return nil }
        return entry.suffix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
}
