// What plugins add to a command: writes, and the reads on which their decision rests. All of it is literal data. Each
// member checks the reads when it applies the command, and then runs the writes in the command's revision.
//
// An entry has its write set between the preconditions and the body (Command.swift), as the message
// `Additions` of proto/formats/state.proto. The types here build it, and apply reads it in place (WriteSetView.swift).

import MoonraftKVCodec

/// The write set of one command.
package struct PluginWriteSet: Equatable, Sendable {
    /// The maximum number of added writes, and of tracked reads, of one command.
    package static let maxWrites = 1_000
    package static let maxReads = 2_000
    /// What each key of a lease adds to both limits when the lease ends. Only the size of an entry bounds these.
    package static let maxMoreForEachLeaseKey = 4

    /// The event loop that evaluated the request; never 0. It only matters for ``Contention``.
    package var proposer: UInt64 = 1
    /// If one of them no longer holds, the command changes nothing and fails with `conflict`.
    package var reads: [TrackedRead] = []
    /// They run after the operations of the command, in this order.
    package var writes: [AddedWrite] = []
    package var leases: [SharedLease] = []
    package var timer: TimerStep?
    /// How long other proposers should leave the keys of `reads` alone after a conflict.
    package var reservationMilliseconds: UInt64 = 0
    /// Whether an earlier entry of the same request has had a conflict.
    package var isRetry = false
    /// The plugins that should have seen the keys that the command ends, and have not.
    package var missedBy: [String] = []
    /// The derivations whose hooks have seen all that the command does to their sources.
    package var seenBy: [Derivation.Fingerprint] = []

    package init() {}

    package var encoded: [UInt8] {
        ByteWriter.encode { writer in
            writer.bytes.reserveCapacity(64 * (1 + reads.count + writes.count))
            writer.uint64(1, proposer)
            for read in reads { writer.nested(2, read.encode) }
            for write in writes { writer.nested(3, write.encode) }
            for lease in leases {
                writer.nested(4) {
                    $0.int64(1, lease.id)
                    $0.int64(2, lease.ttlSeconds)
                    $0.int64(3, lease.lifetimeSeconds)
                }
            }
            if let timer { writer.message(5, timer.encoded) }
            writer.uint64(6, reservationMilliseconds)
            writer.bool(7, isRetry)
            for plugin in missedBy { writer.message(8, Array(plugin.utf8)) }
            for fingerprint in seenBy { writer.message(9, fingerprint) }
        }
    }
}

/// A put or a delete that a plugin adds to a command.
package struct AddedWrite: Equatable, Sendable {
    /// The id of the plugin's binding.
    package var author: String
    /// The write runs only if the operation with this path runs (`success.0.failure.1`). Empty: always.
    package var path: String
    package var key: [UInt8]
    /// Only for a delete.
    package var rangeEnd: [UInt8]
    /// Nil for a delete.
    package var value: [UInt8]?
    package var lease: Int64
    /// Of a put with a lease; nil if no client has asked for the write.
    package var cause: AttachmentCause?

    package init(
        author: String, path: String = "", key: [UInt8], rangeEnd: [UInt8] = [], value: [UInt8]?, lease: Int64 = 0
    ) {
        self.author = author
        self.path = path
        self.key = key
        self.rangeEnd = rangeEnd
        self.value = value
        self.lease = lease
    }

    fileprivate func encode(into writer: inout ByteWriter) {
        writer.string(1, author)
        writer.string(2, path)
        writer.nested(value == nil ? 4 : 3) {
            $0.data(1, key)
            $0.data(2, value ?? rangeEnd)
            $0.int64(3, lease)
        }
        if let cause { writer.message(5, cause.encoded) }
    }

    /// What it counts towards the quota, in bytes.
    var cost: Int64 { value.map { QuotaCost.keyOverhead &+ Int64(key.count &+ $0.count) } ?? 0 }
}

/// A lease for keys that a plugin gives about the same end of life. The first put that uses it grants it. Clients can
/// neither renew nor revoke it.
package struct SharedLease: Equatable, Sendable {
    package var id: Int64
    /// The TTL of the lease if this command grants it.
    package var ttlSeconds: Int64
    /// The lifetime that the plugin has asked for. It is a little shorter.
    package var lifetimeSeconds: Int64

    package init(id: Int64, ttlSeconds: Int64, lifetimeSeconds: Int64) {
        self.id = id
        self.ttlSeconds = ttlSeconds
        self.lifetimeSeconds = lifetimeSeconds
    }
}

/// What a script has read from a key or a range. It must still be true when the script's command is applied.
package struct TrackedRead: Hashable, Sendable {
    package enum Expectation: Hashable, Sendable {
        /// The range has this many keys, and none was written after the revision. So it is what it was then.
        case unchanged(keys: Int, since: Int64)
        case keys(Int)
        case keysAtLeast(Int)
        /// The range has this many keys, and this many bytes of keys and values.
        case size(keys: Int, bytes: Int)
        /// The key has this value. The script has read it from a write that was not applied yet.
        case value([UInt8])
        /// The lease has this many keys in the range, and none of them was written after the revision.
        case leased(Int64, keys: Int, since: Int64)
    }

    package var key: [UInt8]
    /// As in requests (`KeyRange`).
    package var rangeEnd: [UInt8]
    package var expectation: Expectation

    package init(_ key: [UInt8], _ rangeEnd: [UInt8] = [], _ expectation: Expectation) {
        self.key = key
        self.rangeEnd = rangeEnd
        self.expectation = expectation
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(HashedKey(bytes: key))
        // A single key has few different reads.
        if rangeEnd.isEmpty { return }
        hasher.combine(HashedKey(bytes: rangeEnd))
        hasher.combine(expectation)
    }

    /// The writes that can cause a conflict, for reservations.
    package var interval: KeyInterval {
        if case .leased(let lease, _, _) = expectation { KeyInterval(lease: lease) } else { KeyInterval(key, rangeEnd) }
    }

    func encode(into writer: inout ByteWriter) {
        let (kind, keys, number): (Int64, Int, Int64) =
            switch expectation {
            case .unchanged(let keys, let revision): (1, keys, revision)
            case .keys(let keys): (2, keys, 0)
            case .keysAtLeast(let keys): (3, keys, 0)
            case .size(let keys, let bytes): (4, keys, Int64(bytes))
            case .value: (5, 0, 0)
            case .leased(_, let keys, let revision): (6, keys, revision)
            }
        writer.int64(1, kind)
        writer.data(2, key)
        writer.data(3, rangeEnd)
        writer.int64(4, Int64(keys))
        writer.int64(5, number)
        if case .value(let value) = expectation { writer.data(6, value) }
        if case .leased(let lease, _, _) = expectation { writer.int64(7, lease) }
    }
}
