import MoonraftKVCodec

/// The keys of a lease at one revision.
package struct LeaseKeys: Equatable, Sendable {
    /// How much a query needs to know. The first two take the same time for a lease of any size.
    package enum Detail: Equatable, Sendable {
        case count
        /// In place of more than two keys, the first and the last key of a few ranges that cover them. These keys may have left
        /// the lease.
        case bounds
        /// In place of more keys than this, the first and the last one.
        case keys(atMost: Int)
    }

    package struct List: Equatable, Sendable {
        package var count: Int
        /// Ascending. What the query's ``Detail`` asks for.
        package var keys: [[UInt8]]
        /// Whether each two of `keys` are the bounds of a range.
        package private(set) var areRanges = false

        package init(count: Int = 0, keys: [[UInt8]] = []) {
            self.count = count
            self.keys = keys
        }

        /// - Parameter bounds: those of `all`. For a query of keys, they must be exact.
        fileprivate init(_ all: Set<HashedKey>, _ detail: Detail, bounds: () -> KeyBounds) {
            count = all.count
            switch detail {
            case .count: keys = []
            case .bounds: keys = count <= 2 ? Lease.sorted(all) : bounds().keys
            case .keys(let limit) where count <= limit: keys = Lease.sorted(all)
            case .keys:
                let exact = bounds().keys
                keys = [exact[0], exact[exact.count - 1]]
            }
            areRanges = detail == .bounds && count > 2
        }

        package var isComplete: Bool { keys.count == count && !areRanges }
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

extension LeaseKeys {
    fileprivate init(of lease: Lease, for user: String, _ detail: Detail, at revision: Int64) {
        // Such a query also follows when a hook has found the ranges too wide, so the next ones are narrower.
        if case .keys = detail, lease.bounds?.areExact == false { lease.bounds = nil }
        let attached = List(lease.keys, detail, bounds: lease.findBounds)
        var guarded = attached
        if lease.isShared || detail == .count {
            // Nobody can extend or end a shared lease, so its keys need no protection.
            guarded = List()
        } else if !lease.scriptKeys.groups.isEmpty {
            let keys = lease.guardedKeys(for: AuthName(user))
            guarded = List(keys, detail) { KeyBounds(keys) }
        }
        self.init(attached: attached, guarded: guarded, revision: revision, owner: lease.owner.text)
    }
}

extension StateMachine {
    /// The keys of a lease as of the last applied entry; nil when the lease does not exist.
    package func leaseKeys(_ id: Int64, for user: String = "", _ detail: LeaseKeys.Detail) -> LeaseKeys? {
        lessor.lease(id).map { LeaseKeys(of: $0, for: user, detail, at: store.currentRevision) }
    }
}

/// A few ranges that cover a set of keys, as it changes.
///
/// Permissions follow prefixes, so each range stays below one. A lease with keys below `/locks/` and `/services/` gets a range in
/// each, and a user who may write both needs no permission for the keys between them.
struct KeyBounds {
    private struct Group {
        let prefix: [UInt8]
        var first: [UInt8]
        var last: [UInt8]
    }

    private static let maxGroups = 8

    /// Ascending. No prefix begins with another one.
    private var groups: [Group] = []
    /// False once the first or the last key of a range has left the set. The other keys still lie in the ranges.
    private(set) var areExact = true

    init(_ keys: Set<HashedKey>) { for key in keys { add(key.bytes) } }

    /// The first and the last key of each range.
    var keys: [[UInt8]] { groups.flatMap { [$0.first, $0.last] } }

    mutating func add(_ key: [UInt8]) {
        if let place = groups.firstIndex(where: { key.starts(with: $0.prefix) }) {
            if key.precedes(groups[place].first) { groups[place].first = key }
            if groups[place].last.precedes(key) { groups[place].last = key }
            return
        }
        groups.insert(Group(prefix: key, first: key, last: key), at: groups.partitionPoint { $0.prefix.precedes(key) })
        join(below: key)
        if groups.count > Self.maxGroups { join(below: widestBranching) }
    }

    mutating func remove(_ key: [UInt8]) {
        if groups.contains(where: { $0.first == key || $0.last == key }) { areExact = false }
    }

    /// One of the innermost prefixes after which groups part. The best one joins keys of one directory, and many groups.
    private var widestBranching: [UInt8] {
        let common = zip(groups, groups.dropFirst()).map { zip($0.prefix, $1.prefix).prefix { $0 == $1 }.map(\.0) }
        let innermost = common.filter { outer in !common.contains { $0.count > outer.count && $0.starts(with: outer) } }
        func rank(_ prefix: [UInt8]) -> (Int, Int, Int) {
            let rests = groups.filter { $0.prefix.starts(with: prefix) }.map { $0.prefix.dropFirst(prefix.count) }
            let isOneDirectory = !rests.contains { $0.contains(UInt8(ascii: "/")) }
            return (isOneDirectory ? 1 : 0, rests.count, prefix.count)
        }
        return innermost.max { rank($0) < rank($1) } ?? []
    }

    private mutating func join(below prefix: [UInt8]) {
        guard let low = groups.firstIndex(where: { $0.prefix.starts(with: prefix) }),
            let high = groups.lastIndex(where: { $0.prefix.starts(with: prefix) })
        else { preconditionFailure("no group is below the prefix") }
        let joined = Group(prefix: prefix, first: groups[low].first, last: groups[high].last)
        groups.replaceSubrange(low...high, with: CollectionOfOne(joined))
    }
}
