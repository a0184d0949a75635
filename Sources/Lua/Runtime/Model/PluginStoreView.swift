import MoonraftKVCodec
import MoonraftMVCC
import MoonraftStateMachine

/// A key with its value, as returned by `kv.get` and `kv.range`.
package struct PluginKeyValue: Sendable, Equatable {
    package var key: [UInt8]
    package var value: [UInt8]
    package var createRevision: Int64
    package var modRevision: Int64
    package var version: Int64
    package var lease: Int64
    /// Whether it comes from another request's write that is not applied yet. Only key and value are then known.
    var isPending = false

    package init(
        key: [UInt8], value: [UInt8], createRevision: Int64, modRevision: Int64, version: Int64, lease: Int64 = 0
    ) {
        self.key = key
        self.value = value
        self.createRevision = createRevision
        self.modRevision = modRevision
        self.version = version
        self.lease = lease
    }
}

/// The local store as plugins read it. API implements it over the MVCC store. Each call reads at the newest applied
/// revision. Ends of ranges are like etcd's: empty for one key, a zero byte for all keys from `key` on.
package protocol PluginStoreView: AnyObject {
    var revision: Int64 { get }
    /// If not 0, `get`, `range`, `count` and `first` read at this revision instead.
    var pinnedRevision: Int64 { get set }
    /// Reads below this revision find nothing.
    var compactRevision: Int64 { get }
    func get(_ key: [UInt8]) -> PluginKeyValue?
    /// At most `limit` keys in order, with at most `maxBytes` of keys and values unless it is a single pair. `more`
    /// is true if there are more.
    func range(
        _ key: [UInt8], _ rangeEnd: [UInt8], limit: Int, maxBytes: Int, keysOnly: Bool
    ) -> (keys: [PluginKeyValue], more: Bool)
    /// The number of keys, counted up to `limit`.
    func count(_ key: [UInt8], _ rangeEnd: [UInt8], limit: Int) -> Int
    /// The number of keys, and the bytes of keys and values. It takes the same time for every range.
    func total(_ key: [UInt8], _ rangeEnd: [UInt8]) -> LiveTotal
    /// The pair that comes first in this order, or last, without its value. Nil if there is none.
    func first(_ key: [UInt8], _ rangeEnd: [UInt8], by order: PluginOrder, descending: Bool) -> PluginKeyValue?
    /// When a revision was written, in seconds since 1970: after the first time, which may be unknown, and not after the
    /// second one.
    func written(_ revision: Int64) -> (after: Double?, before: Double)
    /// A lease, if it is known without asking the leader.
    func lease(_ id: Int64) -> PluginLease.Lookup
    /// The state of a prefix that the binding with this id derives.
    func state(of derived: DerivedPrefix, plugin: String) -> DerivedState
    /// The prefixes below which a plugin must not write yet, because their job has not claimed them.
    func unclaimedPrefixes(of derivation: Derivation) -> [[UInt8]]
    /// Whether a read since the last call has needed a damaged record. Its result is then incomplete.
    func takeDamage() -> Bool
}

extension PluginStoreView {
    package func takeDamage() -> Bool { false }
    package func state(of derived: DerivedPrefix, plugin: String) -> DerivedState { .stale }
    package func unclaimedPrefixes(of derivation: Derivation) -> [[UInt8]] { [] }

    func hasKeys(below prefix: [UInt8]) -> Bool { total(prefix, KeyInterval(prefix: prefix).rangeEnd).keys > 0 }
}

/// Orders of pairs other than by key.
package enum PluginOrder: String, CaseIterable, Sendable {
    case createRevision = "create_revision"
    case modRevision = "mod_revision"
    case version
}

/// A lease as `lease.get` shows it.
package struct PluginLease: Sendable, Equatable {
    /// Granted and remaining seconds.
    package var ttl: Int64
    package var remaining: Int64
    package var keyCount: Int
    /// Nil if there are more than ``PluginRequest/maxLeaseKeys``.
    package var keys: [[UInt8]]?
    /// The user of the cluster who has granted it, or empty.
    package var owner: String

    package init(ttl: Int64, remaining: Int64, keyCount: Int, keys: [[UInt8]]?, owner: String = "") {
        self.owner = owner
        self.ttl = ttl
        self.remaining = remaining
        self.keyCount = keyCount
        self.keys = keys
    }

    package enum Lookup: Sendable, Equatable {
        case found(PluginLease)
        case absent
        /// The hook must wait.
        case unknown
    }
}

/// Keys that one binding computes from other keys, such as an index or a total.
package struct DerivedPrefix: Sendable, Equatable {
    /// The longest prefix or source, in bytes.
    static let maxBytes = 256

    package let prefix: [UInt8]
    package let sources: [[UInt8]]
    /// The name of the job that rebuilds it.
    package let job: String
    /// Changes with the code and the configuration of the binding, and so with what it computes.
    package let fingerprint: String
}

/// Whether a derived prefix agrees with its sources.
package enum DerivedState: String, Sendable {
    /// Its job is running.
    case building
    case ready
    /// It may be wrong, and its job has not begun yet.
    case stale
}
