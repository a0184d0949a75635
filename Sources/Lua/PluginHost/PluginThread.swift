// The thread for hooks that run outside of requests: audit, on_event, metrics_collect, health.

import Glibc
import Logging
import MoonraftBase
import MoonraftLogging
import MoonraftMVCC
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftStateMachine
import MoonraftThreads
import Synchronization

/// Statistics of the plugin thread, for metrics.
package struct PluginThreadStatistics: Sendable {
    var auditDropped: UInt64 = 0
    var auditGaps: UInt64 = 0
    var auditRejections: UInt64 = 0
    var droppedEvents: UInt64 = 0
    package var feeds: [FeedStatistics] = []
    var isAuditFailing = false
    var stallSeconds = 0.0
}

/// Runs the ``EventHooks`` of all plugins on one thread.
package final class PluginThread: Sendable {
    private enum Job: Sendable {
        /// Records for which no request waits.
        case records([AuditRecord], bytes: Int)
        /// Encoded lines of such records, for plugins that leave the encoding to the event loops.
        case lines(AuditLines)
        /// A record that a request waits for.
        case record(AuditRecord, @Sendable (RPCStatus?) -> Void)
        /// A record that the node made itself.
        case own(AuditRecord)
        case events
        case collect(@Sendable () -> Void)
        /// The callback gets nil, or the reason why the old set continues. It returns false if the new set is no longer
        /// wanted. An outdated set is skipped, and the callback gets nil.
        case replace(
            Handover<EventHooks>, PolicyChange, isOutdated: @Sendable () -> Bool, done: @Sendable (String?) -> Bool)
        case stop
    }

    /// Waiting jobs. ``maxQueuedBytes`` limits their size, too. At a limit, best-effort audit records are dropped and
    /// counted, and requests that need a required record are rejected.
    private let jobs = Mailbox<Job>(capacity: 65_536)
    package let nodeAudit: NodeAudit
    package let watchdog: PluginWatchdog
    private let node: Node
    private let sharedFeeds: SharedFeeds
    private let auditReports: AuditReports
    private let sinkDirectory: String
    private let reserve: AuditReserve
    /// The prefix of request ids in the log.
    private let idPrefix: String
    private let logger: Logger
    private let fatal: FatalHandler
    private let thread = Mutex<OwnedThread?>(nil)
    private let problem = Mutex<String?>(nil)
    private let counters = Mutex(PluginThreadStatistics())
    private let rejectionLines = Mutex(LogRateLimit())
    private let cluster = Mutex(PluginState())
    private let subscriber: EventSubscriber

    /// Bytes in waiting records, and their limit.
    private let queuedBytes = Atomic<Int>(0)
    private static let maxQueuedBytes = 64 << 20
    /// If more bytes wait, the thread does not pause to collect further records.
    private static let maxNapBytes = 4 << 20
    /// How long the thread pauses after a write. Records for which no request waits collect during this time, so that
    /// one wake-up and one write serve all of them.
    private static let napTime: Duration = .milliseconds(10)
    private static let tickInterval: Duration = .seconds(1)
    /// How long a stop waits for other systems to receive events.
    private static let finishTimeout: Duration = .seconds(2)
    private static let notActivated = RPCStatus.auditFailure(of: "audit", "the plugins of the cluster have not started")

    package init(
        node: Node, sharedFeeds: SharedFeeds, auditReports: AuditReports, sinkDirectory: String, idPrefix: String,
        startID: String, watchdog: PluginWatchdog, logger: Logger, fatal: @escaping FatalHandler
    ) {
        self.watchdog = watchdog
        self.node = node
        nodeAudit = NodeAudit(node, startID: startID)
        self.sharedFeeds = sharedFeeds
        self.auditReports = auditReports
        self.idPrefix = idPrefix
        self.sinkDirectory = sinkDirectory
        reserve = AuditReserve(directory: sinkDirectory)
        self.logger = logger
        self.fatal = fatal
        let jobs = jobs
        subscriber = EventSubscriber(
            maxEvents: 8_192, maxBytes: node.options.memory.events, startRevision: node.store.currentRevision,
            isActive: false,
            notify: {
                // If the queue is full, the thread is awake and checks for events anyway. Not urgent, because events
                // may collect while it pauses.
                _ = jobs.offer(.events, urgent: false)
            })
        node.bus.add(subscriber)
    }

    /// Builds the VMs on the calling thread, so that an error stops the start of the node, then starts the thread.
    package func start(_ set: PluginSet) throws {
        let view = try PolicyStoreView(node)
        let plugins = try prepare(set).value
        try plugins.start(storeView: view)
        fillReserve(plugins)
        let deliveries = EventDeliveries(
            node: node, shared: sharedFeeds, sinkDirectory: sinkDirectory, logger: logger,
            fatal: fatal)
        watch(plugins, deliveries)
        let recovery = try AuditRecovery(node, nodeAudit, auditReports, set, logger: logger)
        recovery.begin(plugins)
        let box = Handover((plugins: plugins, deliveries: deliveries, recovery: recovery, view: view))
        let handle = OwnedThread(name: "plugins") { [self] in
            run(box.value.plugins, box.value.deliveries, box.value.recovery, box.value.view)
        }
        thread.withLock { $0 = handle }
    }

    /// Builds the VMs of a set on the calling thread, so that no request waits for their `init`.
    func prepare(_ set: PluginSet) throws(PluginError) -> Handover<EventHooks> {
        let jobs = jobs
        return Handover(try EventHooks(preparing: set, onSinkCapacity: { _ = jobs.offer(.events, urgent: false) }))
    }

    /// Returns false if the thread is stalled. The records that wait for it are then lost.
    package func stop() -> Bool {
        jobs.post(.stop)
        return thread.withLock { $0 }?.join(until: { watchdog.stall != nil }) ?? true
    }

    // MARK: From other threads

    /// Queues records for which no request waits.
    package func audit(_ records: [AuditRecord], bytes: Int) {
        if !offer(.records(records, bytes: bytes), bytes: bytes) {
            counters.withLock { $0.auditDropped += UInt64(records.count) }
        }
    }

    /// Queues lines of records for which no request waits.
    package func audit(_ lines: AuditLines) {
        if !offer(.lines(lines), bytes: lines.heldBytes) {
            counters.withLock { $0.auditDropped += UInt64(lines.count) }
        }
    }

    /// Queues a record that the node made itself.
    func audit(own record: AuditRecord) {
        if !jobs.offer(.own(record)) { counters.withLock { $0.auditDropped += 1 } }
    }

    /// Queues a record for which a request waits. `done` runs on the plugin thread. It gets nil once the record is
    /// written, or the status for the client. Call ``hurry()`` after the last record of a group.
    package func audit(_ record: AuditRecord, _ done: @escaping @Sendable (RPCStatus?) -> Void) -> Bool {
        offer(.record(record, done), bytes: record.byteCount)
    }

    /// Ends the pause in which the thread collects records.
    package func hurry() { jobs.hurry() }

    /// Counts and logs a request that is rejected because its audit record could not be written.
    package func noteRejection(_ record: AuditRecord, _ reason: String) {
        counters.withLock { $0.auditRejections += 1 }
        let now = Instant.now.uptime.inSeconds
        guard let dropped = rejectionLines.withLock({ $0.take(now: now) }) else { return }
        var metadata: Logger.Metadata = [
            "hook": "audit", "rpc": "\(record.request.rpc.name)", "user": "\(record.identity.user)",
            "peer": "\(record.identity.peer)", "reason": "\(reason)", "id": "\(idPrefix)\(record.id)",
        ]
        if let key = record.request.ops.first?.key {
            metadata["key"] = "\(String(decoding: key.prefix(128), as: UTF8.self))"
        }
        if dropped > 0 { metadata["lines_left_out"] = "\(dropped)" }
        logger.warning("request rejected", metadata: metadata)
    }

    /// - Parameter bytes: the size of the job's records.
    private func offer(_ job: Job, bytes: Int) -> Bool {
        let queued = queuedBytes.load(ordering: .relaxed)
        if queued > Self.maxQueuedBytes { return false }
        guard jobs.offer(job, urgent: queued > Self.maxNapBytes) else { return false }
        queuedBytes.add(bytes, ordering: .relaxed)
        return true
    }

    func collectMetrics(_ done: @escaping @Sendable () -> Void) -> Bool {
        jobs.offer(.collect(done))
    }

    /// Takes the plugins of the cluster. Call it before their set replaces the current one, because its feeds begin at
    /// the revision of the activation.
    func follow(_ cluster: PluginState) { self.cluster.withLock { $0 = cluster } }

    /// Replaces the plugin set. If that fails, the old one continues. `failed` then gets the error, on the plugin thread.
    func replace(
        _ plugins: Handover<EventHooks>, _ change: PolicyChange, failed: @escaping @Sendable (String) -> Void
    ) {
        jobs.post(
            .replace(
                plugins, change, isOutdated: { false },
                done: { problem in
                    problem.map(failed)
                    return true
                }))
    }

    /// Replaces the plugin set and waits. If that fails or the thread stalls, the old one continues, and this throws.
    ///
    /// - Parameter isOutdated: the thread asks it just before the switch, and keeps its set if the answer is true.
    func replace(
        _ plugins: Handover<EventHooks>, _ change: PolicyChange, unless isOutdated: @escaping @Sendable () -> Bool
    ) throws {
        let replacement = Replacement()
        jobs.post(.replace(plugins, change, isOutdated: isOutdated, done: replacement.finish))
        while replacement.isPending {
            usleep(1_000)
            if let stall = watchdog.stall { _ = replacement.finish(stall) }
        }
        if let problem = replacement.problem { throw PolicyError(description: problem) }
    }

    /// The first result counts: that of the plugin thread, or the stall that the waiting thread has seen.
    private final class Replacement: Sendable {
        private let state = Mutex((isPending: true, problem: String?.none))

        var isPending: Bool { state.withLock { $0.isPending } }
        var problem: String? { state.withLock { $0.problem } }

        /// Returns whether this is the first result.
        @Sendable func finish(_ problem: String?) -> Bool {
            state.withLock { state in
                guard state.isPending else { return false }
                state = (false, problem)
                return true
            }
        }
    }

    /// The problem that a critical plugin reports; nil if there is none.
    package var criticalProblem: String? { problem.withLock { $0 } }
    package var statistics: PluginThreadStatistics { counters.withLock { $0 } }

    // MARK: The thread

    private func run(
        _ first: EventHooks, _ deliveries: EventDeliveries, _ recovery: AuditRecovery, _ view: PolicyStoreView
    ) {
        var plugins = first
        var batch: [Job] = []
        var receipts: [Receipt] = []
        var isStopping = false
        // Requests use an activated set before this thread has switched to it. If that fails, the hooks here are not those
        // that must record these requests.
        var hasMissedActivation = false
        var nextTick = Instant.now + Self.tickInterval
        while true {
            watchdog.beginWaiting()
            jobs.take(
                into: &batch, deadline: recovery.isDue(plugins) ? .now : min(nextTick, deliveries.due))
            var taken = 0
            for job in batch {
                // It only wakes the thread, and must not split the records into two syncs.
                if case .events = job { continue }
                watchdog.begin(.audit)
                if let bytes = audit(job, plugins, hasMissedActivation: hasMissedActivation, &receipts) {
                    taken += bytes
                    continue
                }
                if taken > 0 { finishAudit(plugins, &receipts) }
                switch job {
                case .records, .lines, .record, .events: break
                case .own(let record): write([record], plugins)
                case .collect(let done):
                    watchdog.begin(.metrics)
                    plugins.run(.metricsCollect)
                    publish(deliveries)
                    done()
                case .replace(_, _, let isOutdated, let done) where isOutdated(): _ = done(nil)
                case .replace(let new, let change, _, let done):
                    watchdog.begin(.reload)
                    deliveries.store(plugins)
                    plugins = replace(plugins, by: new.value, change, view, done)
                    hasMissedActivation = plugins.set.shared?.activation != new.value.set.shared?.activation
                    watch(plugins, deliveries)
                    recovery.begin(plugins)
                    // Only now does the new set listen.
                    if plugins === new.value { node.bus.publish([.plugin(.loaded)]) }
                case .stop: isStopping = true
                }
            }
            if taken > 0 {
                finishAudit(plugins, &receipts)
                queuedBytes.subtract(taken, ordering: .relaxed)
            }
            if isStopping {
                watchdog.begin(.maintenance)
                deliveries.finish(plugins, before: Instant.now + Self.finishTimeout) {
                    watchdog.begin(.maintenance)
                }
                writeSummaries(plugins, isLast: true)
                recovery.stop(plugins)
                return plugins.shutdown()
            }
            if recovery.isDue(plugins) {
                watchdog.begin(.audit)
                write(recovery.nextRecords(plugins), plugins)
            }
            watchdog.begin(.events)
            deliveries.take(subscriber.take())
            let hasDelivered = deliveries.deliver(to: plugins)
            let now = Instant.now
            if now >= nextTick {
                nextTick = now + Self.tickInterval
                watchdog.begin(.maintenance)
                tick(plugins)
                recovery.tick(plugins)
                deliveries.store(plugins)
                publish(deliveries)
            }
            batch.removeAll(keepingCapacity: true)
            if taken > 0 || hasDelivered {
                jobs.nap(until: min(now + Self.napTime, nextTick, deliveries.due))
            }
        }
    }

    /// Passes the records of a job to the hooks.
    ///
    /// - Returns: the size of the records; nil if the job is of another kind.
    private func audit(
        _ job: Job, _ plugins: EventHooks, hasMissedActivation: Bool, _ receipts: inout [Receipt]
    ) -> Int? {
        switch job {
        case .records(let records, let bytes):
            if hasMissedActivation && !plugins.takesSeenRecords {
                counters.withLock { $0.auditDropped += UInt64(records.count) }
            }
            for record in records { audit(record, plugins, &receipts) }
            return bytes
        case .lines(let lines):
            let dropped = plugins.write(lines)
            if hasMissedActivation { counters.withLock { $0.auditDropped += UInt64(dropped) } }
            return lines.heldBytes
        case .record(let record, let done) where hasMissedActivation:
            done(Self.notActivated)
            return record.byteCount
        case .record(let record, let done):
            audit(record, plugins, &receipts, waiting: done)
            return record.byteCount
        case .own, .events, .collect, .replace, .stop: return nil
        }
    }

    private func audit(
        _ record: AuditRecord, _ plugins: EventHooks, _ receipts: inout [Receipt],
        waiting: (@Sendable (RPCStatus?) -> Void)? = nil
    ) {
        func runHooks(_ receipts: inout [Receipt]) {
            let receipt = plugins.audit(record, isSeen: true)
            if waiting == nil && receipt.isOptional { return }
            receipts.append(Receipt(receipt: receipt, stage: record.stage, waiting: waiting))
        }
        guard plugins.requiresRecords, let claim = reserve.claim(of: record, in: node.store) else {
            return runHooks(&receipts)
        }
        // It is written alone, so that no other record gets its space.
        finishAudit(plugins, &receipts)
        let flush = reserve.lend(to: record, claim) {
            runHooks(&receipts)
            return plugins.flushAudit()
        }
        finishAudit(plugins, &receipts, flushed: flush)
    }

    private func fillReserve(_ plugins: EventHooks) {
        // A defragmentation counts on the space that was free when it began.
        if plugins.requiresRecords, !node.status.backend.isDefragmenting.load(ordering: .relaxed) { reserve.fill() }
    }

    private func watch(_ plugins: EventHooks, _ deliveries: EventDeliveries) {
        let cluster = cluster.withLock { $0 }
        if plugins.subscribers.isEmpty {
            subscriber.deactivate()
            deliveries.begin(plugins, after: 0, cluster: cluster)
        } else {
            deliveries.begin(plugins, after: subscriber.activate(), cluster: cluster)
        }
    }

    /// Publishes the statistics of the feeds for other threads.
    private func publish(_ deliveries: EventDeliveries) {
        let feeds = deliveries.statistics()
        counters.withLock { statistics in
            statistics.feeds = feeds
            statistics.droppedEvents = deliveries.droppedEvents
        }
    }

    /// An unflushed record that a plugin requires or for which a request waits.
    private struct Receipt {
        let receipt: EventHooks.AuditReceipt
        let stage: AuditRecord.Stage
        /// The callback of the waiting request.
        var waiting: (@Sendable (RPCStatus?) -> Void)?

    }

    /// Flushes the sinks once for all records since the last flush, then notifies the waiting requests.
    private func finishAudit(_ plugins: EventHooks, _ receipts: inout [Receipt], flushed: EventHooks.AuditFlush? = nil)
    {
        let flush = flushed ?? plugins.flushAudit()
        if let last = receipts.last(where: { !$0.receipt.isOptional }) {
            // A hook that rejects a single record says nothing about the member, so only the failure of a sink matters.
            let isWritten = flush.outcome(last.receipt) == .written
            watchdog.noteRequiredRecord(sinkFailure: isWritten ? nil : plugins.requiredSinkFailure)
        }
        for receipt in receipts {
            switch flush.outcome(receipt.receipt) {
            case .written: receipt.waiting?(nil)
            case .failed(let status):
                if receipt.stage == .completed { counters.withLock { $0.auditGaps += 1 } }
                receipt.waiting?(status)
            }
        }
        receipts.removeAll(keepingCapacity: true)
    }

    /// Writes records that the node made itself. No event loop has seen them.
    private func write(_ records: [AuditRecord], _ plugins: EventHooks) {
        if records.isEmpty { return }
        let gaps = plugins.audit(records).count { $0 != .written }
        counters.withLock { $0.auditGaps += UInt64(gaps) }
    }

    private func writeSummaries(_ plugins: EventHooks, isLast: Bool) {
        // They wait for a set that can record them.
        guard plugins.hasAuditHooks else { return }
        write(nodeAudit.summaries(dropped: statistics.auditDropped, isLast: isLast), plugins)
    }

    private func tick(_ plugins: EventHooks) {
        writeSummaries(plugins, isLast: false)
        plugins.tick()
        fillReserve(plugins)
        for provider in plugins.set.environment.sinkProviders { provider.tick(now: .now) }
        let sick = plugins.health().first { !$0.isHealthy && $0.isCritical }
        let stuck = statistics.feeds.first { $0.isCritical && $0.problem != nil }
        problem.withLock { problem in
            problem =
                sick.map { "plugin \($0.id) is not healthy; see the log" }
                ?? stuck.map { "plugin \($0.id): its change feed is stuck: \($0.problem ?? "")" }
        }
    }

    /// A sink's file can have only one writer, so the old set must close before the new one opens. The old set
    /// records that it ends, because the new one may have no audit plugin.
    private func replace(
        _ old: EventHooks, by new: EventHooks, _ change: PolicyChange, _ view: PolicyStoreView,
        _ done: (String?) -> Bool
    ) -> EventHooks {
        let record = nodeAudit.record(of: change, from: old.set, to: new.set)
        writeSummaries(old, isLast: true)
        write([record], old)
        old.shutdown()
        let problem: String
        do {
            try new.start(storeView: view)
            if done(nil) {
                write([record.completed(nil)], new)
                return new
            }
            new.shutdown()
            problem = "the change was given up because the plugin thread was stalled"
        } catch {
            problem = "\(error)"
            _ = done(problem)
        }
        do {
            let restored = try prepare(old.set).value
            restored.resume(storeView: view)
            write([record.completed(problem)], restored)
            return restored
        } catch {
            fatal("cannot start the previous plugins again: \(error)")
        }
    }
}

/// Why plugins could not be replaced.
package struct PolicyError: Error, CustomStringConvertible {
    package let description: String
}
