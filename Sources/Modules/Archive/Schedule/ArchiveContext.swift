import MoonraftBase
import MoonraftCryptography
import MoonraftModuleKit
import MoonraftRaftCore
import MoonraftSettings
import MoonraftStateMachine
import Synchronization

/// What the thread of base backups and the thread of changes share.
final class ArchiveContext: Sendable {
    /// How the note about a failure begins. The check `backups-fail` takes its reason from there.
    static let failurePrefix = "A backup failed: "

    /// What the two threads know of each other.
    struct Progress {
        /// The timelines that earlier scans have found.
        var timelineIDs: Set<UInt32> = []
        /// The changes without a gap that this member continues; nil while it archives none.
        var run: ArchiveEnd?
        var listing = ArchiveListing()
        var period = RestorablePeriod()
        var steadyClock = SteadyClock()
        /// Whether a scan has found that the archive takes this member's backups.
        var isScanned = false
        /// Whether the newest base backup of the last scan has this member's recipients.
        var hasOwnRecipients = false
        /// Whether the archive has the base backup that the writer has reported. Otherwise the report is about another place.
        var matchesReport = false
        var claim = Claim.absent
        /// Base backups that are still listed, but count as missing.
        var damaged: Set<String> = []
        /// The archive has lost objects up to this entry, which this member had written.
        var lostThrough: LogIndex = 0
        /// Whether the changes have found no room.
        var needsCapacity = false

        /// The index of the newest base backup in the timeline that the last scan has chosen.
        var base: (timelineID: UInt32, index: LogIndex)? {
            listing.window?.bases.last.map { ($0.timelineID, $0.index) }
        }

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

    /// See ``ArchiveOwnership/claim(_:cluster:writer:)``.
    enum Claim { case absent, pending, held }

    let options: BackupOptions
    let store: any ObjectStore
    let copier: BaseCopier
    let member: ArchivedMember
    let clock: ArchiveClock
    let view: @Sendable () -> BackupView
    /// Whether the member's settings are no longer `options` and `store`. Another archiver is then about to take over.
    let isOutdated: @Sendable () -> Bool
    let statistics = Mutex(BackupStatistics())
    let progress = Mutex(Progress())
    let isStopping = Atomic(false)

    init(
        _ options: BackupOptions, store: any ObjectStore, member: ArchivedMember,
        clock: ArchiveClock = .system, view: @escaping @Sendable () -> BackupView,
        isOutdated: @escaping @Sendable () -> Bool = { false }
    ) {
        self.options = options
        self.store = store
        copier = BaseCopier(storeCanHang: store.canHang, pacer: member.snapshots.pacer)
        self.member = member
        self.clock = clock
        self.view = view
        self.isOutdated = isOutdated
    }

    /// While members differ, this one may have the wrong data, which must not replace good backups. What no client may read is not
    /// worth a backup either, and a copy of an unfinished import could not be restored. A new cluster must first know
    /// its lineage.
    var isFit: Bool {
        !member.status.hasCorruptAlarm && member.status.serving.isReadable
            && member.status.isPublished
            && !isOutdated()
    }

    var mayWrite: Bool { isFit && refusal == nil }

    /// Whether the members share the work, so that one is named for it.
    var isShared: Bool { !options.everyMember && view().members.count > 1 }

    var storedRecord: NamedRecord { member.records[WriterRecord.name] }

    /// Nil unless the members share the work.
    var record: WriterRecord? { isShared ? WriterRecord(storedRecord, lineage: view().firstTimelineID) : nil }

    var isWriter: Bool { record.map { $0.member == view().member } ?? true }

    /// A member that has been replaced for a failure goes on reporting it, until another one has done better.
    var isRelieved: Bool { !isWriter && record?.state == .working }

    /// A store that ends its own calls gets no limit, because only the store sees whether a transfer moves.
    func makeWorkers() -> StoreWorkers {
        StoreWorkers(timeout: store.canHang ? member.snapshots.readerTimeout : nil)
    }

    /// Lists the archive, and compares it with what this member has written.
    ///
    /// - Throws: also if the archive belongs to another cluster, or is encrypted and this member has no recipients.
    func scan(on workers: StoreWorkers) throws -> BackupPlan {
        let (written, scan) = progress.withLock { ($0.needsBase ? nil : $0.run, $0.listing.beginScan()) }
        func lacksWritten(_ timeline: Timeline) -> Bool {
            written.map { $0.timelineID == timeline.id && timeline.restorableIndex < $0.index } == true
        }
        let reportedTime = record?.report.baseTime ?? 0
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
            progress.hasOwnRecipients = plan.names.last.map { $0.recipients == options.recipientsHash } == true
            if reportedTime > 0 { progress.matchesReport = plan.names.contains { $0.time >= reportedTime } }
        }
        try ArchiveOwnership.check(names, cluster: member.status.clusterID, allowed: options.allowedCluster)
        try recordAddresses(names, on: workers)
        try options.checkEncryption(of: names)
        progress.withLock { $0.isScanned = true }
        if plan.hasBase { releaseClaim(on: workers) }
        if lostThrough != nil {
            statistics.withLock { $0.failures += 1 }
            member.events.log(
                .note(.warning, "objects have disappeared from \(store.location); a base backup will follow"))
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
        let reported = record?.report.timelineID
        return progress.withLock { progress in
            progress.damaged.formIntersection(names)
            var plan = BackupPlan(
                names.subtracting(progress.damaged).sorted(), cluster: member.status.clusterID, view: view,
                known: progress.timelineIDs, reported: reported, options: options)
            progress.timelineIDs = plan.timelineIDs
            plan.steadyTime = progress.steadyClock.read(plan.names, now: clock.now())
            return plan
        }
    }

    /// The next scan repeats a write that has failed.
    private func recordAddresses(_ names: Set<String>, on workers: StoreWorkers) throws {
        let missing = try view().addresses.unrecorded(
            in: names, cluster: member.status.clusterID, allowed: options.allowedCluster)
        for name in missing where isFit {
            _ = try? workers.run { [store] _ in try store.write(name, for: []) { try $0([]) } }
        }
    }

    // MARK: Settings

    var ownVote: ArchiveVotes.Vote {
        .init(of: view().member, options, folder: PathResolver.normalized(store.location))
    }

    var storedVotes: ArchiveVotes { ArchiveVotes(member.records[ArchiveVotes.name]) }

    var standing: ArchiveVotes.Standing {
        let view = view()
        return storedVotes.counting(ownVote).standing(of: view.member, voters: view.voters)
    }

    /// The view with only those voters that may become the writer.
    var viewOfCandidates: BackupView {
        var view = view()
        let (votes, voters) = (storedVotes.counting(ownVote), view.voters)
        view.voters.removeAll { votes.standing(of: $0, voters: voters) == .excluded }
        return view
    }

    /// Why this member's settings keep it from writing.
    var refusal: String? {
        switch standing {
        case .agreed: nil
        case .undecided where progress.withLock({ $0.hasOwnRecipients }): nil
        case .undecided: "no majority of the members has confirmed this member's settings in [backup]"
        case .excluded: "most members have other settings in [backup] than this one"
        }
    }

    // MARK: Status

    /// What this member has listed and uploaded.
    var ownReport: ArchiveReport {
        var report = progress.withLock { progress in
            let isIntact = progress.lostThrough < progress.run?.runStart ?? 0
            let window = progress.listing.window(continuedBy: isIntact ? progress.run : nil)
            var report = ArchiveReport(window, at: clock.wallTime().wholeSeconds)
            guard let run = progress.run else { return report }
            report.timelineID = run.timelineID
            report.isRestorable = !progress.needsBase
            report.index = report.isRestorable ? min(run.index, window?.lastIndex ?? 0) : run.index
            return report
        }
        report.baseTime = statistics.withLock { $0.lastTime }
        report.provenTime = statistics.withLock { $0.provenTime }
        return report
    }

    /// Tells the metrics what can be restored.
    func publishStatus() {
        if isOutdated() { return }
        let record = progress.withLock({ $0.matchesReport }) ? record : nil
        let own = ownReport
        let status = member.status
        var report = own
        // A member that does not follow a leader does not know what it lacks.
        var committed =
            status.hasLeader && status.serving.isReadable
            ? max(status.appliedIndex, status.commitIndex) : nil
        if let record, record.member != 0, record.member != view().member || own.index == 0 && record.state != .working
        {
            report = record.report
            committed = committed.map { record.lacksEntries(upTo: $0) ? $0 : report.index }
        }
        progress.withLock { progress in
            let wallTime = clock.wallTime()
            let period = progress.period.update(
                report, listed: own, committed: committed, now: clock.now(), wallTime: wallTime)
            statistics.withLock {
                $0.windowStartTime = period?.lowerBound ?? 0
                $0.restorableTime = period?.upperBound ?? 0
                let proofs = [record?.report.provenTime ?? 0, $0.provenTime]
                let newest = proofs.filter { $0 <= wallTime.wholeSeconds + BackupPlan.clockTolerance }.max() ?? 0
                if newest > $0.provenTime { $0.isReadDenied = false }
                $0.provenTime = newest
            }
        }
    }

    // MARK: Writing

    /// Lists the archive, catches up with the leader, and ends each timeline that this member's log does not continue. A member
    /// calls it before each base backup, before it makes room, and when it takes over the changes.
    ///
    /// - Returns: nil if this member must not write. If it was offline, it learns only now of an alarm or of another writer.
    func scanForWriting(on workers: StoreWorkers) throws -> BackupPlan? {
        // Each round ends a timeline that has objects, so the archive bounds the number of rounds.
        while true {
            // The log must be read after the scan, or later objects would look like those of another timeline.
            var plan = try scan(on: workers)
            try member.snapshots.catchUp()
            guard mayWrite, isWriter, try plan.hasBase || claim(on: workers) else { return nil }
            let left = try plan.timelines.filter {
                $0.isLeft(by: try member.log.entries(from: ArchiveEnd(of: $0).index))
            }
            guard left.isEmpty else {
                progress.withLock { $0.timelineIDs.formUnion(left.map { $0.id &+ 1 }) }
                continue
            }
            // Only the log has measured the time before this member's start.
            if let newest = plan.names.last, newest == progress.withLock({ $0.steadyClock.inherited }),
                let time = plan.names.map(\.steadyTime).max()
            {
                let times = try member.log.entries(from: member.status.appliedIndex).times
                plan.steadyTime = max(plan.steadyTime, time + 1000 * times.leastAge(of: newest.revision))
            }
            return plan
        }
    }

    /// Returns false while the other thread makes the claim.
    private func claim(on workers: StoreWorkers) throws -> Bool {
        let (cluster, writer) = (member.status.clusterID, view().writer)
        if cluster == options.allowedCluster { return true }
        var state = progress.withLock { progress in
            let before = progress.claim
            if before == .absent { progress.claim = .pending }
            return before
        }
        guard state == .absent else { return state == .held }
        defer { progress.withLock { $0.claim = state } }
        try workers.run { [store] _ in try ArchiveOwnership.claim(store, cluster: cluster, writer: writer) }
        state = .held
        return true
    }

    /// A claim that stays behind does no harm beside the base backups of its cluster.
    private func releaseClaim(on workers: StoreWorkers) {
        guard progress.withLock({ $0.claim == .held }) else { return }
        let name = ArchiveOwnership.claimName(cluster: member.status.clusterID, writer: view().writer)
        try? workers.run { [store] _ in try store.remove(name) }
        progress.withLock { $0.claim = .absent }
    }

    /// Removes the unfinished files of an earlier run of this member. Others may be writing theirs just now.
    func removeUnfinished() {
        let own = (member.status.clusterID, view().writer)
        let addresses = view().addresses
        try? makeWorkers().run { [store, options] _ in
            let files = try store.list("")
            // Those of a copy's original have the same names.
            _ = try addresses.unrecorded(in: Set(files), cluster: own.0, allowed: options.allowedCluster)
            for file in files where file.hasSuffix(DirectoryStore.unfinished) {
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
        do { try work() } catch { member.events.log(.note(.warning, "\(consequence): \(error)")) }
    }

    /// Whether this member knows that a restore would find every change that it has applied. It blocks for a moment.
    var hasArchivedAllChanges: Bool {
        let record = record.flatMap { $0.report.isRestorable ? $0 : nil }
        let own = progress.withLock { max($0.needsBase ? 0 : $0.run?.index ?? 0, $0.listing.window?.lastIndex ?? 0) }
        let archived = max(own, record?.report.index ?? 0)
        let applied = member.status.appliedIndex
        if archived >= applied || record?.lacksEntries(upTo: applied) == false { return true }
        // A stop must not wait for a replica that hangs.
        let log = try? StoreWorkers(timeout: .seconds(1)).run { [member] _ in try member.log.entries(from: archived + 1)
        }
        guard let log, archived > 0, log.previousIndex <= archived else { return false }
        return log.entries.allSatisfy { $0.index <= archived || $0.isHousekeeping }
    }

    /// For a stop whose last step has failed.
    func warnOfUnarchivedChanges(because reason: String) {
        if isOutdated() || options.changeInterval == .zero || hasArchivedAllChanges { return }
        member.events.log(.note(.warning, "this member stops, and the last changes may not be archived: \(reason)"))
    }

    func reportFailure(_ error: any Error) {
        if isStopping.load(ordering: .relaxed) || isOutdated() { return }
        statistics.withLock { $0.failures += 1 }
        member.events.log(.backupFailed(directory: store.location, reason: "\(error)"))
        member.events.mark(kind: "backup", text: "\(Self.failurePrefix)\(error)")
    }
}

extension Entry {
    /// Whether nobody would miss it after a restore. Members add such entries when others stop, and a leader or a writer changes.
    fileprivate var isHousekeeping: Bool {
        if kind != .normal || data.isEmpty { return true }
        switch Command.kind(of: data) {
        case .leaseCheckpoint, .memberUpdate, .clusterVersion, .beginLineage: return true
        case .record: return Command.origin(of: data) == .core
        default: return false
        }
    }
}
