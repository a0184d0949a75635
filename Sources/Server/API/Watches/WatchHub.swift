// All watchers of one event loop.
//
// The event bus delivers batches of events in revision order. For each batch, the hub finds the matching groups of
// watchers and encodes the events once per group and variant. Each stream gets a short head of its own and the shared
// events.
//
// Watchers that start at an old revision, or whose client did not read, catch up from history in limited steps and then
// join the others. Everything runs on one event loop, so a watcher is in exactly one state at any time.

import DequeModule
import FoundationEssentials
import MoonraftAdminWire
import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import NIOCore

/// The watch hub of one event loop.
final class WatchHub {
    private let context: LoopContext
    private let access: AccessControl
    private let all = WatcherIndex<Watcher>(seed: UInt64.random(in: .min ... .max))
    /// The unsynced watchers once more, so that a step through history does not visit the others.
    private let behind = WatcherIndex<Watcher>(seed: UInt64.random(in: .min ... .max))
    private var behindEntries: [ObjectIdentifier: (watcher: Watcher, token: WatcherToken)] = [:]
    private var memory: MemoryShares
    /// Stalled watchers whose streams have become writable.
    private var resuming: Deque<Watcher> = []
    private var syncedCount = 0
    /// The watchers that ask for previous values.
    private var previousCount = 0
    /// The first items of the backlog, whose previous values have been loaded.
    private var loadedItems = 0
    private var subscriber: EventSubscriber?
    private var isActive = false
    private var isPassScheduled = false
    /// The client whose watchers were first in the last step through history.
    private var lastCaughtUp = ""

    private enum BacklogItem {
        case event(NodeEvent)
        case gap(ClosedRange<Int64>)
        case waiter(() -> Void)
    }

    /// What was taken from the subscriber's queue and is not delivered yet.
    private var backlog: Deque<BacklogItem> = []
    private var waitingForNextEvents: [() -> Void] = []
    private var wantsEvents = false
    /// Whether the backlog is being delivered, or waits for its next turn.
    private var isDelivering = false
    /// Synced watchers have received all events up to this revision.
    private(set) var deliveredRevision: Int64 = 0
    private(set) var streamCount = 0
    /// Watchers in any state.
    var watcherCount: Int { all.watcherCount }
    private(set) var eventsSent: UInt64 = 0
    private var groups: [(group: WatcherGroup<Watcher>, events: [Int])] = []

    /// The maximum number of events to read from history in one step, before the loop does other work.
    private static let eventsPerPass = 1_000
    /// With their previous values, the events of a step must fit into a stream that has just become writable. The rest would be
    /// read again.
    private static let bytesPerPass = 256 << 10
    /// The previous values of further events of one revision are read one after the other.
    private static let maxLoadedPerRevision = 4 * RecordLoader.maxKeys
    /// A step through history may wait for its events, and for their previous values.
    private static let maxWaitsPerPass = 2
    private static let resumedPerPass = 500
    /// The approximate memory of a watcher without its keys.
    private static let watcherBytes = 256
    private static let deliveryQuantum = TimeAmount.milliseconds(2)
    /// A revision can match thousands of overlapping ranges. About this many pairs of both are merged at a time.
    private static let maxCollectedMatches = 20_000

    init(_ context: LoopContext, _ access: AccessControl) {
        self.context = context
        self.access = access
        memory = MemoryShares(limit: context.options.maxWatcherBytes)
    }

    /// Subscribes to the event bus. Events are queued only while there are watchers.
    func subscribe() {
        let loop = context.loop
        let wake = LoopContinuation(on: context.loop) { [weak self] (_: Void) in self?.drain() }
        let subscriber = EventSubscriber(
            maxEvents: context.options.eventQueueLength, maxBytes: context.options.eventQueueBytes,
            startRevision: context.node.store.currentRevision, isActive: false,
            notify: { loop.eventLoop.execute { loop.batch { wake.body(()) } } })
        self.subscriber = subscriber
        context.node.bus.add(subscriber)
    }

    /// Watchers that have not received all events yet.
    var slowWatcherCount: Int { watcherCount - syncedCount }

    /// The number of revisions that lagging watchers have not received, summed over these watchers.
    var pendingRevisions: Int {
        if slowWatcherCount == 0 { return 0 }
        return all.watchers.reduce(0) { sum, watcher in
            watcher.state == .synced
                ? sum : sum + Int(clamping: max(0, deliveredRevision - watcher.nextRevision + 1))
        }
    }

    /// The watchers that are furthest behind.
    func slowest(_ limit: Int) -> [Moonraftpb_LaggingWatcher] {
        if slowWatcherCount == 0 { return [] }
        let behind = all.watchers.filter { $0.state != .synced && $0.nextRevision <= deliveredRevision }
        return behind.sorted { $0.nextRevision < $1.nextRevision }.prefix(limit).compactMap { watcher in
            guard let range = group(of: watcher) else { return nil }
            return .with {
                $0.user = watcher.stream.client.user ?? ""
                $0.peer = watcher.stream.peer
                $0.key = Data(range.key.array.prefix(RequestObserver.maxKeyBytes))
                $0.rangeEnd = Data(range.rangeEnd.array.prefix(RequestObserver.maxKeyBytes))
                $0.behind = UInt64(clamping: deliveredRevision - watcher.nextRevision + 1)
            }
        }
    }

    // MARK: Streams and watchers

    /// Whether a client may create another watcher.
    func hasRoom(for client: Client) -> Bool { memory.hasRoom(for: client) }

    func streamOpened() { streamCount += 1 }
    func streamClosed() { streamCount -= 1 }

    /// Adds a watcher after its creation has been confirmed to the client.
    func add(_ watcher: Watcher, key: [UInt8], rangeEnd: [UInt8]) {
        activate()
        if watcher.variant.withPrevious { previousCount += 1 }
        memory.add(Self.watcherBytes + key.count + rangeEnd.count, for: watcher.stream.client)
        watcher.token = key.withUnsafeBytes { key in
            rangeEnd.withUnsafeBytes { all.add(key: key, rangeEnd: $0, watcher) }
        }
        // A change may have been published between the response to the client and the start of the subscription. The
        // watcher then reads it from history.
        move(watcher, to: watcher.nextRevision > deliveredRevision ? .synced : .unsynced)
        // Users may have changed between the check of the request and the start of the subscription.
        endIfRejected(watcher)
    }

    func remove(_ watcher: Watcher) {
        move(watcher, to: .detached)
        if let range = group(of: watcher) {
            if watcher.variant.withPrevious { previousCount -= 1 }
            memory.add(-(Self.watcherBytes + range.key.count + range.rangeEnd.count), for: watcher.stream.client)
        }
        if let token = watcher.token.take() { all.remove(token) }
        if watcherCount == 0 { deactivate() }
    }

    /// Called when a stream is writable again, with its stalled watchers.
    func resume(_ stalled: [Watcher]) {
        resuming += stalled
        if hasPassWork { schedulePass() }
    }

    private var hasPassWork: Bool { !behindEntries.isEmpty || !resuming.isEmpty }

    /// Lets some of the stalled watchers catch up. If all did at once, a step would visit all, and most would stall again.
    private func resumeSome() {
        for _ in 0..<Self.resumedPerPass {
            guard let watcher = resuming.popFirst() else { return resuming = [] }
            guard watcher.state == .stalled else { continue }
            if watcher.stream.takesEvents() { move(watcher, to: .unsynced) } else { watcher.stream.stalled(watcher) }
        }
    }

    private func activate() {
        guard !isActive, let subscriber else { return }
        isActive = true
        deliveredRevision = subscriber.activate()
    }

    private func deactivate() {
        isActive = false
        subscriber?.deactivate()
        backlog.removeAll { if case .waiter = $0 { false } else { true } }
    }

    /// The group that holds the watcher's range; nil after its removal.
    private func group(of watcher: Watcher) -> WatcherGroup<Watcher>? { watcher.token.flatMap(all.group) }

    private func move(_ watcher: Watcher, to state: Watcher.State) {
        guard let range = group(of: watcher) else { return }
        if watcher.state == .synced { syncedCount -= 1 }
        if let entry = behindEntries.removeValue(forKey: ObjectIdentifier(watcher)) { behind.remove(entry.token) }
        watcher.state = state
        switch state {
        case .synced: syncedCount += 1
        case .unsynced:
            let token = behind.add(key: range.key, rangeEnd: range.rangeEnd, watcher)
            behindEntries[ObjectIdentifier(watcher)] = (watcher, token)
            schedulePass()
        case .stalled: watcher.stream.stalled(watcher)
        case .detached: break
        }
    }

    // MARK: Live events

    /// Delivers the events that the bus has queued, then calls `body`. A progress response is sent from there, so that it covers
    /// everything that was acknowledged before the client asked.
    func drain(then body: (() -> Void)? = nil) {
        wantsEvents = true
        if let body { waitingForNextEvents.append(body) }
        if !isDelivering { deliverBacklog() }
    }

    /// Many watchers can make a few events costly, so the other clients of the loop get turns in between.
    private func deliverBacklog() {
        isDelivering = true
        let eventLoop = context.loop.eventLoop
        let end = eventLoop.now + Self.deliveryQuantum
        while let item = backlog.popFirst() ?? takeEvents() {
            if loadedItems == 0, previousCount > 0, context.reader.isCold, !loadPreviousValues(from: item) { return }
            loadedItems = max(0, loadedItems - 1)
            handle(item)
            guard backlog.isEmpty || eventLoop.now < end else {
                return context.loop.scheduler.add(to: context.loop.ownFlow) { [weak self] in self?.deliverBacklog() }
            }
        }
        isDelivering = false
    }

    /// Requests the previous values of the next events. If some are on the disk, it puts the item back, returns false and delivers
    /// the backlog later.
    private func loadPreviousValues(from item: BacklogItem) -> Bool {
        var revisions: [Revision] = []
        for next in [item] + backlog.prefix(RecordLoader.maxKeys) where revisions.count < RecordLoader.maxKeys {
            loadedItems += 1
            if case .event(.revision(let batch)) = next { revisions += previousRecords(in: batch, watchedIn: all) }
        }
        let request = { [loader = context.loader] in loader.request(revisions) }
        if request() { return true }
        backlog.prepend(item)
        context.loader.wait(until: request) { [weak self] in self?.deliverBacklog() }
        return false
    }

    private func previousRecords(in batch: EventBatch, watchedIn index: WatcherIndex<Watcher>) -> [Revision] {
        batch.events.prefix(Self.maxLoadedPerRevision).compactMap {
            batch.with($0.key, index.matches) ? $0.previous : nil
        }
    }

    /// Fills the backlog, and returns its first item. Until then the events stay in the subscriber's queue, which is bounded.
    private func takeEvents() -> BacklogItem? {
        guard exchange(&wantsEvents, with: false) else { return nil }
        if isActive, let delivery = subscriber?.take() {
            backlog += delivery.events.lazy.map(BacklogItem.event)
            if let gap = delivery.gap { backlog.append(.gap(gap)) }
        }
        backlog += exchange(&waitingForNextEvents, with: []).lazy.map(BacklogItem.waiter)
        return backlog.popFirst()
    }

    private func handle(_ item: BacklogItem) {
        switch item {
        case .event(.revision(let batch)):
            deliver(batch)
            deliveredRevision = max(deliveredRevision, batch.revision)
        case .event(.auth):
            // This event precedes all later changes, so a watcher that lost its permission receives none of them.
            for watcher in all.watchers { endIfRejected(watcher) }
        case .event: break
        case .gap(let gap):
            // The queue was full. The missing events are in the store, so the watchers catch up from there.
            for watcher in all.watchers where watcher.state == .synced && watcher.nextRevision <= gap.upperBound {
                // The watcher has received everything before the gap.
                watcher.nextRevision = max(watcher.nextRevision, gap.lowerBound)
                move(watcher, to: .unsynced)
            }
            deliveredRevision = max(deliveredRevision, gap.upperBound)
        case .waiter(let body): body()
        }
    }

    /// Ends a watcher whose user may no longer read its range.
    private func endIfRejected(_ watcher: Watcher) {
        guard let range = group(of: watcher) else { return }
        let key = range.key.array
        let rangeEnd = range.rangeEnd.array
        if let rejection = access.rejection(ofWatch: key, rangeEnd, by: watcher.caller) {
            watcher.stream.rejected(watcher, key: key, rangeEnd: rangeEnd, rejection)
        }
    }

    /// Ends the stream of a watcher that needs a damaged record. A client can resume it on another member. A watcher that
    /// needs too much memory would fail there too, so it is cancelled alone.
    private func fail(_ watcher: Watcher, _ error: RPCStatus) {
        let stream = watcher.stream
        if error.reason == .tooCostly { return stream.cancel(watcher, error) }
        remove(watcher)
        stream.fail(context.shown(error))
    }

    private func deliver(_ batch: EventBatch) {
        collectGroups(batch, all)
        if groups.isEmpty { return }
        var head = BatchHead(context, revision: batch.revision)
        for (group, events) in groups {
            // Sending may stall a watcher and change the group, so iterate over a copy.
            let watchers = group.watchers
            var encodings = EventEncodings()
            for watcher in watchers where watcher.state == .synced && watcher.nextRevision <= batch.revision {
                let payload: EventPayload?
                do throws(RPCStatus) {
                    payload = try encodings.payload(watcher.variant, batch: batch, events: events, context: context)
                } catch {
                    fail(watcher, error)
                    continue
                }
                if let payload, !offer(payload, &head, startingAt: batch.revision, to: watcher) { continue }
                watcher.nextRevision = batch.revision + 1
            }
        }
        groups.removeAll(keepingCapacity: true)
    }

    /// Sends a response, or stalls the watcher if its stream takes no more. It has received all events before `revision`.
    @inline(__always) private func offer(
        _ payload: EventPayload, _ head: inout BatchHead, startingAt revision: Int64, to watcher: Watcher
    ) -> Bool {
        guard watcher.stream.offer(watcher, &head, payload) else {
            watcher.nextRevision = revision
            move(watcher, to: .stalled)
            return false
        }
        eventsSent &+= UInt64(payload.eventCount)
        return true
    }

    /// Finds the groups that match a batch, each with the positions of its events.
    private func collectGroups(_ batch: EventBatch, _ index: WatcherIndex<Watcher>) {
        groups.removeAll(keepingCapacity: true)
        for (position, event) in batch.events.enumerated() {
            batch.with(event.key) { key in
                index.forEachGroup(matching: key) { group in
                    if group.mark < groups.count, groups[group.mark].group === group {
                        groups[group.mark].events.append(position)
                    } else {
                        group.mark = groups.count
                        groups.append((group, [position]))
                    }
                }
            }
        }
    }

    // MARK: Catching up

    private func schedulePass() {
        guard !isPassScheduled else { return }
        isPassScheduled = true
        context.loop.scheduler.add(to: context.loop.ownFlow) { [weak self] in self?.pass() }
    }

    /// Reads one step of history for all unsynced watchers together. Clients take turns: it begins with the oldest
    /// watcher of one client whose stream takes events. Reading for the others would be in vain, so they wait for `resume`.
    ///
    /// - Parameter waitsLeft: how often it may still wait for the disk.
    private func pass(waitsLeft: Int = WatchHub.maxWaitsPerPass) {
        isPassScheduled = false
        resumeSome()
        // After a wait, the turn still belongs to the same client.
        guard let from = nextRevisionToRead(advances: waitsLeft == Self.maxWaitsPerPass) else {
            if !resuming.isEmpty { schedulePass() }
            return joinCaughtUp()
        }
        let isCold = context.reader.isCold
        func waits(until request: @escaping () -> Bool) -> Bool {
            guard isCold, waitsLeft > 0, !request() else { return false }
            isPassScheduled = true
            context.loader.wait(until: request) { [weak self] in self?.pass(waitsLeft: waitsLeft - 1) }
            return true
        }
        if waits(until: { [context] in context.reader.prefetch(from: Revision(main: from, sub: 0), waits: false) }) {
            return
        }
        do throws(MVCCError) {
            var batches: [EventBatch] = []
            let next = try context.node.store.history(
                from: from, through: deliveredRevision, maxEvents: isCold ? RecordLoader.maxKeys : Self.eventsPerPass,
                maxBytes: Self.bytesPerPass, reader: context.reader, keys: behind.matches
            ) { batches.append($0) }
            if isCold, previousCount > 0 {
                let previous = batches.flatMap { previousRecords(in: $0, watchedIn: behind) }
                if waits(until: { [context] in context.loader.request(previous) }) { return }
            }
            var rest = batches[...]
            while !rest.isEmpty { deliverHistory(takingFrom: &rest, since: from) }
            for (watcher, _) in behindEntries.values where (from..<max(from, next)).contains(watcher.nextRevision) {
                watcher.nextRevision = next
            }
        } catch {
            if case .compacted(let compactRevision) = error {
                for watcher in sortedBehind(where: { $0 < compactRevision }) {
                    watcher.stream.compacted(watcher, key: group(of: watcher)?.key.array ?? [], compactRevision)
                }
            } else {
                // The key of a damaged record is not certain, so no watcher can skip it.
                for watcher in sortedBehind(where: { $0 == from }) { fail(watcher, RPCStatus(error)) }
            }
        }
        joinCaughtUp()
        if hasPassWork { schedulePass() }
    }

    private func nextRevisionToRead(advances: Bool) -> Int64? {
        var oldest: [String: Int64] = [:]
        for (watcher, _) in behindEntries.values
        where watcher.nextRevision <= deliveredRevision && watcher.stream.takesEvents() {
            let client = watcher.stream.client.name
            oldest[client] = min(oldest[client] ?? .max, watcher.nextRevision)
        }
        if !advances, let revision = oldest[lastCaughtUp] { return revision }
        guard let client = oldest.keys.filter({ $0 > lastCaughtUp }).min() ?? oldest.keys.min() else { return nil }
        lastCaughtUp = client
        return oldest[client]
    }

    /// The events of one revision that concern a group of watchers.
    private typealias Match = (batch: EventBatch, events: [Int])

    /// Delivers the first batches and removes them. Watchers that need events before `revision` get none.
    private func deliverHistory(takingFrom batches: inout ArraySlice<EventBatch>, since revision: Int64) {
        var found: [(watchers: [Watcher], matches: [Match])] = []
        var positions: [ObjectIdentifier: Int] = [:]
        var count = 0
        while count < Self.maxCollectedMatches, let batch = batches.popFirst() {
            collectGroups(batch, behind)
            count += groups.count
            for (group, events) in groups {
                let position = positions[ObjectIdentifier(group)] ?? found.count
                if position == found.count {
                    positions[ObjectIdentifier(group)] = position
                    found.append((group.watchers.filter { $0.nextRevision >= revision }, []))
                }
                found[position].matches.append((batch, events))
            }
        }
        groups.removeAll(keepingCapacity: true)
        for case (var watchers, let matches) in found {
            while let variant = watchers.first?.variant {
                deliverHistory(matches, variant, to: watchers.filter { $0.variant == variant })
                watchers.removeAll { $0.variant == variant }
            }
        }
    }

    /// Encodes the events once for all watchers, and only as far as one of them takes them.
    private func deliverHistory(_ matches: [Match], _ variant: EventVariant, to watchers: [Watcher]) {
        var watchers = watchers
        var merged = MergedEvents()
        func flush() {
            send(merged, to: watchers)
            merged = MergedEvents()
            watchers.removeAll { $0.state != .unsynced }
        }
        for (batch, events) in matches where watchers.contains(where: { $0.nextRevision <= batch.revision }) {
            do throws(RPCStatus) {
                guard let payload = try EventEncodings.encode(variant, batch, events, context) else { continue }
                if !merged.hasRoom(for: payload) { flush() }
                merged.append(payload, revision: batch.revision)
            } catch {
                flush()
                for watcher in watchers where watcher.nextRevision <= batch.revision { fail(watcher, error) }
            }
        }
        flush()
    }

    private func send(_ merged: MergedEvents, to watchers: [Watcher]) {
        guard let last = merged.lastRevision else { return }
        var head = BatchHead(context, revision: last)
        for watcher in watchers where watcher.state == .unsynced {
            guard let (payload, first) = merged.events(from: watcher.nextRevision) else { continue }
            if offer(payload, &head, startingAt: first, to: watcher) { watcher.nextRevision = last + 1 }
        }
    }

    private func joinCaughtUp() {
        for watcher in sortedBehind(where: { $0 > deliveredRevision }) {
            move(watcher, to: .synced)
        }
    }

    /// The unsynced watchers whose next revision passes a test.
    private func sortedBehind(where isIncluded: (Int64) -> Bool) -> [Watcher] {
        behindEntries.values.compactMap { isIncluded($0.watcher.nextRevision) ? $0.watcher : nil }.sorted {
            $0.nextRevision != $1.nextRevision
                ? $0.nextRevision < $1.nextRevision : $0.id < $1.id
        }
    }
}
