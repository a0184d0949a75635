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
