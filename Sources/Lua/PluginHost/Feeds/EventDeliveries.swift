// Delivers events to `on_event` hooks, in revision order and at least once.
//
// The position of a feed advances after its plugin has accepted a batch and the plugin's sinks are flushed. Positions
// are saved once a second, after the sinks are durable: files are synced, and other systems have received their lines.
// So a crash can repeat events but not lose them. Every member runs its own feeds with its own sinks. If the binding asks
// for it, only the leader delivers, and the others follow its positions (ChangeFeed.swift).

import DequeModule
import Glibc
import Logging
import MoonraftBase
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftStateMachine
import MoonraftThreads

/// Delivers events to the plugins that want them. Confined to the plugin thread.
final class EventDeliveries {
    private let source: FeedSource
    private let positions: FeedPositions
    private let shared: SharedFeeds
    private let node: Node
    private var isLeader = false
    private let logger: Logger
    private var feeds: [ChangeFeed] = []
    /// Events without a revision, oldest first. History does not contain them. When there are more than
    /// ``maxClusterEvents``, the oldest are dropped.
    private var clusterEvents: Deque<HookEvent> = []
    /// The numbers of the first event in `clusterEvents` and of the next event to come, counted from the start of the
    /// process.
    private var firstClusterEvent: UInt64 = 0
    private var nextClusterEvent: UInt64 = 0
    private(set) var droppedEvents: UInt64 = 0
    /// Positions of feeds that are not running, by the id of their binding.
    private var parked: [String: Int64] = [:]
    private var origins: FeedOrigins
    private let restore: RestoreGap
    /// The revision at the start. A feed that was activated up to here comes with the data.
    private let firstRevision: Int64
    private var hasBegun = false
    private var isStored = false
    private var isStoreBroken = false
    private static let maxClusterEvents = 1_024
    /// The maximum number of removed bindings whose positions are kept.
    private static let maxRemoved = 64

    init(
        node: Node, shared: SharedFeeds, sinkDirectory: String, logger: Logger,
        fatal: @escaping FatalHandler
    ) {
        restore = RestoreGap(node.peerInfo.lineage ?? LineageSummary())
        firstRevision = node.store.currentRevision
        self.node = node
        self.shared = shared
        source = FeedSource(node: node, fatal: fatal)
        positions = FeedPositions(directory: sinkDirectory, clusterID: node.clusterID)
        self.logger = logger
        var isFirstRun = false
        do throws(SinkError) {
            let stored = try positions.read()
            isFirstRun = stored == nil
            parked = stored ?? [:]
        } catch {
            logger.error(
                "cannot read the positions of change feeds: they start again at the oldest revision",
                metadata: ["error": "\(error.message)"])
            isStoreBroken = true
        }
        // The data of a member that has never run with this sink directory comes from elsewhere, such as a backup. Feeds do not
        // deliver it.
        origins = FeedOrigins(floor: isFirstRun ? node.store.currentRevision : 0)
        if restore.isNew { parked = parked.mapValues { _ in 1 } }
        // A member that starts without its database gets all of it back.
        if let revision = node.trustedRevision { moveBack(to: revision + 1) }
    }

    /// A position ahead of the store may come from data that was removed, and the feed would miss the changes up to
    /// there. If the member only has to catch up, the feed repeats some events, which does no harm.
    private func moveBack(to next: Int64) {
        for (id, saved) in parked where saved > next {
            // Meaning: The member has fewer revisions than the feed has delivered, which is harmless if it only has to
            // catch up. If the cluster was bootstrapped again, event ids repeat, so receivers must forget the old ones.
            logger.warning(
                "the position of a change feed is ahead of the store; it continues with the next change",
                metadata: ["plugin": "\(id)", "position": "\(saved)", "revision": "\(next - 1)"])
            parked[id] = next
        }
    }

    /// Starts the feeds of a plugin set. A known feed continues at its position; a new one starts after `revision`, or
    /// after its activation if it belongs to the set of `cluster`.
    func begin(_ plugins: EventHooks, after revision: Int64, cluster: PluginState) {
        let activated = origins.start(plugins.set.shared?.activation ?? 0, of: cluster)
        source.skip(through: revision)
        // Lines that other systems have not received may be lost with the old sinks.
        for feed in feeds { parked[feed.statistics.id] = feed.durable }
        let known = feeds
        feeds = plugins.subscribers.map { subscriber in
            let origin = plugins.set.own.contains { $0.id == subscriber.id } ? nil : activated[subscriber.id]
            let isRestored = restore.isNew && (origin.map { $0 <= firstRevision } ?? !hasBegun)
            let start =
                parked.removeValue(forKey: subscriber.id)
                ?? (isStoreBroken || isRestored ? 1 : (origin ?? revision) + 1)
            let old = known.first { $0.statistics.id == subscriber.id }
            return ChangeFeed(
                index: subscriber.index,
                statistics: old?.statistics
                    ?? FeedStatistics(
                        id: subscriber.id, isCritical: plugins.set.plugins[subscriber.index].manifest.isCritical),
                position: FeedPosition(revision: start), durable: start,
                remotes: plugins.deliveries(subscriber.index),
                isShared: plugins.set.plugins[subscriber.index].match.leader ?? false,
                clusterEvent: old?.clusterEvent ?? nextClusterEvent)
        }
        // A feed may have run only while this member was down. If it returns, it must not skip the changes since then.
        for (id, origin) in activated where parked[id] == nil {
            if !plugins.set.plugins.contains(where: { $0.id == id && $0.binding.mode != .off }) {
                parked[id] = origin + 1
            }
        }
        hasBegun = true
        forgetOldFeeds(plugins)
        isStoreBroken = false
        isStored = false
        // Save a new feed before its first event. Otherwise a crash would lose the events until then.
        store(plugins)
    }

    /// Keeps the positions of bindings that are disabled, and of the last ones that were removed. A binding that moves
    /// from a file to the cluster's set is briefly unbound, and must not lose the changes of that time.
    private func forgetOldFeeds(_ plugins: EventHooks) {
        let removed = parked.filter { id, _ in !plugins.set.plugins.contains { $0.id == id } }
        for (id, _) in removed.sorted(by: { ($0.value, $0.key) > ($1.value, $1.key) }).dropFirst(Self.maxRemoved) {
            parked[id] = nil
        }
    }

    // MARK: - Events

    func take(_ delivery: EventDelivery) {
        for event in delivery.events {
            if case .revision(let batch) = event {
                source.take(batch)
            } else if let clusterEvent = source.clusterEvent(event, number: nextClusterEvent) {
                clusterEvents.append(clusterEvent)
                nextClusterEvent += 1
            }
        }
        if let gap = delivery.gap { source.skip(through: gap.upperBound) }
        let surplus = max(0, clusterEvents.count - Self.maxClusterEvents)
        clusterEvents.removeFirst(surplus)
        firstClusterEvent += UInt64(surplus)
        droppedEvents += UInt64(surplus + delivery.droppedEvents)
        for i in feeds.indices {
            let next = max(feeds[i].clusterEvent, firstClusterEvent)
            feeds[i].droppedEvents += next - feeds[i].clusterEvent + UInt64(delivery.droppedEvents)
            feeds[i].clusterEvent = next
        }
    }

    /// The time of the next delivery; `.distantFuture` if all feeds are up to date or wait for their sinks.
    var due: Instant { feeds.lazy.filter { self.canDeliver($0) }.map(\.pace.retryAt).min() ?? .distantFuture }

    private func canDeliver(_ feed: ChangeFeed) -> Bool {
        hasMore(feed) && !feed.isHeldUp && (isLeader || !feed.isShared)
    }

    private func hasMore(_ feed: ChangeFeed) -> Bool {
        feed.record != nil || feed.clusterEvent < nextClusterEvent || hasRevisions(for: feed)
            || feed.droppedEvents > 0
    }

    /// A member that has started inside an import may have only a part of its newest revision.
    private func hasRevisions(for feed: ChangeFeed) -> Bool {
        feed.position.revision <= source.published && !node.store.isSealed
    }

    /// Delivers at most one batch to each feed that is due, because requests may wait for audit records on this thread.
    ///
    /// - Returns: whether any feed was due.
    func deliver(to plugins: EventHooks) -> Bool {
        let now = Instant.now
        follow()
        let due = feeds.indices.filter { feeds[$0].pace.retryAt <= now && canDeliver(feeds[$0]) }
        if due.isEmpty { return false }
        for i in due {
            deliver(to: plugins, &feeds[i])
            // After a failed reload, a sink may open later than its feed has begun.
            for remote in plugins.deliveries(feeds[i].index) where !feeds[i].remotes.contains(where: { $0 === remote })
            {
                feeds[i].remotes.append(remote)
            }
            note(&feeds[i], now)
        }
        source.forget(before: feeds.map(\.position.revision).min() ?? .max)
        let wanted = max(firstClusterEvent, feeds.map(\.clusterEvent).min() ?? nextClusterEvent)
        clusterEvents.removeFirst(Int(wanted - firstClusterEvent))
        firstClusterEvent = wanted
        return true
    }

    /// Advances leader-only feeds to the leader's positions, and detects when this member becomes the leader.
    private func follow() {
        let leader = MemberID(node.status.leader.load(ordering: .relaxed))
        let wasLeader = isLeader
        isLeader = leader == node.memberID
        if isLeader || !feeds.contains(where: \.isShared) { return }
        if wasLeader {
            // Old lines must not arrive after those of the next leader.
            for i in feeds.indices where feeds[i].isShared {
                feeds[i].remotes.forEach { $0.clear() }
                feeds[i].rewind()
            }
        }
        let reached = shared.positions(of: leader, term: node.status.term.load(ordering: .relaxed))
        for i in feeds.indices where feeds[i].isShared {
            feeds[i].clusterEvent = nextClusterEvent
            feeds[i].droppedEvents = 0
            guard let revision = reached[feeds[i].statistics.id], revision != feeds[i].position.revision else {
                continue
            }
            feeds[i].durable = revision
            feeds[i].rewind()
            isStored = false
        }
    }

    private func deliver(to plugins: EventHooks, _ feed: inout ChangeFeed) {
        if let record = feed.record {
            let outcome = plugins.deliver([record], to: feed.index)
            switch next(&feed, outcome, 1, isRecord: true) {
            case .again: return
            case .goOn: break
            case .skip: log(feed, "a plugin rejected the notice about missing events", record)
            }
            feed.record = nil
            return
        }
        if feed.droppedEvents > 0 {
            let dropped = exchange(&feed.droppedEvents, with: 0)
            feed.record = source.overflow(dropped, before: feed.clusterEvent, at: feed.position.revision)
            return
        }
        feed.clusterEvent = max(feed.clusterEvent, firstClusterEvent)
        if feed.clusterEvent < nextClusterEvent {
            let start = Int(feed.clusterEvent - firstClusterEvent)
            let batch = Array(clusterEvents[start..<min(clusterEvents.count, start + feed.pace.events)])
            switch next(&feed, plugins.deliver(batch, to: feed.index), batch.count) {
            case .again: return
            case .goOn: feed.clusterEvent += UInt64(batch.count)
            case .skip:
                log(feed, "skipped an event because the plugin's hook fails on it", batch[0])
                feed.statistics.skipped += 1
                feed.clusterEvent += 1
            }
            return
        }
        if feed.position.revision == 1, restore.exists {
            guard let gap = restore.revisions(node.peerInfo.lineage?.identity ?? Lineage()) else {
                return feed.pace.pause(now: Instant.now)
            }
            announceRestore(of: gap, to: &feed)
            feed.position = FeedPosition(revision: gap.upperBound + 1)
            return
        }
        let request = FeedRequest(limit: feed.pace.events, hasOldValues: plugins.wantsOldValues(feed.index)) {
            [index = feed.index] in plugins.wants($0, index)
        }
        let batch = source.read(from: feed.position, request)
        if let gap = batch.gap {
            let record = source.gap(gap, batch.isGapDamaged ? "damaged" : "compacted")
            if batch.isGapDamaged {
                log(feed, "skipped events because a record is damaged", record)
            } else {
                log(feed, "events were compacted before a plugin received them", record)
            }
            feed.statistics.gaps += 1
            feed.record = record
        } else if !batch.events.isEmpty {
            switch next(&feed, plugins.deliver(batch.events, to: feed.index), batch.events.count) {
            case .again: return
            case .goOn: break
            case .skip:
                let event = batch.events[0]
                let record = source.gap(event.revision...event.revision, sub: event.sub, "skipped")
                log(feed, "skipped an event because the plugin's hook fails on it", event)
                feed.statistics.skipped += 1
                feed.record = record
            }
        } else if batch.next == feed.position {
            feed.pace.pause(now: Instant.now)
        }
        feed.position = batch.next
    }

    private func announceRestore(of revisions: ClosedRange<Int64>, to feed: inout ChangeFeed) {
        logger.warning(
            "a change feed reports a gap, because the cluster may have lost changes",
            metadata: ["plugin": "\(feed.statistics.id)", "revision": "\(revisions.upperBound)"])
        feed.statistics.gaps += 1
        var gap = source.gap(revisions, "restored")
        // Receivers drop ids that they know, and the same backup may be restored again.
        gap.id += ".\(timeSince1970().wholeMilliseconds)"
        feed.record = gap
    }

    private func next(_ feed: inout ChangeFeed, _ outcome: FeedOutcome, _ count: Int, isRecord: Bool = false)
        -> FeedPacer.Step
    {
        let step = feed.pace.next(after: outcome, of: count, isRecord: isRecord, now: Instant.now)
        if step == .again { feed.statistics.retries += 1 }
        return step
    }

    private func log(_ feed: ChangeFeed, _ message: String, _ event: HookEvent) {
        var metadata: Logger.Metadata = ["plugin": "\(feed.statistics.id)", "event": "\(event.type) \(event.id)"]
        for (name, value) in event.fields {
            if let number = value.integer { metadata[name] = "\(number)" }
        }
        if let problem = feed.pace.problem ?? feed.statistics.problem { metadata["error"] = "\(problem)" }
        logger.error("\(message)", metadata: metadata)
    }

    // MARK: - Statistics

    private func note(_ feed: inout ChangeFeed, _ now: Instant) {
        if feed.isShared && !isLeader {
            feed.statistics.behind = 0
            feed.statistics.secondsBehind = 0
            feed.statistics.problem = nil
            feed.behindSince = nil
            return
        }
        let problem = feed.remotes.lazy.compactMap { remote in remote.state.problem.map { "\(remote.name): \($0)" } }
            .first
        // While a receiver is unreachable, its backlog counts as not delivered.
        let reached = problem == nil ? feed.position.revision : feed.durable
        feed.statistics.behind = max(0, source.published - reached + 1)
        if hasMore(feed) || feed.statistics.behind > 0 {
            if feed.behindSince == nil { feed.behindSince = now }
        } else {
            feed.behindSince = nil
        }
        feed.statistics.secondsBehind = feed.behindSince.map { (now - $0).inSeconds } ?? 0
        feed.statistics.problem =
            feed.pace.problem == nil ? problem : "the plugin does not take the events; see the log"
        if let reason = feed.pace.problem, !feed.isWaitLogged {
            // Meaning: The plugin does not take its events, and gets them again. See the [runbook](runbook.md#a-change-feed-is-behind).
            logger.warning("change feed waits", metadata: ["plugin": "\(feed.statistics.id)", "reason": "\(reason)"])
        }
        // It is logged again only after the feed has caught up.
        feed.isWaitLogged = feed.pace.problem != nil || (feed.isWaitLogged && feed.behindSince != nil)
        if feed.pace.isStopped != feed.isStopLogged {
            feed.isStopLogged = feed.pace.isStopped
            let state =
                feed.isStopLogged ? "change feed stopped: its hook fails on every event" : "change feed continues"
            logger.log(
                level: feed.isStopLogged ? .error : .info, "\(state)",
                metadata: ["plugin": "\(feed.statistics.id)", "revision": "\(feed.position.revision)"])
        }
    }

    /// Statistics as of now.
    func statistics() -> [FeedStatistics] {
        let now = Instant.now
        for i in feeds.indices { note(&feeds[i], now) }
        return feeds.map(\.statistics)
    }

    // MARK: - Positions

    /// Gives other systems time to receive the backlog, so a restart repeats nothing.
    ///
    /// - Parameter progress: called repeatedly, so the watchdog does not treat this wait as a stall.
    func finish(_ plugins: EventHooks, before deadline: Instant, progress: () -> Void) {
        store(plugins)
        func isWaiting(_ feed: ChangeFeed) -> Bool {
            feed.unfinished != feed.durable && feed.remotes.allSatisfy { $0.state.problem == nil }
        }
        while feeds.contains(where: isWaiting), Instant.now < deadline {
            usleep(5_000)
            progress()
            store(plugins)
        }
    }

    /// Saves the positions of the feeds. Call this about once a second and before the sinks are closed.
    func store(_ plugins: EventHooks) {
        for i in feeds.indices where feeds[i].unfinished != feeds[i].durable {
            if let problem = plugins.makeDurable(feeds[i].index) {
                // Data that was flushed since the last save may be lost, so deliver those events again.
                logger.error(
                    "change feed restarts from its last saved position",
                    metadata: ["plugin": "\(feeds[i].statistics.id)", "error": "\(problem)"])
                feeds[i].rewind()
                continue
            }
            if let underway = feeds[i].underway, underway.ticket.isSettled {
                feeds[i].durable = underway.revision
                feeds[i].underway = nil
                isStored = false
            }
            guard feeds[i].underway == nil else { continue }
            let ticket = SinkTicket(feeds[i].remotes.filter(\.isVolatile))
            if ticket.isSettled {
                feeds[i].durable = feeds[i].unfinished
                isStored = false
            } else {
                feeds[i].underway = (feeds[i].unfinished, ticket)
            }
        }
        if isLeader {
            let delivered = feeds.filter(\.isShared).map { (id: $0.statistics.id, revision: $0.durable) }
            shared.share(delivered, term: node.status.term.load(ordering: .relaxed))
        }
        // Without feeds, the file still tells the next start that it is not the first.
        if isStored { return }
        let rows = feeds.map { (id: $0.statistics.id, revision: $0.durable) } + parked.map { (id: $0, revision: $1) }
        do throws(SinkError) {
            try positions.write(rows.sorted { $0.id < $1.id })
            isStored = true
            isStoreBroken = false
        } catch {
            if !isStoreBroken {
                logger.error("cannot save the positions of change feeds", metadata: ["error": "\(error.message)"])
            }
            isStoreBroken = true
        }
    }
}
