import AsyncAlgorithms
import MoonraftWire
import Synchronization

/// The changes of a range, in the order of their revisions, each exactly once.
///
/// The sequence never ends without an error. It has one consumer, and a second loop continues where the first stopped. A
/// slow consumer slows the server's stream; nothing is dropped.
public final class Watch: AsyncSequence, Sendable {
    /// All iterators share the watch's position.
    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate let watch: Watch

        /// Waits for the next event. Never returns nil.
        public func next() async throws -> WatchEvent? { try await watch.next() }
    }

    /// The same changes, grouped by revision.
    public struct Batches: AsyncSequence, AsyncIteratorProtocol, Sendable {
        fileprivate let watch: Watch

        /// Begins an iteration.
        public func makeAsyncIterator() -> Batches { self }

        /// Waits for the next revision. Never returns nil.
        public func next() async throws -> WatchBatch? {
            let events = try await watch.take { rest in rest.prefix { $0.revision == rest.first?.revision } }
            return events.first.map { WatchBatch(revision: $0.revision, events: Array(events)) }
        }
    }

    fileprivate final class Feed: Sendable {
        let responses = AsyncChannel<[WatchEvent]>()
        let start = OneShot<Result<Revision, any Error>>()
        let failure = OneShot<any Error>()
    }

    /// The first event has a later revision than this.
    public let startRevision: Revision
    private let feed: Feed
    private let pending = Mutex<ArraySlice<WatchEvent>>([])

    fileprivate init(_ feed: Feed, after revision: Revision) {
        self.feed = feed
        startRevision = revision
    }

    /// The same changes, grouped by revision.
    public var batches: Batches { Batches(watch: self) }

    /// Continues at the watch's position.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(watch: self) }

    /// Waits for the next event.
    public func next() async throws -> WatchEvent {
        let events = try await take { $0.prefix(1) }
        return events[events.startIndex]
    }

    /// Removes the events that `choose` picks from the front of a response. Returns at least one.
    private func take(_ choose: (ArraySlice<WatchEvent>) -> ArraySlice<WatchEvent>) async throws -> ArraySlice<
        WatchEvent
    > {
        while true {
            let events = pending.withLock { rest in
                let chosen = choose(rest)
                rest = rest.dropFirst(chosen.count)
                return chosen
            }
            if !events.isEmpty { return events }
            var responses = feed.responses.makeAsyncIterator()
            guard let response = await responses.next() else {
                try Task.checkCancellation()
                throw feed.failure.value ?? CancellationError()
            }
            pending.withLock { $0 = ArraySlice(Array($0) + response) }
        }
    }
}

extension MoonraftClient {
    /// Watches a range while `body` runs. The body begins once a member has accepted the watch.
    ///
    /// After a failure, the watch resumes on any member, however long that takes. The sequence throws if it cannot resume
    /// without a gap: `compacted` if the cluster no longer has the events, `historyChanged` if the cluster was restored
    /// or replaced. List the range again then, or use ``withCache(of:isolation:_:)``, which does that.
    ///
    /// - Parameters:
    ///   - revision: the last revision that the caller knows, for example that of a list. Nil for the current one.
    ///   - includesPrevious: whether events have ``WatchEvent/previous``.
    public func withWatch<Output>(
        _ range: KeyRange, after revision: Revision? = nil, includesPrevious: Bool = false,
        isolation: isolated (any Actor)? = #isolation, _ body: (Watch) async throws -> Output
    ) async throws -> Output {
        let feed = Watch.Feed()
        return try await inBackground { [channel] in
            var loop = WatchLoop(channel, range, after: revision, isTrusted: false, includesPrevious: includesPrevious)
            do {
                try await loop.runPublicly { update in
                    switch update {
                    case .connected(let revision): feed.start.resolve(.success(revision))
                    case .disconnected(let error): if feed.start.value == nil { throw error }
                    case .response(let response): await feed.responses.send(response.events.map(WatchEvent.init))
                    }
                }
            } catch {
                feed.start.resolve(.failure(error))
                feed.failure.resolve(
                    Task.isCancelled ? MoonraftError(.closed, "the scope of the watch has ended") : error)
                feed.responses.finish()
            }
        } during: {
            guard let start = await feed.start.wait() else { throw CancellationError() }
            return try await body(Watch(feed, after: start.get()))
        }
    }
}

/// A put or a delete of one key.
public struct WatchEvent: Sendable, Hashable {
    /// The key that has changed.
    public let key: Key
    /// The events of one transaction have the same revision.
    public let revision: Revision
    /// The key after the change; nil if it was deleted.
    public let current: KeyValue?
    /// The key before the change, if the watch asked for it. Nil also if the key is new, or that version is compacted.
    public let previous: KeyValue?

    /// Whether the key was deleted, by a request or by the end of its lease.
    public var isDelete: Bool { current == nil }

    init(_ message: Mvccpb_Event) {
        key = Key(bytes: message.kv.key)
        revision = Revision(message.kv.modRevision)
        current = message.type == .put ? KeyValue(message.kv) : nil
        previous = message.hasPrevKv ? KeyValue(message.prevKv) : nil
    }
}

/// The events of one revision.
public struct WatchBatch: Sendable, Hashable {
    /// A program that has stored this revision can continue after it, also after its own restart.
    public let revision: Revision
    /// Never empty.
    public let events: [WatchEvent]
}
