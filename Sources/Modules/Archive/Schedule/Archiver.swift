// Writes the archive of backups (`backup.folder`): a base backup now and then, and the committed changes every second. Each has
// a thread of its own, so the changes go on during a long copy. WriterChoice.swift says which member writes.

import CMoonraftSupport
import MoonraftBase
import MoonraftCryptography
import MoonraftModuleKit
import MoonraftRaftCore
import MoonraftThreads
import Synchronization

/// This member's part in the archive of its cluster.
final class Archiver: Sendable {
    /// How long a stop waits for the last changes.
    private static let stopTime = Duration.seconds(2)

    private let context: ArchiveContext
    private let baseSignals = Mailbox<Void>(capacity: 1)
    private let changeSignals = Mailbox<Void>(capacity: 1)
    private let changeThread = Mutex<OwnedThread?>(nil)

    /// - Parameters:
    ///   - view: what this member knows about its cluster now. Any thread.
    ///   - isOutdated: whether the member has other settings by now. From then on nothing is added or deleted. Any thread.
    init(
        _ options: BackupOptions, store: any ObjectStore, member: ArchivedMember,
        view: @escaping @Sendable () -> BackupView, isOutdated: @escaping @Sendable () -> Bool = { false }
    ) {
        context = ArchiveContext(options, store: store, member: member, view: view, isOutdated: isOutdated)
    }

    var options: BackupOptions { context.options }

    var statistics: BackupStatistics { context.statistics.withLock { $0 } }

    func start() {
        let thread = OwnedThread(name: "archive") { [self] in
            context.removeUnfinished()
            let changes = ChangeShipper(context, wakeBases: { [baseSignals] in _ = baseSignals.offer(()) })
            // The first step may find that a new timeline has begun, which the first base backup must know.
            var next = changes.step()
            startBases()
            while wait(until: next, changeSignals) { next = changes.step() }
            changes.finish()
        }
        changeThread.withLock { $0 = thread }
    }

    /// A stop does not wait for a copy: it leaves the unfinished file behind, and the next run removes it.
    private func startBases() {
        OwnedThread(name: "backup", nice: OwnedThread.bulkNice) { [self] in
            let bases = BaseBackups(context)
            var next = Instant.distantPast
            while wait(until: next, baseSignals) { next = bases.step() }
        }.detach()
    }

    /// Archives the last changes, or logs a warning if that fails or is slow. Call it while the node still runs.
    func stop() {
        context.isStopping.store(true, ordering: .relaxed)
        for signals in [baseSignals, changeSignals] { signals.post(()) }
        let deadline = Instant.now + Self.stopTime
        guard let thread = changeThread.withLock({ $0.take() }) else { return }
        if thread.join(until: { Instant.now > deadline }) { return }
        context.warnOfUnarchivedChanges(
            because: "it has waited \(Self.stopTime.wholeSeconds) s for \(context.store.location) or for a leader")
    }

    /// Waits for the time or a signal. Returns false when the thread must end.
    private func wait(until deadline: Instant, _ signals: Mailbox<Void>) -> Bool {
        var taken: [Void] = []
        while taken.isEmpty, Instant.now < deadline { signals.take(into: &taken, deadline: deadline) }
        return !context.isStopping.load(ordering: .relaxed)
    }
}

// Decides where a member continues the archive. Pure.

/// The end of a timeline in the archive.
struct ArchiveEnd: Equatable {
    var timelineID: UInt32
    /// The last entry; 0 if there is none.
    var index: LogIndex
    /// Since this entry there is no gap.
    var runStart: LogIndex

    /// Whether an object of changes ends here.
    var hasChanges: Bool { index >= runStart }

    init(timelineID: UInt32, index: LogIndex) {
        self.timelineID = timelineID
        self.index = index
        runStart = index + 1
    }

    init(of timeline: Timeline) {
        self.init(timelineID: timeline.id, index: timeline.bases.first(where: \.hasIndex)?.index ?? 0)
        guard let (first, last) = timeline.runs.last, last.indexes.upperBound > index else { return }
        index = last.indexes.upperBound
        runStart = first
    }
}

extension AppliedLog {
    /// The time in the name of its object. If the clock has gone back since the last write, it is the time of that write, because an
    /// earlier one would look like a rollback (``Timeline/isLeft(by:)``).
    var newestSecond: Int64? { times.newestSecond.map { max($0, times.seconds(of: revision)?.lowerBound ?? 0) } }
}

extension Timeline {
    /// Whether a log cannot be the continuation of these objects: the cluster has gone back to an older state, or a member has been
    /// forced to continue alone.
    ///
    /// - Parameter log: from the last archived entry on, of a member that has caught up since the archive was listed.
    func isLeft(by log: AppliedLog) -> Bool {
        let indexes = bases.filter(\.hasIndex).map(\.index) + changes.map(\.indexes.upperBound)
        return indexes.contains { $0 > log.index || $0 <= log.forkIndex } || newest.revision > log.revision
            || endsWithAnotherEntry(than: log) || hasRevision(writtenAgainIn: log)
    }

    /// Exact, but possible only while the member has that entry in memory.
    private func endsWithAnotherEntry(than log: AppliedLog) -> Bool {
        guard let last = runs.last?.last, let own = log.entries.first, own.index == last.indexes.upperBound else {
            return false
        }
        return ChangesName.checksum(of: own) != last.checksum
    }

    /// Whether an archived revision existed before the cluster wrote it. Both times come from the replicated table, in
    /// which a revision's earliest second never rises, so wrong clocks cannot feign a rollback.
    private func hasRevision(writtenAgainIn log: AppliedLog) -> Bool {
        let points =
            bases.compactMap { base in base.revisionTime.map { Point(time: $0, revision: base.revision) } }
            + changes.map { Point(time: $0.time, revision: $0.revision) }
        // The newest is not enough: if the volume was mounted late, that one is already from after the rollback.
        return points.contains { point in
            log.times.seconds(of: point.revision).map { $0.lowerBound > point.time } == true
        }
    }
}

/// The settings of the archive.
struct BackupOptions: Equatable, Sendable {
    var intervalSeconds: Int64 = 3600
    /// How many backups of the same data stay in the directory; at least 1.
    var keep = 24
    /// Every member makes backups, not only one.
    var everyMember = false
    /// The cluster that may begin to write although the archive belongs to another one.
    var allowedCluster: UInt64?
    /// Zero: there are only base backups.
    var changeInterval = Duration.seconds(1)
    /// Zero: what `keep` and the interval give.
    var retentionSeconds: Int64 = 0
    var recipients: [AgeRecipient] = []

    init() {}

    /// How long each point stays restorable.
    var keptSeconds: Int64 { retentionSeconds > 0 ? retentionSeconds : Int64(keep - 1) * intervalSeconds }

    /// See ``BackupName/recipients``.
    var recipientsHash: UInt32? {
        let keys = Set(recipients).map(\.bytes).sorted { $0.lexicographicallyPrecedes($1) }.flatMap(\.self)
        return keys.isEmpty ? nil : moonraft_crc32c(0, keys, keys.count)
    }

    /// Throws if a cluster could not begin to use the store with these options. It blocks.
    ///
    /// - Parameter isNew: the store must also take an object. The present one may be full, which is a reason for other options.
    func tryOut(_ store: any ObjectStore, isNew: Bool, cluster: UInt64) throws {
        try store.create()
        let files = Set(try store.list(BackupName.prefix))
        try ArchiveOwnership.check(files, cluster: cluster, allowed: allowedCluster)
        try checkEncryption(of: files)
        guard isNew else { return }
        // All members try at once.
        let name = "\(BackupName.prefix)trial-\(UInt64.random(in: 0 ... .max).hexadecimal).txt"
        try store.write(name, for: []) { try $0([]) }
        // A bucket may lock its objects.
        try? store.remove(name)
    }

    /// Throws if these options would add plain text to an encrypted archive.
    ///
    /// - Parameter files: the names in the archive.
    func checkEncryption(of files: Set<String>) throws(ArchiveError) {
        guard recipients.isEmpty, files.contains(where: { BackupName($0)?.recipients != nil }) else { return }
        throw ArchiveError(
            "the archive is encrypted, but backup.recipients is empty. Set it, or choose another backup.folder for "
                + "backups without encryption")
    }
}
