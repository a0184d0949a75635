// The thread for hooks that run outside of requests: audit, on_event, metrics_collect, health.

import CSupport
import Events
import Logging
import MVCC
import Node
import Plugins
import StateMachine
import Synchronization

/// Statistics of the plugin thread, for metrics.
struct PluginThreadStatistics: Sendable {
    var auditDropped: UInt64 = 0
    var auditGaps: UInt64 = 0
    var auditRefusals: UInt64 = 0
    var droppedFacts: UInt64 = 0
    var feeds: [FeedStatistics] = []
}

/// Runs the ``EventHooks`` of all plugins on one thread.
final class PluginThread: Sendable {
    private enum Job: Sendable {
        /// Records for which no request waits.
        case records(AuditBatch)
        /// Lines of such records, for plugins that leave them to the event loops.
        case lines(AuditLines)
        /// A record that a request waits for, or one too large for a batch.
        case record(AuditEntry, (@Sendable (String?) -> Void)?)
        /// A record that the node made itself.
        case own(AuditRecord)
        case events
        case collect(@Sendable () -> Void)
        /// The callback gets nil, or the reason why the old set continues.
        case replace(PluginSet, PolicyChange, @Sendable (String?) -> Void)
        case stop
    }

    /// Waiting jobs. ``maxQueuedBytes`` limits their size, too. At a limit, best-effort audit records are dropped and
    /// counted, and requests that need a required record are refused.
    private let jobs = Mailbox<Job>(capacity: 65_536)
    let nodeAudit: NodeAudit
    private let node: Node
    private let sharedFeeds: SharedFeeds
    private let sinkDirectory: String
    private let times: WriteTimes
    /// What comes before the ids of requests in the log.
    private let idPrefix: String
    private let logger: Logger
    private let fatal: FatalHandler
    private let thread = Mutex<OwnedThread?>(nil)
    private let problem = Mutex<String?>(nil)
    private let counters = Mutex(PluginThreadStatistics())
    private let refusalLines = Mutex(LogRateLimit())
    private let cluster = Mutex(PluginState())
    private let subscriber: EventSubscriber

    /// Bytes in waiting records, and their limit.
    private let queuedBytes = Atomic<Int>(0)
    private static let maxQueuedBytes = 64 << 20
    /// If more bytes wait, the thread does not pause to collect further records.
    private static let maxNapBytes = 4 << 20
    /// How long the thread pauses after a write. Records for which no request waits collect during this time, so that
    /// one wake-up and one write serve all of them.
    private static let napNanoseconds: UInt64 = 10_000_000
    private static let longSliceNanoseconds: UInt64 = 50_000_000
    private static let tickNanoseconds: UInt64 = 1_000_000_000
    /// How long a stop waits for other systems to receive events.
    private static let finishNanoseconds: UInt64 = 2_000_000_000

    init(
        node: Node, sharedFeeds: SharedFeeds, sinkDirectory: String, times: WriteTimes, idPrefix: String,
        startID: String, logger: Logger, fatal: @escaping FatalHandler
    ) {
        self.node = node
        nodeAudit = NodeAudit(node, startID: startID)
        self.sharedFeeds = sharedFeeds
        self.times = times
        self.idPrefix = idPrefix
        self.sinkDirectory = sinkDirectory
        self.logger = logger
        self.fatal = fatal
        let jobs = jobs
        subscriber = EventSubscriber(
            maxEvents: 8_192, maxBytes: 64 << 20, startRevision: node.store.currentRevision,
            isActive: false,
            notify: {
                // If the queue is full, the thread is awake and checks for events anyway. Not urgent, because events
                // may collect while it pauses.
                _ = jobs.offer(.events, urgent: false)
            })
        node.bus.add(subscriber)
    }

    /// Builds the VMs on the calling thread, so that an error stops the start of the node, then starts the thread.
    func start(_ set: PluginSet) throws {
        let view = PolicyStoreView(store: node.store, reader: try node.makeReader(), written: times.written)
        let plugins = try hooks(set, view)
        let deliveries = EventDeliveries(
            node: node, shared: sharedFeeds, sinkDirectory: sinkDirectory, isFirstRun: times.isEmpty, logger: logger,
            fatal: fatal)
        watch(plugins, deliveries)
        // The thread is the only user from here on.
        let box = Handover(plugins, deliveries, view)
        let handle = OwnedThread(name: "plugins") { [self] in run(box.plugins, box.deliveries, box.view) }
        thread.withLock { $0 = handle }
    }

    private func hooks(_ set: PluginSet, _ view: PolicyStoreView) throws(PluginError) -> EventHooks {
        let jobs = jobs
        return try EventHooks(set, storeView: view, onSinkRoom: { _ = jobs.offer(.events, urgent: false) })
    }

    private final class Handover: @unchecked Sendable {
        // Unchecked: written before the thread starts, read by it once.
        let plugins: EventHooks
        let deliveries: EventDeliveries
        let view: PolicyStoreView

        init(_ plugins: EventHooks, _ deliveries: EventDeliveries, _ view: PolicyStoreView) {
            self.plugins = plugins
            self.deliveries = deliveries
            self.view = view
        }
    }

    func stop() {
        jobs.post(.stop)
        thread.withLock { $0 }?.join()
    }

    // MARK: From other threads

    /// Queues records for which no request waits.
    func audit(_ records: AuditBatch) {
        if !offer(.records(records), bytes: records.heldBytes, urgent: false) {
            counters.withLock { $0.auditDropped += UInt64(records.count) }
        }
    }

    /// Queues lines of records for which no request waits.
    func audit(_ lines: AuditLines) {
        if !offer(.lines(lines), bytes: lines.heldBytes, urgent: false) {
            counters.withLock { $0.auditDropped += UInt64(lines.count) }
        }
    }

    /// Queues one record, together with its memory, for which no request waits.
    func audit(_ record: AuditEntry) {
        if !offer(.record(record, nil), bytes: record.bytes, urgent: false) {
            counters.withLock { $0.auditDropped += 1 }
        }
    }

    /// Queues a record that the node made itself.
    func audit(own record: AuditRecord) {
        if !jobs.offer(.own(record)) { counters.withLock { $0.auditDropped += 1 } }
    }

    /// Queues a record for which a request waits. `done` runs on the plugin thread. It gets nil once the record is
    /// written, or an error text.
    func audit(_ record: AuditEntry, _ done: @escaping @Sendable (String?) -> Void) -> Bool {
        if offer(.record(record, done), bytes: record.bytes, urgent: true) { return true }
        noteRefusal(record, "too many records wait to be written")
        return false
    }

    /// Counts and logs a request that is refused because its audit record could not be written.
    private func noteRefusal(_ entry: AuditEntry, _ reason: String) {
        counters.withLock { $0.auditRefusals += 1 }
        let now = Double(monotonicNanoseconds()) / 1e9
        guard let dropped = refusalLines.withLock({ $0.take(now: now) }) else { return }
        let record = entry.record
        var metadata: Logger.Metadata = [
            "hook": "audit", "rpc": "\(record.request.rpc.name)", "user": "\(record.identity.user)",
            "peer": "\(record.identity.peer)", "reason": "\(reason)", "id": "\(idPrefix)\(record.id)",
        ]
        if let key = record.request.ops.first?.key {
            metadata["key"] = "\(String(decoding: key.prefix(128), as: UTF8.self))"
        }
        if dropped > 0 { metadata["lines_left_out"] = "\(dropped)" }
        logger.warning("request refused", metadata: metadata)
    }

    /// - Parameter bytes: the size of the job's records.
    private func offer(_ job: Job, bytes: Int, urgent: Bool) -> Bool {
        let queued = queuedBytes.load(ordering: .relaxed)
        if queued > Self.maxQueuedBytes { return false }
        guard jobs.offer(job, urgent: urgent || queued > Self.maxNapBytes) else { return false }
        queuedBytes.add(bytes, ordering: .relaxed)
        return true
    }

    func collectMetrics(_ done: @escaping @Sendable () -> Void) -> Bool {
        jobs.offer(.collect(done))
    }

    /// Takes the plugins of the cluster. Call it before their set replaces the present one, because its feeds begin at
    /// the revision of the activation.
    func follow(_ cluster: PluginState) { self.cluster.withLock { $0 = cluster } }

    /// Replaces the plugin set. If that fails, the old one continues. `done` then gets the error, on the plugin thread.
    func replace(_ set: PluginSet, _ change: PolicyChange, _ done: @escaping @Sendable (String?) -> Void) {
        jobs.post(.replace(set, change, done))
    }

    /// Replaces the plugin set and waits. If that fails, the old one continues, and this throws the error.
    func replace(_ set: PluginSet, _ change: PolicyChange) throws {
        let reply = Mailbox<String?>(capacity: 1)
        replace(set, change) { reply.post($0) }
        var result: [String?] = []
        while result.isEmpty {
            reply.take(into: &result, deadline: monotonicNanoseconds() &+ 1_000_000_000)
        }
        if let text = result.first ?? nil { throw PolicyError(description: text) }
    }

    /// The problem that a critical plugin reports; nil if there is none.
    var criticalProblem: String? { problem.withLock { $0 } }
    var statistics: PluginThreadStatistics { counters.withLock { $0 } }

    // MARK: The thread

    private func run(_ first: EventHooks, _ deliveries: EventDeliveries, _ view: PolicyStoreView) {
        var plugins = first
        Self.schedule(for: plugins.set)
        var batch: [Job] = []
        // Reused for every record of a batch.
        let entry = AuditEntry()
        var receipts: [Receipt] = []
        var isStopping = false
        var nextTick = monotonicNanoseconds() &+ Self.tickNanoseconds
        while true {
            jobs.take(
                into: &batch, deadline: min(nextTick, deliveries.due))
            var taken = 0
            for job in batch {
                switch job {
                case .records(let records):
                    taken += records.heldBytes
                    records.forEach(into: entry) {
                        let receipt = plugins.audit(entry, isSeen: true)
                        if !receipt.isOptional { receipts.append(Receipt(receipt, entry.record.stage)) }
                    }
                    continue
                case .lines(let lines):
                    taken += lines.heldBytes
                    plugins.write(lines)
                    continue
                case .record(let entry, let done):
                    taken += entry.bytes
                    receipts.append(
                        Receipt(
                            plugins.audit(entry, isSeen: true), entry.record.stage,
                            done.map { (entry: entry, done: $0) }))
                    continue
                default: if taken > 0 { finishAudit(plugins, &receipts) }
                }
                switch job {
                case .records, .lines, .record, .events: break
                case .own(let record): write([record], plugins)
                case .collect(let done):
                    plugins.collectMetrics()
                    publish(deliveries)
                    done()
                case .replace(let set, let change, let done):
                    deliveries.store(plugins)
                    plugins = replace(plugins, by: set, change, view, done)
                    Self.schedule(for: plugins.set)
                    watch(plugins, deliveries)
                case .stop: isStopping = true
                }
            }
            if taken > 0 {
                finishAudit(plugins, &receipts)
                queuedBytes.subtract(taken, ordering: .relaxed)
            }
            if isStopping {
                deliveries.finish(plugins, before: monotonicNanoseconds() &+ Self.finishNanoseconds)
                noteTime(isLast: true)
                writeSummaries(plugins, isLast: true)
                return plugins.shutdown()
            }
            deliveries.take(subscriber.take())
            let hasDelivered = deliveries.deliver(to: plugins)
            let now = monotonicNanoseconds()
            if now >= nextTick {
                nextTick = now &+ Self.tickNanoseconds
                tick(plugins)
                noteTime()
                deliveries.store(plugins)
                publish(deliveries)
            }
            batch.removeAll(keepingCapacity: true)
            if taken > 0 || hasDelivered {
                jobs.nap(until: min(now &+ Self.napNanoseconds, nextTick, deliveries.due))
            }
        }
    }

    /// If no request waits for this thread, it asks Linux for long time slices. It keeps its share of the processor, but
    /// no longer pushes an event loop aside when it wakes up.
    private static func schedule(for set: PluginSet) {
        _ = moonraft_thread_set_slice(set.holdsRequestsForRecords ? 0 : longSliceNanoseconds)
    }

    /// Remembers when the newest revision was written.
    private func noteTime(isLast: Bool = false) {
        let now = Double(wallClockNanoseconds()) / 1e9
        times.note(node.store.currentRevision, now: now)
        do throws(SinkError) {
            try times.save(now: now, isLast: isLast)
        } catch {
            logger.error("cannot save the times of revisions", metadata: ["error": "\(error.message)"])
        }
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
            statistics.droppedFacts = deliveries.droppedFacts
        }
    }

    /// An unflushed record that a plugin requires or for which a request waits.
    private struct Receipt {
        let receipt: EventHooks.AuditReceipt
        let stage: AuditRecord.Stage
        /// The record of the waiting request, and its callback.
        let waiting: (entry: AuditEntry, done: @Sendable (String?) -> Void)?

        init(
            _ receipt: EventHooks.AuditReceipt, _ stage: AuditRecord.Stage,
            _ waiting: (entry: AuditEntry, done: @Sendable (String?) -> Void)? = nil
        ) {
            self.receipt = receipt
            self.stage = stage
            self.waiting = waiting
        }
    }

    /// Flushes the sinks once for all records since the last flush, then notifies the waiting requests.
    private func finishAudit(_ plugins: EventHooks, _ receipts: inout [Receipt]) {
        let flush = plugins.flushAudit()
        for receipt in receipts {
            switch flush.outcome(receipt.receipt) {
            case .written: receipt.waiting?.done(nil)
            case .failed(let text):
                if receipt.stage == .completed { counters.withLock { $0.auditGaps += 1 } }
                if let waiting = receipt.waiting {
                    noteRefusal(waiting.entry, text)
                    waiting.done(text)
                }
            }
        }
        receipts.removeAll(keepingCapacity: true)
    }

    /// Writes records that the node made itself. No event loop has seen them.
    private func write(_ records: [AuditRecord], _ plugins: EventHooks) {
        if records.isEmpty { return }
        let gaps = plugins.audit(records.map { AuditEntry($0) }).count { $0 != .written }
        counters.withLock { $0.auditGaps += UInt64(gaps) }
    }

    private func writeSummaries(_ plugins: EventHooks, isLast: Bool) {
        write(nodeAudit.summaries(dropped: statistics.auditDropped, isLast: isLast), plugins)
    }

    private func tick(_ plugins: EventHooks) {
        writeSummaries(plugins, isLast: false)
        plugins.tick()
        plugins.set.environment.rates.share()
        let sick = plugins.health().first { !$0.isHealthy && $0.isCritical }
        let stuck = statistics.feeds.first { $0.isCritical && $0.problem != nil }
        problem.withLock { problem in
            problem =
                sick.map { "plugin \($0.id): \($0.text)" }
                ?? stuck.map { "plugin \($0.id): its change feed is stuck: \($0.problem ?? "")" }
        }
    }

    /// A sink's file can have only one writer, so the old set must close before the new one opens. The old set
    /// records that it ends, because the new one may have no audit plugin.
    private func replace(
        _ old: EventHooks, by set: PluginSet, _ change: PolicyChange, _ view: PolicyStoreView, _ done: (String?) -> Void
    ) -> EventHooks {
        let record = nodeAudit.record(of: change, from: old.set, to: set)
        writeSummaries(old, isLast: true)
        write([record], old)
        old.shutdown()
        do {
            let new = try hooks(set, view)
            write([record.completed(nil)], new)
            done(nil)
            return new
        } catch {
            done("\(error)")
            do {
                let restarted = try hooks(old.set, view)
                write([record.completed("\(error)")], restarted)
                return restarted
            } catch {
                fatal("cannot start the previous plugins again: \(error)")
            }
        }
    }
}

/// Why plugins could not be replaced.
package struct PolicyError: Error, CustomStringConvertible {
    package let description: String
}
