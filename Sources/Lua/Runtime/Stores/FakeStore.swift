import MoonraftMVCC
import MoonraftStateMachine

/// A small store in memory that tests of plugins read through `kv`.
package final class FakeStore: EvaluatingStore {
    private let times: Times
    /// The leases that `lease.get` finds, as they were when they were granted.
    package var leases: [Int64: PluginLease] = [:]
    /// The state of all derived prefixes.
    package var derivedState = DerivedState.ready
    /// When leases expire, including those of keys with a lifetime.
    private var ends: [Int64: Double] = [:]

    /// When each revision was written.
    private final class Times {
        let clock: () -> Double
        var byRevision: [Int64: Double] = [:]

        init(_ clock: @escaping () -> Double) { self.clock = clock }

        func written(_ revision: Int64) -> (after: Double?, before: Double) {
            let time = byRevision[revision]
            return (time, time ?? clock())
        }
    }

    package init(clock: @escaping () -> Double = { 0 }) {
        let times = Times(clock)
        self.times = times
        super.init(store: MVCCStore(), reader: NoRecords(), written: times.written)
    }

    package override func state(of derived: DerivedPrefix, plugin: String) -> DerivedState { derivedState }

    /// The changes of a revision as a feed gets them, with their old values.
    package func events(of changes: EventBatch, by identity: PluginIdentity, time: Double) -> [HookEvent] {
        changes.events.indices.map { sub in
            var event = HookEvent(changes, sub, time: time, source: "c1/1")
            event.user = identity.authorName.isEmpty ? nil : identity.authorName
            event.requestID = "test-0.\(changes.revision)"
            // Records in memory cannot be damaged.
            try? event.readOld(of: changes.events[sub], from: machine.store, reader: reader)
            return event
        }
    }

    // MARK: Leases

    package override func lease(_ id: Int64) -> PluginLease.Lookup {
        guard var lease = leases[id] else { return .absent }
        if let end = ends[id] {
            lease.remaining = Int64(exactly: max(0, end - times.clock()).rounded(.down)) ?? lease.remaining
        }
        let attached = (keys(ofLease: id)?.attached.keys ?? []).filter { lease.keys?.contains($0) != true }
        lease.keyCount += attached.count
        lease.keys? += attached
        return .found(lease)
    }

    /// Grants or renews a lease. Those of its keys that the store has are attached to it.
    package func grant(_ id: Int64, _ lease: PluginLease) {
        leases[id] = lease
        ends[id] = times.clock() + Double(lease.remaining)
        run(Command.leaseGrant(id: id, ttlSeconds: lease.ttl))
        for key in lease.keys ?? [] {
            guard let pair = get(key) else { continue }
            put(key, pair.value, lease: id)
            leases[id]?.keys?.removeAll { $0 == key }
            leases[id]?.keyCount -= 1
        }
    }

    /// Nil if the lease does not exist.
    package func keys(ofLease id: Int64, for user: String = "") -> LeaseKeys? {
        machine.leaseKeys(id, for: user, .keys(atMost: .max))
    }

    /// The leases whose time is up, in the order of their ends.
    package var expiredLeases: [Int64] {
        let now = times.clock()
        return ends.filter { $0.value <= now }.map { ($0.value, $0.key) }.sorted(by: <).map(\.1)
    }

    /// Ends a lease without the writes of scripts.
    package func expire(_ id: Int64, missedBy plugins: [String] = []) {
        run(Command.missing(Command.leaseRevoke(id: id, origin: .core), by: plugins, under: 0))
        forget(id)
    }

    package func missedEnds(of plugin: String) -> MissedEnds? { machine.timers.missed[plugin] }

    private func forget(_ id: Int64) {
        leases[id] = nil
        ends[id] = nil
    }

    // MARK: Keys

    /// - Parameter lease: need not exist.
    package func put(_ key: [UInt8], _ value: [UInt8], lease: Int64 = 0) {
        guard lease == 0 || keys(ofLease: lease) != nil else {
            return write { store in
                key.withUnsafeBytes { key in value.withUnsafeBytes { _ = store.put(key: key, value: $0, lease: lease) }
                }
            }
        }
        var put = PluginOp(kind: .put, key: key, value: value)
        put.lease = lease
        _ = apply(PluginRequest(rpc: .put, ops: [put]), nil)
    }

    package func delete(_ key: [UInt8]) {
        _ = apply(PluginRequest(rpc: .deleteRange, ops: [PluginOp(kind: .deleteRange, key: key)]), nil)
    }

    /// Applies a request after its hooks, as a member does.
    package func apply(_ request: PluginRequest, _ preconditions: RequestPreconditions?) -> ApplyResult {
        let result = withCommand(for: request, preconditions) { command in
            for lease in command.writeSet?.leases ?? [] {
                ends[lease.id] = times.clock() + Double(lease.lifetimeSeconds)
            }
            return apply(command.entry(requiring: preconditions?.encoded))
        }
        if request.endsLease, result.error == nil { forget(request.lease) }
        if result.events != nil { times.byRevision[revision] = times.clock() }
        return result
    }

    private func run(_ entry: [UInt8]) {
        machine.store.beginBatch()
        defer { machine.store.endBatch() }
        if apply(entry).events != nil { times.byRevision[revision] = times.clock() }
    }

    private func write(_ body: (MVCCStore) -> Void) {
        let store = machine.store
        store.beginBatch()
        store.begin(reader: reader)
        body(store)
        _ = store.commit()
        store.endBatch()
        times.byRevision[revision] = times.clock()
    }
}
