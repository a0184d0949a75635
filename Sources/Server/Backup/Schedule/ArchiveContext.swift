import MoonraftBase
import MoonraftNode
import MoonraftRaftCore
import Synchronization

/// The metrics of a member's archive.
package struct BackupStatistics: Sendable {
    /// When the newest good base backup was made, in seconds since 1970; 0 if there is none.
    package var lastTime: Int64 = 0
    /// Every write before this second can be restored, from the archive of this or of another member; 0 if none can.
    package var restorableTime: Int64 = 0
    /// Every point from this second to `restorableTime` can be restored; 0 if none can.
    package var windowStartTime: Int64 = 0
    /// When this or another member last read a base backup back and found it intact; 0 if that is not known.
    package var provenTime: Int64 = 0
    /// Whether the store has denied this member to read a base backup back, and no member has read one since.
    package var isReadDenied = false
    /// The size of the last base backup that this process made, before its encryption.
    package var lastBytes: UInt64 = 0
    package var lastDuration: Duration = .zero
    package var successes: UInt64 = 0
    package var failures: UInt64 = 0
    /// The compressed bytes of changes that this process has archived.
    package var changeBytes: UInt64 = 0
    var areBasesFailing = false
    var areChangesFailing = false
    var areChangesUnlisted = false

    /// Whether this member's last attempt has failed.
    package var isFailing: Bool { areBasesFailing || areChangesFailing || areChangesUnlisted }
}

/// What the thread of base backups and the thread of changes share.
final class ArchiveContext: Sendable {
    /// What the two threads know of each other.
    struct Progress {
        /// The timelines that earlier scans have found.
        var timelineIDs: Set<UInt32> = []
        /// The changes without a gap that this member continues; nil while it archives none.
        var run: ArchiveEnd?
        /// The last archived entry that any member has announced. It stays when that member stops.
        var announcedIndex: LogIndex = 0
        var listing = ArchiveListing()
        var period = RestorablePeriod()
        /// Whether this member is the first in rank, or has made the newest base backup.
        var makesBases = false
        /// Base backups that are still listed, but count as missing.
        var damaged: Set<String> = []
        /// The archive has lost objects up to this entry, which this member had written.
        var lostThrough: LogIndex = 0
        /// Whether the changes have found no room.
        var needsCapacity = false

        /// The index of the newest base backup in the timeline that the last scan has chosen.
        var base: (timelineID: UInt32, index: LogIndex)? {
            listing.window?.bases.last.flatMap { base in base.index.map { (base.timelineID, $0) } }
        }

        /// Whether this member keeps its list fresh, and tells the others what can be restored.
        var isWriter: Bool { makesBases || run != nil }

        /// Whether the archive continues in another timeline than this one.
        func hasReplaced(_ timelineID: UInt32) -> Bool {
            BackupPlan.current(of: timelineIDs).min().map { $0 != timelineID } == true
        }

        /// Whether the changes are of no use until there is a new base backup.
        var needsBase: Bool {
            guard let run else { return false }
            return base.map { $0.timelineID != run.timelineID || $0.index + 1 < run.runStart || $0.index < lostThrough }
                ?? true
        }
    }

    let options: BackupOptions
    let store: any ObjectStore
    let copier: BaseCopier
    let node: Node
    let shared: SharedBackups
    let clock: ArchiveClock
    let view: @Sendable () -> BackupView
    /// Whether the member's settings are no longer `options` and `store`. Another archiver is then about to take over.
    let isOutdated: @Sendable () -> Bool
    let statistics = Mutex(BackupStatistics())
    let progress = Mutex(Progress())
    let isStopping = Atomic(false)

    init(
        _ options: BackupOptions, store: any ObjectStore, node: Node, shared: SharedBackups,
        clock: ArchiveClock = .system, view: @escaping @Sendable () -> BackupView,
        isOutdated: @escaping @Sendable () -> Bool = { false }
    ) {
        self.options = options
        self.store = store
        copier = BaseCopier(storeCanHang: store.canHang, pacer: node.status.background)
        self.node = node
        self.shared = shared
        self.clock = clock
        self.view = view
        self.isOutdated = isOutdated
    }

    /// While members differ, this one may have the wrong data, which must not replace good backups. What no client may read is not
    /// worth a backup either, and a copy of an unfinished import could not be restored. A new cluster must first know
    /// its lineage.
    var mayWrite: Bool {
        !node.status.hasCorruptAlarm && node.status.serving == .yes && node.status.isPublished.load(ordering: .relaxed)
            && !isOutdated()
    }

    /// A store that ends its own calls gets no limit, because only the store sees whether a transfer moves.
    func makeWorkers() -> StoreWorkers {
        StoreWorkers(timeout: store.canHang ? node.options.backend.readerTimeout : nil)
    }

    /// Lists the archive, and compares it with what this member has written.
    ///
    /// - Throws: also if the archive belongs to another cluster, or is encrypted and this member has no recipients.
    func scan(on workers: StoreWorkers) throws -> BackupPlan {
        let (written, scan) = progress.withLock { ($0.needsBase ? nil : $0.run, $0.listing.beginScan()) }
        func lacksWritten(_ timeline: Timeline) -> Bool {
            written.map { $0.timelineID == timeline.id && timeline.restorableIndex < $0.index } == true
        }
        var names = try list(on: workers)
        var plan = makePlan(names)
        var timeline = plan.timeline
        if lacksWritten(timeline) || timeline.windows.count > 1 || timeline.endsWithoutBase {
            // A list during a merge can miss both the small objects and their replacement. The next one has the latter.
            names.formUnion(try list(on: workers))
            plan = makePlan(names)
            timeline = plan.timeline
        }
        let lostThrough = lacksWritten(timeline) ? written?.index : nil
        progress.withLock { progress in
            progress.listing.finish(scan, with: timeline)
            if let lostThrough { progress.lostThrough = lostThrough }
        }
        try ArchiveOwnership.check(names, cluster: node.clusterID, allowed: options.allowedCluster)
        try options.checkEncryption(of: names)
        if lostThrough != nil {
            statistics.withLock { $0.failures += 1 }
            node.report(.note(.warning, "objects have disappeared from \(store.location); a base backup will follow"))
        }
        return plan
    }

    private func list(on workers: StoreWorkers) throws -> Set<String> {
        try workers.run { [store] job in
            try store.create()
            // In the order of a reader: see `Timeline.all`.
            let changes = try store.list(ChangesName.prefix)
            job.noteProgress()
            return try Set(changes + store.list(BackupName.prefix))
        }
    }

    private func makePlan(_ names: Set<String>) -> BackupPlan {
        let view = view()
        return progress.withLock { progress in
            progress.damaged.formIntersection(names)
            let plan = BackupPlan(
                names.subtracting(progress.damaged).sorted(), cluster: node.clusterID, view: view,
                known: progress.timelineIDs, options: options)
            progress.timelineIDs = plan.timelineIDs
            return plan
        }
    }

    /// Tells the other members and the metrics what can be restored.
    func publishStatus() {
        if isOutdated() { return }
        let view = view()
        let windows = shared.windows
        let peers = (options.everyMember ? [] : view.reachable.sorted()).map {
            WriterReport(window: windows[$0], changes: view.archived[$0])
        }
        let status = node.status
        progress.withLock { progress in
            let (now, wallTime) = (clock.now(), clock.wallTime())
            // A member that does not follow a leader does not know what it lacks.
            let committed =
                status.hasLeader && status.serving == .yes
                ? max(status.appliedIndex.load(ordering: .relaxed), status.commitIndex.load(ordering: .relaxed)) : nil
            var listed = WindowAnnouncement(progress.listing.window, at: wallTime.wholeSeconds)
            listed.provenTime = adoptNewestProof(of: peers, at: wallTime.wholeSeconds)
            let isRestorable = !progress.needsBase
            let own = WriterReport(
                window: progress.isWriter ? listed : nil,
                changes: progress.run.map { ChangesAnnouncement(index: $0.index, isRestorable: isRestorable) })
            shared.report(archived: own)
            let period = progress.period.update(
                writers: [own] + peers, listed: listed, committed: committed, now: now, wallTime: wallTime)
            statistics.withLock {
                $0.windowStartTime = period?.lowerBound ?? 0
                $0.restorableTime = period?.upperBound ?? 0
            }
        }
    }

    /// Returns its time.
    private func adoptNewestProof(of peers: [WriterReport], at now: Int64) -> Int64 {
        statistics.withLock { statistics in
            let times = peers.compactMap { $0.window?.provenTime } + [statistics.provenTime]
            let newest = times.filter { $0 <= now + BackupPlan.clockTolerance }.max() ?? 0
            if newest > statistics.provenTime { statistics.isReadDenied = false }
            statistics.provenTime = newest
            return newest
        }
    }

    /// Lists the archive, catches up with the leader, and ends each timeline that this member's log does not continue. A member
    /// calls it before each base backup, before it makes room, and when it takes over the changes.
    ///
    /// - Returns: nil if this member must not write. If it was offline, it learns only now of an alarm.
    func scanForWriting(on workers: StoreWorkers) throws -> BackupPlan? {
        let calls = ReplicaCalls(node: node)
        // Each round ends a timeline that has objects, so the archive bounds the number of rounds.
        while true {
            // The log must be read after the scan, or later objects would look like those of another timeline.
            let plan = try scan(on: workers)
            try calls.catchUp()
            guard mayWrite else { return nil }
            let left = try plan.timelines.filter { $0.isLeft(by: try calls.appliedLog(from: ArchiveEnd(of: $0).index)) }
            if left.isEmpty { return plan }
            progress.withLock { $0.timelineIDs.formUnion(left.map { $0.id &+ 1 }) }
        }
    }

    /// Removes the unfinished files of an earlier run of this member. Others may be writing theirs just now.
    func removeUnfinished() {
        let own = (node.clusterID, view().writer)
        try? makeWorkers().run { [store] _ in
            for file in try store.list("") where file.hasSuffix(DirectoryStore.unfinished) {
                let name = String(file.dropLast(DirectoryStore.unfinished.count))
                let writer =
                    BackupName(name).map { ($0.cluster, $0.writer) }
                    ?? ChangesName(name).map { ($0.cluster, $0.writer) }
                if let writer, writer == own { try store.remove(file) }
            }
        }
    }

    /// For work that is not repeated.
    func warnIfFails(_ consequence: String, _ work: () throws -> Void) {
        do { try work() } catch { node.report(.note(.warning, "\(consequence): \(error)")) }
    }

    /// For a stop whose last step has failed. That is harmless if all entries can be restored already.
    func warnOfUnarchivedChanges(because reason: String) {
        let archived = progress.withLock { $0.needsBase ? 0 : $0.run?.index ?? $0.announcedIndex }
        guard !isOutdated(), options.changeInterval > .zero,
            archived < node.status.appliedIndex.load(ordering: .relaxed)
        else {
            return
        }
        node.report(.note(.warning, "this member stops, and the last changes may not be archived: \(reason)"))
    }

    func reportFailure(_ error: any Error) {
        if isStopping.load(ordering: .relaxed) || isOutdated() { return }
        statistics.withLock { $0.failures += 1 }
        node.report(.backupFailed(directory: store.location, reason: "\(error)"))
    }
}
