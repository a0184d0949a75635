import MoonraftKVCodec

/// The keys of a lease at one revision.
package struct LeaseKeys: Equatable, Sendable {
    /// How much a query needs to know. The first two take the same time for a lease of any size.
    package enum Detail: Equatable, Sendable {
        case count
        /// In place of more than two keys, two bounds between which they lie. The bounds may have left the lease.
        case bounds
        /// In place of more keys than this, the first and the last one.
        case keys(atMost: Int)
    }

    package struct List: Equatable, Sendable {
        package var count: Int
        /// Ascending. What the query's ``Detail`` asks for.
        package var keys: [[UInt8]]

        package init(count: Int = 0, keys: [[UInt8]] = []) {
            self.count = count
            self.keys = keys
        }

        /// - Parameter bounds: those of `all`, and whether they must be keys of it.
        fileprivate init(_ all: Set<HashedKey>, _ detail: Detail, bounds: (_ areExact: Bool) -> KeyBounds?) {
            count = all.count
            keys =
                switch detail {
                case .count: []
                case .bounds: count <= 2 ? Lease.sorted(all) : bounds(false)?.keys ?? []
                case .keys(let limit): count <= limit ? Lease.sorted(all) : bounds(true)?.keys ?? []
                }
        }

        package var isComplete: Bool { keys.count == count }
    }

    /// The keys that end with the lease.
    package var attached: List
    /// The keys that the user of the query must be allowed to write in order to use the lease. None for a
    /// query of the count.
    package var guarded: List
    package var revision: Int64
    /// Empty if the lease has none.
    package var owner: String

    package init(attached: List, guarded: List, revision: Int64, owner: String = "") {
        self.owner = owner
        self.attached = attached
        self.guarded = guarded
        self.revision = revision
    }
}

extension StateMachine {
    /// The keys of a lease as of the last applied entry; nil when the lease does not exist.
    package func leaseKeys(_ id: Int64, for user: String = "", _ detail: LeaseKeys.Detail) -> LeaseKeys? {
        guard let lease = lessor.lease(id) else { return nil }
        let attached = LeaseKeys.List(lease.keys, detail, bounds: lease.findBounds)
        var guarded = attached
        if lease.isShared || detail == .count {
            // Nobody can extend or end a shared lease, so its keys need no protection.
            guarded = LeaseKeys.List()
        } else if !lease.scriptKeys.groups.isEmpty {
            let keys = lease.guardedKeys(for: AuthName(user))
            guarded = LeaseKeys.List(keys, detail) { _ in KeyBounds(keys) }
        }
        return LeaseKeys(attached: attached, guarded: guarded, revision: store.currentRevision, owner: lease.owner.text)
    }
}

/// The first and the last key of a set, as it changes.
struct KeyBounds {
    private var first: [UInt8]
    private var last: [UInt8]
    /// False once one of the two has left the set. The other keys still lie between them.
    private(set) var areExact = true

    /// Nil for an empty set.
    init?(_ keys: Set<HashedKey>) {
        guard let some = keys.first?.bytes else { return nil }
        first = some
        last = some
        for key in keys { add(key.bytes) }
    }

    var keys: [[UInt8]] { [first, last] }

    mutating func add(_ key: [UInt8]) {
        if key.precedes(first) { first = key }
        if last.precedes(key) { last = key }
    }

    mutating func remove(_ key: [UInt8]) { if key == first || key == last { areExact = false } }
}
