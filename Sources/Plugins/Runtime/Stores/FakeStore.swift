import MoonraftMVCC
import MoonraftStateMachine

/// A small store in memory that tests of plugins read through `kv`.
package final class FakeStore: EvaluatingStore {
    private let times: Times
    package var leases: [Int64: PluginLease] = [:]
    /// When the leases of keys with a lifetime end.
    private var lifetimes: [(lease: Int64, end: Double)] = []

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

    package override func lease(_ id: Int64) -> PluginLease.Lookup { leases[id].map { .found($0) } ?? .absent }

    package func put(_ key: [UInt8], _ value: [UInt8], lease: Int64 = 0) {
        write { store in
            key.withUnsafeBytes { key in value.withUnsafeBytes { _ = store.put(key: key, value: $0, lease: lease) } }
        }
    }

    package func delete(_ key: [UInt8]) {
        write { store in
            _ = key.withUnsafeBytes {
                store.deleteRange(key: $0, rangeEnd: UnsafeRawBufferPointer(start: nil, count: 0))
            }
        }
    }

    /// Applies a request after its hooks, as a member does.
    package func apply(_ request: PluginRequest, _ requirements: RequestRequirements?) -> ApplyResult {
        let result = withCommand(for: request, requirements) { command in
            lifetimes += (command.additions?.leases ?? []).map { ($0.id, times.clock() + Double($0.lifetimeSeconds)) }
            return apply(command.entry(requiring: requirements?.encoded))
        }
        if result.events != nil { times.byRevision[revision] = times.clock() }
        return result
    }

    /// Deletes the keys whose lifetime has ended.
    package func expire() {
        let now = times.clock()
        machine.store.beginBatch()
        for (lease, end) in lifetimes where end <= now { apply(Command.leaseRevoke(id: lease, origin: .core)) }
        machine.store.endBatch()
        lifetimes.removeAll { $0.end <= now }
    }

    private func write(_ body: (MVCCStore) -> Void) {
        let store = machine.store
        store.beginBatch()
        store.begin(reader: reader)
        body(store)
        _ = store.commit(reason: .client)
        store.endBatch()
        times.byRevision[revision] = times.clock()
    }
}
