// Provides the events for `on_event` hooks: from the event bus, or from the store's history if a feed is behind.

import DequeModule
import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftStateMachine
import MoonraftThreads

/// The position of a feed.
struct FeedPosition: Equatable {
    /// The first revision that the feed has not received completely.
    var revision: Int64
    /// How many events of that revision the feed has received.
    var taken = 0
}

/// Events in order, and the position after them.
struct FeedBatch {
    var events: [HookEvent] = []
    var next: FeedPosition
    /// Revisions that have been compacted or are damaged. If this is set, `events` is empty.
    var gap: ClosedRange<Int64>?
    var isGapDamaged = false
    fileprivate var bytes = 0
}

/// What a feed wants of the next events.
struct FeedRequest {
    let limit: Int
    let hasOldValues: Bool
    let wants: (UnsafeRawBufferPointer) -> Bool
}

/// Key changes for all feeds of a node. Confined to the plugin thread.
///
/// It keeps at most ``maxRecentBytes`` in memory. Older batches are dropped and read from history instead.
final class FeedSource {
    private let node: Node
    private let fatal: FatalHandler
    private let source: String
    private lazy var reader: LMDBRecordReader = {
        guard let reader = try? node.makeReader() else { fatal("cannot open a database reader for plugin events") }
        return reader
    }()
    /// The revision from history within which a feed has stopped last. A large one must not be read again for each batch.
    private var begun: EventBatch?
    /// Consecutive batches from the bus, up to revision `published`.
    private var recent: Deque<EventBatch> = []
    private var recentBytes = 0
    /// All revisions up to this one have been applied and published.
    private(set) var published: Int64 = 0

    private static let maxRecent = 4_096
    private static let maxRecentBytes = 16 << 20
    /// Limits for one read from history. They include events that no hook wants.
    private static let maxHistoryEvents = 1_000
    private static let maxHistoryBytes = 1 << 20

    init(node: Node, fatal: @escaping FatalHandler) {
        self.node = node
        self.fatal = fatal
        source = "\(node.clusterID.hexadecimal)/\(node.memberID)"
    }

    func take(_ batch: EventBatch) {
        recent.append(batch)
        recentBytes += batch.bytes.count
        published = max(published, batch.revision)
        while recent.count > Self.maxRecent || recentBytes > Self.maxRecentBytes {
            recentBytes -= recent.removeFirst().bytes.count
        }
    }

    /// Skips revisions that the bus does not deliver. Only history contains them.
    func skip(through revision: Int64) {
        recent.removeAll()
        begun = nil
        recentBytes = 0
        published = max(published, revision)
    }

    /// Drops batches that every feed has received.
    func forget(before revision: Int64) {
        if let begun, begun.revision < revision { self.begun = nil }
        let taken = recent.prefix { $0.revision < revision }
        if taken.isEmpty { return }
        recentBytes -= taken.reduce(0) { $0 + $1.bytes.count }
        recent.removeFirst(taken.count)
    }

    /// Returns the next wanted events: at most `limit`, and about ``FeedPacer/maxBytes``. The batch can be empty
    /// although more events follow, because one call reads only a part of the history.
    func read(from position: FeedPosition, through last: Int64 = .max, _ request: FeedRequest) -> FeedBatch {
        var batch = FeedBatch(next: position)
        if position.revision > published { return batch }
        do throws(MVCCError) {
            if let first = recent.first, first.revision <= position.revision {
                for changes in recent.drop(while: { $0.revision < position.revision }) {
                    guard try add(changes, to: &batch, request) else { break }
                }
            } else if let begun, begun.revision == position.revision, try !add(begun, to: &batch, request) {
                return batch
            } else {
                try addHistory(through: min(published, last), to: &batch, request)
            }
        } catch .corruptRecord(let damaged) {
            // Any other member gets the record back with its repair.
            guard node.status.isSoleVoter.load(ordering: .relaxed) else { return FeedBatch(next: position) }
            // A read looks one record ahead, so it cannot deliver the revision directly before the damage either.
            if damaged.main - 2 >= position.revision, damaged.main - 2 < last {
                return read(from: position, through: damaged.main - 2, request)
            }
            let end = min(max(position.revision, damaged.main), position.revision + 1, published)
            batch = FeedBatch(next: FeedPosition(revision: end + 1))
            batch.gap = position.revision...end
            batch.isGapDamaged = true
        } catch {
            guard case .compacted(let compactRevision) = error else { fatal("history: \(error)") }
            // A snapshot from another member was installed during the read. The next read will see its data.
            if compactRevision <= position.revision { return FeedBatch(next: position) }
            batch = FeedBatch(next: FeedPosition(revision: compactRevision))
            batch.gap = position.revision...compactRevision - 1
        }
        return batch
    }

    private func addHistory(through last: Int64, to batch: inout FeedBatch, _ request: FeedRequest) throws(MVCCError) {
        let first = batch.next.revision
        if first > last { return }
        var found: [EventBatch] = []
        let next = try node.store.history(
            from: first, through: last, maxEvents: Self.maxHistoryEvents, maxBytes: Self.maxHistoryBytes,
            hasAuthors: true, reader: reader
        ) { found.append($0) }
        for changes in found where try !add(changes, to: &batch, request) {
            begun = changes
            return
        }
        batch.next = FeedPosition(revision: max(next, first))
    }

    /// Adds the remaining events of one revision. Returns false if the batch is full before the revision ends.
    private func add(_ changes: EventBatch, to batch: inout FeedBatch, _ request: FeedRequest) throws(MVCCError) -> Bool
    {
        let first = changes.revision == batch.next.revision ? batch.next.taken : 0
        for sub in changes.events.indices.dropFirst(first) where changes.with(changes.events[sub].key, request.wants) {
            batch.next = FeedPosition(revision: changes.revision, taken: sub)
            if batch.events.count >= request.limit || batch.bytes >= FeedPacer.maxBytes { return false }
            var event = HookEvent(changes, sub, time: timeSince1970().inSeconds, source: source)
            do throws(MVCCError) {
                if request.hasOldValues { try event.readOld(of: changes.events[sub], from: node.store, reader: reader) }
            } catch {
                // Any other member gets the damaged record back with its repair.
                guard node.status.isSoleVoter.load(ordering: .relaxed) else { throw error }
                event.old = .compacted
            }
            // A large event does not join others. It gets a batch of its own.
            if !batch.events.isEmpty, batch.bytes + event.byteCount > FeedPacer.maxBytes { return false }
            batch.bytes += event.byteCount
            batch.events.append(event)
        }
        batch.next = FeedPosition(revision: changes.revision + 1)
        return true
    }

    /// A notice about events that a feed will not get, because they were compacted or damaged, or its hook fails on them.
    ///
    /// - Parameter sub: the position of a single event in its revision; nil for whole revisions.
    func gap(_ revisions: ClosedRange<Int64>, sub: Int64? = nil, _ reason: String) -> HookEvent {
        // Receivers drop ids that they know, and they may have some of these events, or a shorter gap.
        let from = revisions.lowerBound
        let id = sub.map { "\(from).\($0).gap" } ?? "\(from).gap-\(revisions.upperBound)"
        var gap = HookEvent(
            type: "gap", id: id, revision: from, sub: sub ?? 0,
            time: timeSince1970().inSeconds, source: source)
        gap.fields = [
            ("from", .integer(revisions.lowerBound)), ("to", .integer(revisions.upperBound)), ("reason", .text(reason)),
        ]
        return gap
    }

    /// Converts an event without a revision. Returns nil for key changes.
    func clusterEvent(_ event: NodeEvent, number: UInt64) -> HookEvent? {
        var hook = blankEvent(number: number)
        return hook.describe(event) ? hook : nil
    }

    /// The notice that events without a revision were dropped before the one with this number.
    func overflow(_ dropped: UInt64, before number: UInt64, at revision: Int64) -> HookEvent {
        var hook = blankEvent(number: number)
        hook.describeOverflow(dropped)
        hook.revision = revision
        return hook
    }

    private func blankEvent(number: UInt64) -> HookEvent {
        HookEvent(
            type: "", id: "\(node.status.term.load(ordering: .relaxed)).\(number)", revision: 0, sub: 0,
            time: timeSince1970().inSeconds, source: source)
    }
}

// Finds where a new feed of the cluster's set begins.
//
// A member starts such a feed some time after the activation: a moment later, or when it returns or joins. All members
// must deliver the same changes, so the feed begins at the revision of the activation.

/// The activations that a member has not started yet. A pure value.
struct FeedOrigins {
    /// No feed begins before the end of this revision.
    private let floor: Int64
    /// The last activation whose feeds have started.
    private var started: UInt64 = 0

    init(floor: Int64) { self.floor = floor }

    /// Notes that the feeds of `activation` start now.
    ///
    /// The member may have missed activations, so the first one that has a binding counts. If a later one removed the
    /// binding and a rollback brought it back, the other members deliver the changes in between, too.
    ///
    /// - Returns: the revision after which each binding became active, by its id. It is empty if this member has
    ///   started the activation before, or if the cluster has discarded it.
    mutating func start(_ activation: UInt64, of cluster: PluginState) -> [String: Int64] {
        var origins: [String: Int64] = [:]
        for outcome in cluster.outcomes where outcome.reason.isEmpty && outcome.id > started && outcome.id <= activation
        {
            // Members have loaded this text before, so it has no error.
            let tables = try? BindingText.tables(cluster.sets[outcome.set]?.bindings ?? "", file: "bindings")
            for table in tables ?? [] where table.binding.mode != .off && origins[table.binding.id] == nil {
                origins[table.binding.id] = max(floor, outcome.revision)
            }
        }
        started = max(started, activation)
        return origins
    }
}

/// Tells feeds that a restore or a forced new cluster may have taken changes back. A pure value.
///
/// Feeds then go back to revision 1, and a feed at that position gets a gap instead of the history that the cluster began with.
/// Positions are saved and shared with the next leader, so the gap is repeated until the receiver has it.
struct RestoreGap {
    /// Whether the cluster may have taken changes back.
    let exists: Bool
    /// Whether this is the member's first run since then.
    let isNew: Bool
    /// The last revision that comes from a backup; nil if the cluster was not restored.
    private let restored: Int64?

    /// - Parameter summary: of the member's data when it started.
    init(_ summary: LineageSummary) {
        let lineage = summary.identity
        // A forced cluster that has kept its revision has no first one.
        exists =
            lineage.cause == .restore || (lineage.cause == .force && (lineage.isPending || lineage.firstRevision > 0))
        isNew = exists && lineage.isPending
        restored = lineage.cause != .restore ? nil : isNew ? summary.revision : lineage.firstRevision
    }

    /// Nil until a forced cluster has raised its revision.
    ///
    /// - Parameter present: the member's lineage now.
    func revisions(_ present: Lineage) -> ClosedRange<Int64>? {
        (restored ?? (present.isPending ? nil : present.firstRevision)).map { 1...max(1, $0) }
    }
}
