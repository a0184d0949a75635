// Tracks which environment a backend uses and who reads it.
//
// To replace a backend's file, another environment is opened next to the old one. A process must not open one LMDB
// lock file twice, because closing either one releases the locks of both. The old lock file is therefore removed
// first: its readers keep the open file, and the new environment creates its own.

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

    init(_ environment: BackendEnvironment) {
        state = Mutex(State(current: environment))
        identity = Atomic(Self.identity(environment))
    }

    var current: BackendEnvironment { state.withLock { $0.current } }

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
        }
    }

    /// Detaches idle readers from replaced environments and closes the environments that have no reader left. An
    /// environment with an active reader waits for the next call. Closing a large file takes long; the caller's thread
    /// does it.
    func letGo() {
        let (current, readers) = state.withLock { state in
            (state.current, state.retired.isEmpty ? [] : state.readers.values.compactMap(\.reader))
        }
        if readers.isEmpty && isEverythingClosed { return }
        for reader in readers { reader.leave(current) }
        let unread = state.withLock { state in
            var unread: [BackendEnvironment] = []
            for position in state.retired.indices.reversed()
            where isKnownUniquelyReferenced(&state.retired[position]) {
                unread.append(state.retired.remove(at: position))
            }
            return unread
        }
        // They are closed here, outside the lock.
        _ = consume unread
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
