// A lease. Its id, TTL, last checkpoint and keys are replicated. Only the leader uses the rest: when the lease
// expires, and what was proposed about it.

import MoonraftFormats
import MoonraftKVCodec
import MoonraftWire

final class Lease {
    let id: Int64
    /// The granted TTL in seconds, raised to the minimum.
    let ttlSeconds: Int64
    /// The user to whom it was granted; empty if it was granted while authentication was off.
    private(set) var owner: AuthName
    /// Whether plugins have made it for keys with a lifetime (``SharedLease``).
    let isShared: Bool
    /// Ascends with every lease that this member adds. Leases with the same expiry are listed in this order.
    let serial: UInt64
    /// The remaining time at the last checkpoint, in seconds. 0 means that there is no checkpoint: the lease may
    /// have been renewed at any time, and a new leader gives it the full TTL.
    var remainingSeconds: Int64
    /// The value of `Lessor.clock` at that checkpoint.
    var checkpointedAt: Int64
    /// Keys whose newest record refers to this lease.
    var keys: Set<HashedKey> = []
    /// What queries have found out about `keys`: the first and the last one, and where they lie. Empty until one asks.
    var ends: [[UInt8]] = []
    var censuses: [KeyCensus] = []
    /// The memory that each member needs to delete these keys, which happens in one step.
    var deleteBytes = 0
    /// Where the keys are that scripts have attached.
    var scriptKeys = ScriptKeys()

    /// When the lease expires; `never` unless this member is the leader.
    var expiry = LeaseTime.never
    /// The lease's position in the expiry queue. A renewal only changes `expiry`, so it costs no queue operation.
    /// The lease is queued again when its old position comes up.
    var queuedAt: LeaseTime?
    /// How much a proposed revocation counts towards the limit of revocations in progress; 0 when none is proposed.
    var revocationWeight = 0
    /// Whether the lease has been renewed, or may have been renewed under an earlier leader.
    var isRenewed = false
    /// The lease's position in the checkpoint queue; works like `queuedAt`.
    var checkpointQueuedAt: LeaseTime?
    /// Whether a checkpoint is in the log but not applied yet.
    var isCheckpointPending = false

    init(
        id: Int64, ttlSeconds: Int64, owner: AuthName, isShared: Bool = false, serial: UInt64,
        remainingSeconds: Int64 = 0, checkpointedAt: Int64 = 0
    ) {
        self.isShared = isShared
        self.id = id
        self.ttlSeconds = ttlSeconds
        self.owner = owner
        self.serial = serial
        self.remainingSeconds = remainingSeconds
        self.checkpointedAt = checkpointedAt
    }

    /// Called when the owner is deleted, or loses its permission for a key.
    func disown() { owner = "" }

    /// The keys that a user must be allowed to write in order to use the lease.
    func guardedKeys(for user: AuthName) -> Set<HashedKey> { scriptKeys.guarded(keys, for: user.text) }

    /// The keys in ascending order.
    ///
    /// - Parameter noteProgress: called for each small step of the sort.
    func sortedKeys(noting noteProgress: () -> Void = {}) -> [[UInt8]] { Self.sorted(keys, noting: noteProgress) }

    static func sorted(_ unordered: some Collection<HashedKey>, noting noteProgress: () -> Void = {}) -> [[UInt8]] {
        let keys = unordered.map(\.bytes)
        guard keys.count > 1 else { return keys }
        // Comparing arrays is slow. The eight bytes after the common prefix decide most comparisons.
        var shared = keys[0].count
        for key in keys { shared = (0..<shared).first { $0 == key.count || key[$0] != keys[0][$0] } ?? shared }
        let heads = keys.enumerated().map { position, key in
            let head = (shared..<shared + 8).reduce(UInt64(0)) { $0 << 8 | UInt64($1 < key.count ? key[$1] : 0) }
            return (head: head, position: position)
        }
        let sorted = heads.sorted { left, right in
            noteProgress()
            return left.head != right.head
                ? left.head < right.head : keys[left.position].precedes(keys[right.position])
        }
        return sorted.map { keys[$0.position] }
    }

    /// The keys for a client. Short lists are sorted for people. etcd promises no order, and sorting a long list would
    /// hold up the replica.
    var listedKeys: [[UInt8]] { keys.count <= Self.maxSortedForClients ? sortedKeys() : keys.map(\.bytes) }
    private static let maxSortedForClients = 1_000

    /// The value in bucket `lease`: the message `Lease` of proto/formats/state.proto. A checkpoint always has field 4, also
    /// when it is 0. etcd's checkpoints lack it.
    var record: [UInt8] {
        var writer = ByteWriter(capacity: 32)
        writer.int64(1, id)
        writer.int64(2, ttlSeconds)
        writer.int64(3, remainingSeconds)
        if remainingSeconds > 0 {
            writer.tag(4, 0)
            writer.varint(UInt64(bitPattern: checkpointedAt))
        }
        writer.string(5, owner.text)
        writer.bool(6, isShared)
        for group in scriptKeys.groups { writer.message(7, group.encoded) }
        return writer.bytes
    }
}

/// A lease as the backend holds it.
struct LeaseRecord {
    var id: Int64 = 0
    var ttlSeconds: Int64 = 0
    var remainingSeconds: Int64 = 0
    /// Nil when the field is absent.
    var checkpointedAt: Int64?
    var owner: AuthName = ""
    var isShared = false
    var scriptKeys = ScriptKeys()

    /// - Throws: `malformed` also for id 0.
    init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            switch tag.field {
            case 1: id = try reader.int64(tag)
            case 2: ttlSeconds = try reader.int64(tag)
            case 3: remainingSeconds = try reader.int64(tag)
            case 4: checkpointedAt = try reader.int64(tag)
            case 5: owner = AuthName(try reader.text(tag))
            case 6: isShared = try reader.bool(tag)
            case 7:
                guard let group = try? Format_Lease.ScriptKeys(decoding: try reader.slice(tag)) else {
                    throw .truncated
                }
                scriptKeys.groups.append(ScriptKeys.Group(proto: group))
            default: try reader.skip(tag)
            }
        }
        if id == 0 { throw .malformed }
    }
}

/// A lease as an operator sees it. Another thread can read it at leisure.
package struct LeaseSummary: Sendable {
    /// A summary shares the set of keys with its lease, which must copy the set if it changes meanwhile.
    package static let maxKeys = 10_000

    package let id: Int64
    /// Empty if the lease has none.
    package let owner: String
    package let grantedTTLSeconds: Int64
    /// Nil unless this member is the leader.
    package let remainingSeconds: Int64?
    /// Whether plugins have made it for keys with a lifetime.
    package let isShared: Bool
    package let keyCount: Int
    private let keySet: Set<HashedKey>

    init(_ lease: Lease, remainingSeconds: Int64?) {
        id = lease.id
        owner = lease.owner.text
        grantedTTLSeconds = lease.ttlSeconds
        self.remainingSeconds = remainingSeconds
        isShared = lease.isShared
        keyCount = lease.keys.count
        keySet = keyCount <= Self.maxKeys ? lease.keys : []
    }

    /// In no order. Empty if there are more than ``maxKeys``.
    package var keys: [[UInt8]] { keySet.map(\.bytes) }
}

/// The leases that existed at one revision, in no order.
package struct GrantedLeases: Sendable {
    package let revision: Int64
    package let leases: [(id: Int64, ttlSeconds: Int64)]
}
