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

extension LeaseKeys {
    fileprivate init(of lease: Lease, for user: String, _ detail: Detail, at revision: Int64) {
        let attached = List(lease.keys, detail, bounds: lease.findBounds)
        var guarded = attached
        if lease.isShared || detail == .count {
            // Nobody can extend or end a shared lease, so its keys need no protection.
            guarded = List()
        } else if !lease.scriptKeys.groups.isEmpty {
            let keys = lease.guardedKeys(for: AuthName(user))
            guarded = List(keys, detail) { _ in KeyBounds(keys) }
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
