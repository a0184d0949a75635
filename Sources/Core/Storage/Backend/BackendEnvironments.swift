// Tracks which environment a backend uses and who reads it.
//
// To replace a backend's file, another environment is opened next to the old one. A process must not open one LMDB
// lock file twice, because closing either one releases the locks of both. The old lock file is therefore removed
// first: its readers keep the open file, and the new environment creates its own.

import MoonraftBase
import Synchronization

/// The current environment, its predecessors and the readers. Any thread.
final class BackendEnvironments: Sendable {
    private struct State: Sendable {
        var current: BackendEnvironment
        /// Replaced environments. The writer's thread closes them.
        var retired: [BackendEnvironment] = []
        var readers: [ObjectIdentifier: WeakReader] = [:]
    }

    private struct WeakReader: Sendable {
        weak let reader: BackendReader?
    }

    private let state: Mutex<State>
    /// Identifies the current environment. Readers compare it without the lock.
    private let identity: Atomic<UInt>

    /// ``PageCache/isCold`` of the current environment, for readers that have none at the moment.
    private let wasCold: Atomic<Bool>
    /// The same for ``PageCache/lastOldRevision(newest:now:)``.
    let lastOldRevision = Atomic(Int64.max)

    init(_ environment: BackendEnvironment) {
        wasCold = Atomic(environment.cache.isCold)
        state = Mutex(State(current: environment))
        identity = Atomic(Self.identity(environment))
    }

    var current: BackendEnvironment { state.withLock { $0.current } }

    var isCold: Bool { wasCold.load(ordering: .relaxed) }

    func watchPageFaults(now: Instant) {
        let environment = current
        environment.cache.update(now: now, fileBytes: (try? environment.usedBytes()) ?? 0)
        wasCold.store(environment.cache.isCold, ordering: .relaxed)
        let newest = environment.summary.withLock { $0.newest.main }
        lastOldRevision.store(environment.cache.lastOldRevision(newest: newest, now: now), ordering: .relaxed)
    }

    func isReplaced(since environment: BackendEnvironment?) -> Bool {
        guard let environment else { return false }
        return identity.load(ordering: .sequentiallyConsistent) != Self.identity(environment)
    }

    /// Makes `environment` the current one. Readers see it from their next `renew` on.
    func replace(by environment: BackendEnvironment) {
        state.withLock { state in
            state.retired.append(state.current)
            state.current = environment
            identity.store(Self.identity(environment), ordering: .sequentiallyConsistent)
            wasCold.store(environment.cache.isCold, ordering: .relaxed)
        }
    }

    /// Detaches idle readers from replaced environments and returns those that have no reader left. An
    /// environment with an active reader waits for the next call.
    func letGo() -> [BackendEnvironment] {
        let (current, readers) = state.withLock { state in
            (state.current, state.retired.isEmpty ? [] : state.readers.values.compactMap(\.reader))
        }
        if readers.isEmpty && isEverythingClosed { return [] }
        for reader in readers { reader.leave(current) }
        return state.withLock { state in
            var unread: [BackendEnvironment] = []
            for position in state.retired.indices.reversed()
            where isKnownUniquelyReferenced(&state.retired[position]) {
                unread.append(state.retired.remove(at: position))
            }
            return unread
        }
    }

    private var isEverythingClosed: Bool { state.withLock { $0.retired.isEmpty } }

    func register(_ reader: BackendReader) {
        state.withLock { $0.readers[ObjectIdentifier(reader)] = WeakReader(reader: reader) }
    }

    func unregister(_ reader: BackendReader) {
        state.withLock { _ = $0.readers.removeValue(forKey: ObjectIdentifier(reader)) }
    }

    private static func identity(_ environment: BackendEnvironment) -> UInt {
        UInt(bitPattern: ObjectIdentifier(environment))
    }
}
