// Keeps the audit of writes complete when a member ends abruptly.
//
// Each second a member saves the revision up to which its records are on its disk. After an unclean stop, it rebuilds the records of
// its later writes from the history. It also tells the others how far its receivers have got (AuditReports.swift). If it does not
// come back, the leader rebuilds the rest. Both can repeat records that have survived; these have the same id.

import DequeModule
import Logging
import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftStateMachine
import Synchronization

/// Confined to the plugin thread.
final class AuditRecovery {
    /// The record of a write has come from its event loop to this thread within so many ticks.
    private static let lagTicks = 2

    /// The writes of one member that may lack their records.
    private struct Rebuild {
        let idPrefix: String
        /// A run of that member whose records are not in doubt.
        let soundRun: String?
        var next: Int64
        /// Nil until this member has caught up with its cluster.
        var last: Int64?

        func covers(_ id: String) -> Bool {
            RebuiltRecords.isID(id, of: idPrefix) && soundRun.map { id.hasPrefix($0 + "-") } != true
        }
    }

    /// The first revisions whose records may not be on the disk, and at the receivers.
    private struct Position: Equatable {
        var written: Int64
        var delivered: Int64
        var isRunning = false
        /// `delivered` of the other members, by their runs.
        var others: [String: Int64] = [:]
    }

    /// Whether this member has applied all that its earlier runs have acknowledged.
    private final class CatchUp: Sendable {
        let isDone = Atomic(false)
    }

    private let catchUp = CatchUp()
    private let node: Node
    private let nodeAudit: NodeAudit
    private let reports: AuditReports
    private let file: FeedPositions
    private let reader: LMDBRecordReader
    private let logger: Logger
    private var report: AuditReports.Report
    private var position: Position
    private var saved: Position?
    private var isSaveFailing = false
    /// The store's revisions at the last ticks, oldest first.
    private var seen: Deque<Int64> = []
    private var underway: (written: Int64, ticket: SinkTicket)?
    private var rebuilds: Deque<Rebuild> = []
    /// Summaries that wait for a plugin to record them.
    private var notices: [AuditRecord] = []

    init(_ node: Node, _ nodeAudit: NodeAudit, _ reports: AuditReports, _ set: PluginSet, logger: Logger) throws {
        self.node = node
        self.nodeAudit = nodeAudit
        self.reports = reports
        self.logger = logger
        reader = try node.makeReader()
        file = FeedPositions(
            directory: set.environment.sinkDirectory, name: ".audit-position", clusterID: node.clusterID)
        let stored = (try? file.read()) ?? [:]
        let next = node.store.currentRevision + 1
        position = Position(written: stored["written"] ?? next, delivered: stored["delivered"] ?? next)
        report = .init(run: set.environment.idPrefix + nodeAudit.startID, delivered: .max, hasMemory: !stored.isEmpty)
        reports.remember(stored.filter { $0.key.contains("/") })
        guard stored["running"] != nil else { return }
        rebuilds = [Rebuild(idPrefix: report.idPrefix, soundRun: report.run, next: position.written)]
        notices = [
            nodeAudit.gap(of: report.idPrefix, from: position.written, because: "the member has stopped uncleanly")
        ]
    }

    private var hasOwnRebuild: Bool { rebuilds.first?.soundRun == report.run }

    // MARK: Rebuilding

    /// Whether ``nextRecords(_:)`` has work now.
    func isDue(_ plugins: EventHooks) -> Bool {
        guard !notices.isEmpty || rebuilds.first?.last != nil, !plugins.recorders.isEmpty else { return false }
        return !plugins.recorders.flatMap(plugins.deliveries).contains { $0.state.isFull }
    }

    /// A part of the records that are to be rebuilt, because requests may wait for this thread.
    func nextRecords(_ plugins: EventHooks) -> [AuditRecord] {
        var records = exchange(&notices, with: [])
        guard let rebuild = rebuilds.first, let last = rebuild.last else { return records }
        var next = rebuild.next
        do throws(MVCCError) {
            let source = RebuiltRecords(node, plugins.set, reader: reader)
            if next <= last {
                next = try source.read(next...last, where: { id, _ in rebuild.covers(id) }, { records.append($0) })
            }
        } catch {
            next = if case .compacted(let revision) = error { max(next, revision) } else { last + 1 }
            let reason = "the history lacks the revisions \(rebuild.next) to \(next - 1)"
            records.append(nodeAudit.gap(of: rebuild.idPrefix, from: rebuild.next, because: reason))
        }
        rebuilds[0].next = next
        if next > last { rebuilds.removeFirst() }
        return records
    }

    // MARK: Positions

    /// Call it once a second.
    func tick(_ plugins: EventHooks) {
        let revision = node.store.currentRevision
        if hasOwnRebuild, rebuilds[0].last == nil { endOwnRebuildWhenCaughtUp() }
        let isLeader = node.status.leader.load(ordering: .relaxed) == node.memberID.rawValue
        for loss in reports.takeLosses(at: revision, isLeader: isLeader, now: .now) where !plugins.recorders.isEmpty {
            let member = loss.report.idPrefix
            rebuilds.append(
                Rebuild(idPrefix: member, soundRun: loss.laterRun, next: loss.report.delivered, last: revision))
            notices.append(
                nodeAudit.gap(
                    of: member, from: loss.report.delivered, because: "the member has gone with unsent records"))
        }
        seen.append(revision)
        if seen.count > Self.lagTicks + 1 { seen.removeFirst() }
        advance(to: seen.count > Self.lagTicks ? seen[0] + 1 : position.written, plugins, isRunning: true)
    }

    private func endOwnRebuildWhenCaughtUp() {
        if catchUp.isDone.load(ordering: .acquiring) { rebuilds[0].last = node.store.currentRevision }
        guard rebuilds[0].last == nil, node.status.hasLeader else { return }
        _ = node.confirmRead(
            CallbackWaiter { [catchUp] in if case .success = $0 { catchUp.isDone.store(true, ordering: .releasing) } })
    }

    /// Call it when the last request has ended.
    func stop(_ plugins: EventHooks) { advance(to: node.store.currentRevision + 1, plugins, isRunning: false) }

    /// Call it before a set of plugins takes its first record.
    func begin(_ plugins: EventHooks) {
        if !position.isRunning, !hasOwnRebuild {
            // No plugin has wanted the writes in between.
            seen.removeAll()
            position.written = node.store.currentRevision + 1
        }
        advance(to: position.written, plugins, isRunning: true)
    }

    private func advance(to written: Int64, _ plugins: EventHooks, isRunning: Bool) {
        let recorders = plugins.recorders
        // The plugins of the cluster start later than the member.
        if recorders.isEmpty, hasOwnRebuild || saved == nil { return }
        let written = hasOwnRebuild ? min(written, rebuilds[0].next) : written
        if written != position.written, recorders.allSatisfy({ plugins.makeDurable($0) == nil }) {
            position.written = written
        }
        position.isRunning = hasOwnRebuild || (isRunning && !recorders.isEmpty)
        followReceivers(recorders.flatMap(plugins.deliveries))
        if !recorders.isEmpty || saved?.isRunning == true { save() }
    }

    private func followReceivers(_ remotes: [SinkDelivery]) {
        let ticket = SinkTicket(remotes)
        if ticket.isSettled {
            position.delivered = position.written
            underway = nil
        } else if underway?.ticket.isSettled != false {
            position.delivered = underway?.written ?? position.delivered
            underway = (position.written, ticket)
        }
        let isDone = remotes.isEmpty || (!position.isRunning && ticket.isSettled)
        report.delivered = isDone ? .max : position.delivered
        if report.delivered <= node.store.currentRevision { report.beat += 1 }
        reports.share(report, of: remotes)
        position.others = reports.positions
    }

    private func save() {
        if position == saved { return }
        let rows =
            [("written", position.written), ("delivered", position.delivered)] + position.others.map { ($0, $1) }
        do throws(SinkError) {
            try file.write(rows + (position.isRunning ? [("running", 1)] : []))
            saved = position
            isSaveFailing = false
        } catch {
            // Meaning: After a crash, the member would rebuild more audit records than it has lost, or not know of the crash.
            if !isSaveFailing {
                logger.error("cannot save the position of the audit", metadata: ["error": "\(error.message)"])
            }
            isSaveFailing = true
        }
    }
}

/// Makes the audit records of past writes from the history. Confined to the thread of its reader.
package struct RebuiltRecords {
    /// The limits of one read.
    private static let maxEvents = 1_000
    private static let maxBytes = 1 << 20

    private let node: Node
    private let set: PluginSet
    private let reader: LMDBRecordReader
    package let times: RevisionTimes

    package init(_ node: Node, _ set: PluginSet, reader: LMDBRecordReader) {
        self.node = node
        self.set = set
        self.reader = reader
        times = node.status.replicated.times.withLock { $0 }
    }

    /// Whether a member has issued a request id.
    ///
    /// - Parameter prefix: that of the member's ids.
    package static func isID(_ id: String, of prefix: String) -> Bool {
        prefix.isEmpty ? !id.contains("/") : id.hasPrefix(prefix)
    }

    /// Passes on the records of the first of some revisions, in their order. A revision that no request has made has none.
    ///
    /// - Returns: the first revision that is left.
    package func read(
        _ revisions: ClosedRange<Int64>, where isWanted: (_ requestID: String, _ revision: Int64) -> Bool,
        _ take: (AuditRecord) -> Void
    ) throws(MVCCError) -> Int64 {
        try node.store.history(
            from: revisions.lowerBound, through: revisions.upperBound, maxEvents: Self.maxEvents,
            maxBytes: Self.maxBytes, hasAuthors: true, reader: reader
        ) { batch in
            let author = batch.author(of: 0)
            guard let id = author.requestID, isWanted(id, batch.revision) else { return }
            take(record(of: batch, id: id, user: author.user ?? ""))
        }
    }

    private func record(of batch: EventBatch, id: String, user: String) -> AuditRecord {
        var request = PluginRequest(rpc: .txn, ops: batch.events.indices.map { operation(at: $0, of: batch) })
        switch batch.reason {
        case .client: request.rpc = batch.events[0].isDelete ? .deleteRange : .put
        case .leaseRevoked:
            request.rpc = .leaseRevoke
            request.leaseKeys = request.ops.count { $0.author == nil }
        case .plugin: request.rpc = user.hasPrefix("plugin:") ? .timer : .call
        case .transaction, .leaseExpired, .unknown: break
        }
        // The history does not say which values a script has made from a secret one. And a job has the user of a timer, but
        // can have a lower level.
        if !set.environment.secrets.isEmpty || request.rpc == .timer {
            for position in request.ops.indices { request.ops[position].isSecret = true }
        }
        var record = AuditRecord(
            stage: .completed, id: id, microseconds: times.microseconds(of: batch.revision) ?? 0,
            clusterID: node.clusterID, memberID: node.memberID, request: request, identity: identity(user))
        record.isRebuilt = true
        record.ignoresStages = true
        record.resultRevision = batch.revision
        let deleted = request.ops.count { $0.kind == .deleteRange && $0.author == nil }
        if deleted > 0 { record.deleted = Int64(deleted) }
        return record
    }

    private func operation(at position: Int, of batch: EventBatch) -> PluginOp {
        let event = batch.events[position]
        var op = PluginOp(kind: event.isDelete ? .deleteRange : .put, key: batch.with(event.key, Array.init))
        op.value = batch.with(event.record) { (try? KeyValueView($0))?.value.array } ?? []
        op.lease = event.lease
        op.author = batch.plugin(of: position).map { PluginAuthor(id: $0) }
        return op
    }

    /// The history keeps neither roles nor claims.
    private func identity(_ user: String) -> PluginIdentity {
        if user.isEmpty { return PluginIdentity() }
        if user.hasPrefix("CN=") { return PluginIdentity(certificate: String(user.dropFirst(3))) }
        return PluginIdentity(user: user, claims: nil)
    }
}
