import MoonraftWire
import Synchronization

/// A copy of a range in memory, which follows the cluster. Reading it needs no request.
public final class Cache: Sendable {
    /// The range as it was at one revision. It never has half a transaction.
    public struct Snapshot: Sendable {
        /// It goes back only if the cluster was restored.
        public fileprivate(set) var revision: Revision
        /// All keys of the range.
        public fileprivate(set) var keyValues: [Key: KeyValue]

        /// The value of a key; nil if it does not exist.
        public subscript(key: Key) -> Value? { keyValues[key]?.value }

        /// Reads a value that is JSON; nil if the key does not exist.
        public func get<Decoded: Decodable>(_ key: Key, as type: Decoded.Type) throws -> Decoded? {
            try self[key]?.decode(type, of: key)
        }
    }

    /// The current snapshot, and a new one after each change. A slow consumer gets only the newest. The sequence never
    /// ends without an error.
    public struct Snapshots: AsyncSequence, AsyncIteratorProtocol, Sendable {
        fileprivate let cache: Cache
        fileprivate var change: OneShot<Void>?

        /// Begins an iteration.
        public func makeAsyncIterator() -> Snapshots { self }

        /// Waits for a change, except at the first call. Never returns nil.
        public mutating func next() async throws -> Snapshot? {
            await change?.wait()
            try Task.checkCancellation()
            let state = cache.state.withLock { $0 }
            if let failure = state.failure { throw failure }
            change = state.nextChange
            return state.snapshot
        }
    }

    private struct State {
        var snapshot: Snapshot
        var isConnected = true
        var failure: (any Error)?
        var nextChange = OneShot<Void>()
    }

    private let state: Mutex<State>

    fileprivate init(_ list: KeyValueList.Page) { state = Mutex(State(snapshot: Snapshot(list))) }

    /// The newest state that the cache knows. While the cluster is unreachable, it stays as it was.
    public var snapshot: Snapshot { state.withLock { $0.snapshot } }

    /// The value of a key in the newest snapshot.
    public subscript(key: Key) -> Value? { state.withLock { $0.snapshot[key] } }

    /// False from the moment at which the client notices a failure until a member has accepted the watch again.
    public var isConnected: Bool { state.withLock { $0.isConnected } }

    /// The states of the cache from now on.
    public var snapshots: Snapshots { Snapshots(cache: self) }

    /// Waits for a snapshot that satisfies `predicate`, for example one that has the caller's own write.
    @discardableResult
    public func wait(until predicate: (Snapshot) throws -> Bool) async throws -> Snapshot {
        for try await snapshot in snapshots where try predicate(snapshot) { return snapshot }
        throw CancellationError()
    }

    private func change(_ body: (inout State) -> Void) {
        state.withLock { state in
            body(&state)
            defer { state.nextChange = OneShot() }
            return state.nextChange
        }.resolve(())
    }

    /// Runs until the task is cancelled or an error is final.
    fileprivate func follow(_ range: KeyRange, _ client: MoonraftClient) async {
        var backoff = JitteredBackoff()
        while true {
            do {
                do {
                    try await watch(range, client)
                } catch MoonraftError.Code.compacted, MoonraftError.Code.historyChanged {
                    state.withLock { $0.isConnected = false }
                    client.channel.logger.info("a cache lists its range again", metadata: ["range": "\(range)"])
                    try await backoff.sleep()
                    let snapshot = Snapshot(try await whileUnavailable { try await client.listForCache(range) })
                    change { $0.snapshot = snapshot }
                }
            } catch {
                let failure = Task.isCancelled ? MoonraftError(.closed, "the scope of the cache has ended") : error
                if !Task.isCancelled {
                    client.channel.logger.error("a cache has stopped", metadata: ["error": "\(error)"])
                }
                return change {
                    $0.failure = failure
                    $0.isConnected = false
                }
            }
        }
    }

    private func watch(_ range: KeyRange, _ client: MoonraftClient) async throws {
        let (revision, newest) = state.withLock {
            ($0.snapshot.revision, $0.snapshot.keyValues.values.max { $0.modRevision < $1.modRevision })
        }
        var loop = WatchLoop(client.channel, range, after: revision, witness: newest)
        try await loop.runPublicly { update in
            switch update {
            case .connected: state.withLock { $0.isConnected = true }
            case .disconnected: state.withLock { $0.isConnected = false }
            case .response(let response):
                let events = response.events.map(WatchEvent.init)
                guard let last = events.last else { return }
                change {
                    for event in events { $0.snapshot.keyValues[event.key] = event.current }
                    $0.snapshot.revision = last.revision
                }
            }
        }
    }
}

extension Cache.Snapshot {
    fileprivate init(_ list: KeyValueList.Page) {
        self.init(revision: list.revision, keyValues: Dictionary(list.keyValues.map { ($0.key, $0) }) { $1 })
    }
}

extension MoonraftClient {
    /// How often a compaction may interrupt the pages of a cache's list, before it asks for all keys in one response.
    private static let maxPagedLists = 2

    /// Keeps a copy of a range while `body` runs. The body begins once the copy is complete.
    ///
    /// The cache survives failures of members, and lists the range again after a compaction or a restore. Only a final
    /// error stops it, such as a lost permission. Then ``Cache/isConnected`` is false, and ``Cache/snapshots`` throws.
    public func withCache<Output>(
        of range: KeyRange, isolation: isolated (any Actor)? = #isolation, _ body: (Cache) async throws -> Output
    ) async throws -> Output {
        let cache = Cache(try await listForCache(range))
        return try await inBackground {
            await cache.follow(range, self)
        } during: {
            try await body(cache)
        }
    }

    fileprivate func listForCache(_ range: KeyRange) async throws -> KeyValueList.Page {
        for _ in 0..<Self.maxPagedLists {
            do {
                return try await list(range).collect()
            } catch MoonraftError.Code.compacted, MoonraftError.Code.futureRevision {}
        }
        return try await list(range, pageSize: .max).collect()
    }
}

/// A value that is derived from a range of keys: the current one, and then each different one. A slow consumer gets only
/// the newest. The sequence never ends without an error.
public struct Updates<Element: Sendable & Equatable>: AsyncSequence, AsyncIteratorProtocol, Sendable {
    private var snapshots: Cache.Snapshots
    private let derive: @Sendable (Cache.Snapshot) -> Element
    private var last: Element?

    init(of cache: Cache, _ derive: @escaping @Sendable (Cache.Snapshot) -> Element) {
        snapshots = cache.snapshots
        self.derive = derive
    }

    /// The newest value, without waiting.
    public var current: Element { derive(snapshots.cache.snapshot) }

    /// Begins an iteration.
    public func makeAsyncIterator() -> Updates { self }

    /// Waits for a different value, except at the first call.
    public mutating func next() async throws -> Element? {
        while let value = try await snapshots.next().map(derive) {
            if last == .some(value) { continue }
            last = value
            return value
        }
        return nil
    }
}
