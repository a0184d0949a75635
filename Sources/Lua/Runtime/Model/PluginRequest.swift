// Requests as plugins see them: a flat list of operations with literal bytes. The caller flattens transactions, and
// puts changed operations back into them.

import MoonraftKVCodec
import MoonraftStateMachine

/// One operation of a request. docs/plugins/hooks.md#operations lists the fields of each kind.
package struct PluginOp: Sendable, Equatable {
    package enum Kind: UInt8, CaseIterable, Sendable {
        case put, range, deleteRange, compare, watch
        /// A key on a lease that the request uses. Only `authz` sees it.
        case leaseKey

        /// The name in scripts and audit records.
        package var name: StaticString {
            switch self {
            case .put: "put"
            case .range: "range"
            case .deleteRange: "delete_range"
            case .compare: "compare"
            case .watch: "watch"
            case .leaseKey: "lease_key"
            }
        }

        /// The call that has such an operation outside a transaction. A compare reads its keys.
        var call: RPCSet {
            switch self {
            case .put, .leaseKey: RPCSet(.put)
            case .range, .compare: RPCSet(.range)
            case .deleteRange: RPCSet(.deleteRange)
            case .watch: []
            }
        }

        package func hasValue(_ target: Target) -> Bool { self == .put || (self == .compare && target == .value) }
    }
    package enum Target: UInt8, CaseIterable, Sendable {
        case version, create, mod, value, lease

        /// The name in scripts and audit records.
        package var name: StaticString {
            switch self {
            case .version: "version"
            case .create: "create"
            case .mod: "mod"
            case .value: "value"
            case .lease: "lease"
            }
        }
    }
    /// The order is that of etcd's CompareResult.
    package enum Result: UInt8, CaseIterable, Sendable {
        case equal, greater, less, notEqual

        package var name: StaticString {
            switch self {
            case .equal: "="
            case .greater: ">"
            case .less: "<"
            case .notEqual: "!="
            }
        }
    }

    package var kind: Kind
    /// The operation's path in a transaction (`success.0`). Empty outside a transaction.
    package var path = ""
    package var key: [UInt8]
    /// Empty for a single key; one zero byte for every key from `key` on.
    package var rangeEnd: [UInt8] = []
    /// Put: the value. Compare of a value: the value to compare with.
    package var value: [UInt8] = []
    package var lease: Int64 = 0
    package var limit: Int64 = 0
    package var revision: Int64 = 0
    package var previousKV = false
    package var ignoreValue = false
    package var ignoreLease = false
    package var keysOnly = false
    package var countOnly = false
    package var serializable = false
    package var target = Target.version
    package var result = Result.equal
    /// Compare: the number to compare with.
    package var number: Int64 = 0
    /// In the record of a completed transaction: it is in a branch that was not taken. All operations of a dry run are
    /// skipped.
    package var isSkipped = false
    /// In the record of a completed transaction: how many keys this delete removed.
    package var deleted: Int64?
    /// Put: the lifetime in seconds that a plugin has set, or 0. After the last hook, the member chooses its lease.
    package var ttl: Int64 = 0
    /// The plugin that has added this operation; nil for those of the client. Added operations come last. Their `path`
    /// is that of the operation with which they run, or empty.
    package var author: PluginAuthor?
    /// Whether the value may be derived from a secret one, although the key is not below a secret prefix.
    package var isSecret = false

    package init(kind: Kind, key: [UInt8], rangeEnd: [UInt8] = [], value: [UInt8] = []) {
        self.kind = kind
        self.key = key
        self.rangeEnd = rangeEnd
        self.value = value
    }

    package var isWrite: Bool { kind == .put || kind == .deleteRange || kind == .leaseKey }
    var changesKeys: Bool { kind == .put || kind == .deleteRange }
    /// No other part of a path has an f.
    var isInFailureBranch: Bool { path.utf8.contains(UInt8(ascii: "f")) }
    var bytes: Int { key.count + rangeEnd.count + value.count }
    package var hasValue: Bool { kind.hasValue(target) }

    package var interval: KeyInterval { KeyInterval(key, rangeEnd) }

    /// Whether it has a key in the interval. For a single key, this allocates nothing.
    func touches(_ other: KeyInterval) -> Bool { rangeEnd.isEmpty ? other.contains(key) : other.overlaps(interval) }
}

/// A plugin that adds operations to requests.
package final class PluginAuthor: Sendable, Equatable {
    /// The id of its binding.
    package let id: String
    /// The prefixes that it may write.
    let prefixes: [[UInt8]]

    package init(id: String, prefixes: [[UInt8]] = []) {
        self.id = id
        self.prefixes = prefixes
    }

    func mayWrite(_ key: [UInt8], _ rangeEnd: [UInt8]) -> Bool {
        prefixes.contains { KeyMatch.within(key, rangeEnd, $0) }
    }

    package static func == (left: PluginAuthor, right: PluginAuthor) -> Bool { left.id == right.id }
}

/// A request as hooks see it.
package struct PluginRequest: Sendable, Equatable {
    package var rpc: RPCKind
    package var ops: [PluginOp]
    /// lease_grant: seconds.
    package var ttl: Int64 = 0
    /// Lease calls: the lease.
    package var lease: Int64 = 0
    /// How many keys are on the leases that the request uses. Nil if it uses none, or one that does not exist.
    package var leaseKeys: Int?
    /// dry_run: the ``kinds`` of the write that it tries.
    private(set) var triedKinds: RPCSet = []
    /// More keys are shown as one range.
    package static let maxLeaseKeys = 1_000
    /// The same for a lease that ends. No script can add writes for such a range.
    package static let maxEndingKeys = 100_000
    static let tooManyEndingKeys = "the lease has more than \(maxEndingKeys) keys; delete some of them first"
    /// Whether the member deletes keys by itself: a lease has expired, or a lock call has given up. No plugin can forbid that.
    package var isForced = false
    /// Compact: the revision.
    package var revision: Int64 = 0
    /// authenticate: the user; member_add, member_update: the peer URLs; member_remove, member_promote, move_leader:
    /// the member's id in hexadecimal; user and role calls: the user or role, and what it is granted or loses; call,
    /// timer, job: `BINDING/NAME`.
    package var name = ""

    package init(rpc: RPCKind, ops: [PluginOp] = []) {
        self.rpc = rpc
        self.ops = ops
    }

    /// Whether it uses leases. Their keys then matter for the decision.
    package var usesLeases: Bool {
        switch rpc {
        case .put, .txn: ops.contains { $0.kind == .put && $0.lease != 0 }
        case .leaseRevoke, .leaseExpire, .leaseKeepAlive, .leaseTimeToLive: true
        default: false
        }
    }

    package var endsLease: Bool { rpc == .leaseRevoke || rpc == .leaseExpire }

    /// How many keys of its leases are shown one by one.
    package var maxShownLeaseKeys: Int { endsLease ? Self.maxEndingKeys : Self.maxLeaseKeys }

    /// Whether it shows a range in place of the keys that it deletes.
    var hidesEndingKeys: Bool { endsLease && leaseKeys ?? 0 > Self.maxEndingKeys }

    /// The expiry of a lease, before its keys are attached.
    package static func expiry(of lease: Int64) -> PluginRequest {
        var request = PluginRequest(rpc: .leaseExpire)
        request.lease = lease
        request.isForced = true
        return request
    }

    /// Adds the keys on the leases that the request uses: as deletes if it ends the lease, otherwise as lease keys.
    ///
    /// More than ``maxShownLeaseKeys`` keys are added as the range from the first to the last. The range is below a
    /// prefix exactly when all keys are.
    ///
    /// - Parameters:
    ///   - keys: must include the first and the last key.
    ///   - count: the number of keys, if `keys` does not have all of them.
    package mutating func attach(leaseKeys keys: [[UInt8]], count: Int? = nil) {
        let kind = endsLease ? PluginOp.Kind.deleteRange : .leaseKey
        leaseKeys = count ?? keys.count
        if keys.count == leaseKeys && keys.count <= maxShownLeaseKeys {
            ops += keys.map { PluginOp(kind: kind, key: $0) }
        } else if let first = keys.min(by: { $0.lexicographicallyPrecedes($1) }),
            let last = keys.max(by: { $0.lexicographicallyPrecedes($1) })
        {
            ops.append(PluginOp(kind: kind, key: first, rangeEnd: last + [0]))
        }
    }

    /// The same for leases that do not end, with ranges that hold their keys (`hook.lease_prefixes`).
    package mutating func attach(leaseRanges ranges: [KeyInterval], count: Int) {
        leaseKeys = count
        ops += ranges.map { PluginOp(kind: .leaseKey, key: $0.from, rangeEnd: $0.rangeEnd) }
    }

    /// Whether it deletes unknown keys: a revocation of a lease whose keys were not found.
    package var touchesUnknownKeys: Bool { endsLease && leaseKeys == nil }

    /// Removes the lease keys, but not the deletes of a revocation.
    package mutating func dropLeaseKeys() {
        while ops.last?.kind == .leaseKey { ops.removeLast() }
    }

    /// Removes everything that ``attach(leaseKeys:count:)`` added.
    package mutating func detachLeaseKeys() {
        guard leaseKeys != nil else { return }
        leaseKeys = nil
        if endsLease { ops.removeAll { $0.author == nil } } else { dropLeaseKeys() }
    }

    /// Makes the keys of a revoked lease the client's operations, for an audit record. A record has no room for more than
    /// ``maxLeaseKeys``, so more become the range from the first to the last.
    /// The parameters are those of ``attach(leaseKeys:count:)``.
    package mutating func showRevokedKeys(_ keys: [[UInt8]], count: Int) {
        let byPlugins = added
        let precedes = { (one: [UInt8], other: [UInt8]) in one.lexicographicallyPrecedes(other) }
        let ends = [keys.min(by: precedes), keys.max(by: precedes)].compactMap { $0 }
        ops = []
        attach(leaseKeys: count > Self.maxLeaseKeys ? ends : keys, count: count)
        ops += byPlugins
    }

    package var isWrite: Bool { rpc.changesState || (rpc == .txn && ops.contains { $0.isWrite }) }

    /// The request for the audit record of its dry run, in which no operation runs.
    package var asDryRun: PluginRequest {
        var request = self
        request.rpc = .dryRun
        request.triedKinds = kinds
        for i in ops.indices { request.ops[i].isSkipped = true }
        return request
    }

    /// Whether its command writes keys, so plugins can add writes to it and have their reads checked.
    var writesKeys: Bool {
        switch rpc {
        case .put, .deleteRange, .leaseRevoke, .leaseExpire, .call, .timer, .job: true
        default: rpc == .txn && isWrite
        }
    }

    /// The operations that plugins have added.
    package var added: ArraySlice<PluginOp> { ops[((ops.lastIndex { $0.author == nil } ?? -1) + 1)...] }

    /// The calls whose bindings apply. Added operations count as a transaction, and as calls of their own kind, so no
    /// policy misses them.
    var kinds: RPCSet {
        guard ops.last?.author != nil, rpc != .dryRun else { return RPCSet(rpc) }
        return added.reduce(RPCSet([rpc, .txn])) { $0.union(RPCSet($1.kind == .put ? .put : .deleteRange)) }
    }
}
