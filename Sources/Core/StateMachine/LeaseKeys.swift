import MoonraftKVCodec

/// The keys of a lease at one revision.
package struct LeaseKeys: Equatable, Sendable {
    package struct List: Equatable, Sendable {
        package var count: Int
        /// Ascending. Only the first and the last key when there are more than requested.
        package var keys: [[UInt8]]

        package init(count: Int = 0, keys: [[UInt8]] = []) {
            self.count = count
            self.keys = keys
        }

        fileprivate init(_ all: Set<HashedKey>, atMost limit: Int) {
            let order: (HashedKey, HashedKey) -> Bool = { $0.bytes.lexicographicallyPrecedes($1.bytes) }
            count = all.count
            keys =
                count <= limit ? Lease.sorted(all) : [all.min(by: order), all.max(by: order)].compactMap { $0?.bytes }
        }

        package var isComplete: Bool { keys.count == count }
    }

    /// The keys that end with the lease.
    package var attached: List
    /// The keys that the user of the query must be allowed to write in order to use the lease.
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
    package func leaseKeys(_ id: Int64, for user: String = "", atMost limit: Int) -> LeaseKeys? {
        guard let lease = lessor.lease(id) else { return nil }
        let attached = LeaseKeys.List(lease.keys, atMost: limit)
        // Nobody can extend or end a shared lease, so its keys need no protection.
        let guarded =
            lease.isShared
            ? LeaseKeys.List()
            : lease.scriptKeys.groups.isEmpty ? attached : .init(lease.guardedKeys(for: AuthName(user)), atMost: limit)
        return LeaseKeys(attached: attached, guarded: guarded, revision: store.currentRevision, owner: lease.owner.text)
    }
}
