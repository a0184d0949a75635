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
        /// The snapshot has every write that had ended at this instant.
        var confirmedAt: ContinuousClock.Instant
        var failure: (any Error)?
        var nextChange = OneShot<Void>()
    }

    /// The watch does not reach the revision of the cluster.
    private struct Stalled: Error {}

    private let state: Mutex<State>

    fileprivate init(_ list: KeyValueList.Page, begunAt instant: ContinuousClock.Instant) {
        state = Mutex(State(snapshot: Snapshot(list), confirmedAt: instant))
    }

    /// The newest state that the cache knows. While the cluster is unreachable, it stays as it was.
    public var snapshot: Snapshot { state.withLock { $0.snapshot } }

    /// The value of a key in the newest snapshot.
    public subscript(key: Key) -> Value? { state.withLock { $0.snapshot[key] } }

    /// False from the moment at which the client notices a failure until a member has accepted the watch again.
    public var isConnected: Bool { state.withLock { $0.isConnected } }

    /// How old the cache may be: it has every write that ended longer ago than this. Usually it is much newer.
    ///
    /// The age returns to about zero at each ``ClientConfiguration/cacheCheckInterval``, and grows while no check succeeds.
    public var age: Duration { .now - state.withLock { $0.confirmedAt } }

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
    fileprivate func follow(_ range: KeyRange, _ client: MoonraftClient) async throws {
        do {
            try await watchAndList(range, client)
        } catch {
            let failure = Task.isCancelled ? MoonraftError(.closed, "the scope of the cache has ended") : error
            if !Task.isCancelled { client.channel.logger.error("a cache has stopped", metadata: ["error": "\(error)"]) }
            change {
                $0.failure = failure
                $0.isConnected = false
            }
            throw error
        }
    }

    private func watchAndList(_ range: KeyRange, _ client: MoonraftClient) async throws {
        var backoff = JitteredBackoff()
        var isJustListed = true
        while true {
            let progress = WatchProgress()
            do {
                try await supervise { [self, isJustListed] in
                    try await watch(range, client, progress, isTrusted: isJustListed)
                } by: { [self] in
                    try await confirmRegularly(range, client.channel, progress)
                }
            } catch is Stalled {
                // The next watch goes to the member that has served the check.
                state.withLock { $0.isConnected = false }
                client.channel.logger.warning(
                    "a cache has fallen behind, and watches again", metadata: ["range": "\(range)"])
                isJustListed = false
            } catch MoonraftError.Code.compacted, MoonraftError.Code.historyChanged {
                state.withLock { $0.isConnected = false }
                client.channel.logger.info("a cache lists its range again", metadata: ["range": "\(range)"])
                try await backoff.sleep()
                let (list, begun) = try await whileUnavailable { try await client.listForCache(range) }
                change {
                    $0.snapshot = Snapshot(list)
                    $0.confirmedAt = begun
                }
                isJustListed = true
            }
        }
    }

    private func watch(_ range: KeyRange, _ client: MoonraftClient, _ progress: WatchProgress, isTrusted: Bool)
        async throws
    {
        let (revision, newest) = state.withLock {
            ($0.snapshot.revision, $0.snapshot.keyValues.values.max { $0.modRevision < $1.modRevision })
        }
        var loop = WatchLoop(client.channel, range, after: revision, witness: newest, isTrusted: isTrusted)
        loop.progress = progress
        // The cache is in use already, so `isConnected` must show a failure of the first stream too.
        loop.retriesSilently = false
        try await loop.runPublicly { update in
            switch update {
            case .connected(let revision):
                state.withLock { $0.isConnected = true }
                progress.note(revision.rawValue)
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

    /// Reads the revision of the cluster, and waits until the watch has reached it. A member that cannot serve the read in time
    /// is left, so the next check asks another one.
    private func confirmRegularly(_ range: KeyRange, _ channel: ClusterChannel, _ progress: WatchProgress) async throws
    {
        let patience = channel.configuration.keepaliveTimeout
        let read = Etcdserverpb_RangeRequest.with {
            $0.key = range.encoded.key
            $0.countOnly = true
        }
        var pause = channel.configuration.cacheCheckInterval
        var backoff = JitteredBackoff()
        while true {
            try await Task.sleep(for: pause)
            let begun = ContinuousClock.now
            let known = state.withLock { $0.snapshot.revision.rawValue }
            guard isConnected,
                let response: Etcdserverpb_RangeResponse = try? await channel.call(.range, read, timeout: patience)
            else {
                pause = backoff.next()
                continue
            }
            // A lower revision belongs to a restored cluster.
            let revision = response.header.revision
            guard revision >= known, try await progress.reaches(revision, patience: patience) else { throw Stalled() }
            state.withLock { if $0.isConnected { $0.confirmedAt = begun } }
            pause = channel.configuration.cacheCheckInterval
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
    /// The cache survives failures of members and of the credentials, and lists the range again after a compaction or a restore.
    /// Only a final error stops it, such as a lost permission. The body is then cancelled, and this method throws that error.
    public func withCache<Output>(
        of range: KeyRange, isolation: isolated (any Actor)? = #isolation,
        @_implicitSelfCapture _ body: @escaping (Cache) async throws -> Output
    ) async throws -> Output {
        let (list, begun) = try await listForCache(range)
        let cache = Cache(list, begunAt: begun)
        return try await superviseInPlace {
            try await body(cache)
        } by: {
            try await cache.follow(range, self)
        }
    }

    /// Also returns an instant before the list was read.
    fileprivate func listForCache(_ range: KeyRange) async throws -> (KeyValueList.Page, ContinuousClock.Instant) {
        let begun = ContinuousClock.now
        for _ in 0..<Self.maxPagedLists {
            do {
                return (try await list(range).collect(), begun)
            } catch MoonraftError.Code.compacted, MoonraftError.Code.futureRevision {}
        }
        return (try await list(range, pageSize: .max).collect(), begun)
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

    /// How old ``current`` may be. See ``Cache/age``.
    public var age: Duration { snapshots.cache.age }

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
