import MoonraftBase
import MoonraftDisk
import MoonraftNode
import MoonraftRaftCore
import MoonraftReplica
import MoonraftThreads

/// Archives the committed entries of the log. Confined to the thread `archive`.
///
/// It takes them from the log in memory, so a write does no work for it, and a store that is slow or gone costs only the bounded
/// memory of that log. If every member has dropped entries meanwhile, the archive gets a gap and a new base backup.
final class ChangeShipper {
    /// Small objects are replaced by one when there are this many, or when they have this size together.
    private static let maxSmallObjects = 300
    private static let maxSmallBytes = 8 << 20
    /// The download of a larger object would delay the next changes.
    private static let maxReadBackBytes = 1 << 20
    /// An upload reports its progress after so many bytes.
    private static let chunkBytes = 1 << 20
    /// How often a member looks whether it is its turn.
    private static let maxPause = Duration.milliseconds(500)
    private static let pool = CachedThreadPool(name: "backup-merge")

    private let context: ArchiveContext
    private let wakeBases: () -> Void
    private let runInBackground: (@escaping @Sendable () -> Void) -> Void
    private let workers: StoreWorkers
    private let calls: ReplicaCalls
    private var turn = ShippingTurn()
    private var confirmation: UploadConfirmation
    private var backoff = Backoff(first: .milliseconds(500), max: .seconds(10))
    private var due = Instant.distantPast
    /// Nil while it is another member's turn, and until this member has read the archive.
    private var end: ArchiveEnd? {
        didSet {
            context.progress.withLock {
                if end?.timelineID != $0.run?.timelineID { $0.lostThrough = 0 }
                $0.run = end
            }
        }
    }
    /// The last entry that this member has found missing from its log, and since when.
    private var missing: (index: LogIndex, since: Instant)?
    /// The last objects of this member, without a gap, and their frames. It could not read them back. The frames are not
    /// joined, because a buffer that grows to this size leaves several times as much with the allocator.
    private var small: [(name: ChangesName, frames: [UInt8])] = []

    private var node: Node { context.node }
    private var clock: ArchiveClock { context.clock }
    private var applied: LogIndex { node.status.appliedIndex.load(ordering: .relaxed) }

    /// - Parameters:
    ///   - wakeBases: called when the changes need a base backup, or room.
    ///   - runInBackground: starts work for which the next changes must not wait.
    init(
        _ context: ArchiveContext, wakeBases: @escaping () -> Void,
        runInBackground: @escaping (@escaping @Sendable () -> Void) -> Void = { pool.submit($0) }
    ) {
        self.context = context
        self.runInBackground = runInBackground
        self.wakeBases = wakeBases
        workers = context.makeWorkers()
        calls = ReplicaCalls(node: context.node)
        confirmation = UploadConfirmation(context)
    }

    /// Archives what is new, if that is due and this member's turn. Returns the time of the next step.
    func step() -> Instant {
        let now = clock.now()
        let isMine = turn.isMine(context.view(), applied: applied, options: context.options, now: now)
        if !isMine {
            resign()
        } else if now >= due, context.mayWrite {
            attempt(begunAt: now)
        }
        confirmation.confirmIfDue(on: workers)
        publish()
        return due > now ? min(due, clock.now() + Self.maxPause) : clock.now() + Self.maxPause
    }

    /// The last step, before the member stops.
    func finish() {
        guard turn.wasMine else { return }
        do {
            if context.mayWrite, try ship() != nil {
                throw ArchiveError("only other members have the entries before them")
            }
            // A member that catches up for its first attempt may learn only then of an alarm.
            if let reasonNotToShip { throw ArchiveError(reasonNotToShip) }
        } catch {
            context.warnOfUnarchivedChanges(because: "\(error)")
        }
        resign()
    }

    /// What keeps the writes of clients from being restorable, although no upload has failed.
    private var reasonNotToShip: String? {
        let serving = node.status.serving
        // The cluster has no writes of clients yet, or it continues without this member.
        if serving.level == .administration || serving == .evicted { return nil }
        if serving != .yes { return "it does not serve clients (\(serving.name))" }
        if node.status.hasCorruptAlarm { return "the alarm CORRUPT is active" }
        return context.progress.withLock { $0.needsBase } ? "they cannot be restored without a new base backup" : nil
    }

    private func attempt(begunAt now: Instant) {
        do {
            due = min(try ship() ?? .distantFuture, now + context.options.changeInterval)
            backoff.reset()
            context.statistics.withLock { $0.areChangesFailing = false }
        } catch {
            if error is DiskSpace.Missing {
                context.progress.withLock { $0.needsCapacity = true }
                wakeBases()
            }
            due = clock.now() + backoff.next()
            // One failure loses nothing, and room may have been made by the next attempt.
            guard backoff.failures > 1 else { return }
            context.statistics.withLock { $0.areChangesFailing = true }
            context.reportFailure(error)
        }
    }

    private func resign() {
        if end != nil { context.warnIfFails("the small objects of the archive were not merged", merge) }
        end = nil
        small = []
        confirmation.reset()
        context.statistics.withLock { $0.areChangesFailing = false }
    }

    /// Tells the log, the other members and the metrics how far the archive is.
    private func publish() {
        let others = context.options.everyMember ? [] : context.view().archived.values.map(\.index)
        if let index = end?.index ?? others.max() {
            node.noteArchived(index)
            context.progress.withLock { $0.announcedIndex = index }
        }
        context.publishStatus()
    }

    // MARK: Writing

    /// - Returns: the time until which this member waits for a stand-in; nil if it does not wait.
    private func ship() throws -> Instant? {
        // A base backup has begun the next timeline, or another member has begun one for the same data.
        if let timelineID = end?.timelineID, context.progress.withLock({ $0.hasReplaced(timelineID) }) { resign() }
        if end == nil { end = try findEnd() }
        guard let archived = end?.index, applied > archived else { return nil }
        let log = try calls.appliedLog(from: archived + 1)
        // One of these entries may have changed the recipients.
        if context.isOutdated() { return nil }
        if log.previousIndex > archived, let deadline = try passEntries(missingFrom: log) { return deadline }
        if let end { try upload(log, after: end) }
        return nil
    }

    private func upload(_ log: AppliedLog, after end: ArchiveEnd) throws {
        let entries = log.entries.drop { $0.index <= end.index }
        guard let first = entries.first, let last = entries.last else { return }
        let name = ChangesName(
            cluster: node.clusterID, time: log.newestSecond ?? clock.wallTime().wholeSeconds,
            revision: log.revision,
            timelineID: end.timelineID,
            writer: context.view().writer, indexes: first.index...last.index, checksum: ChangesName.checksum(of: last),
            isEncrypted: !context.options.recipients.isEmpty)
        let frames = ChangeFrame.encode(entries, cluster: node.clusterID, runningHash: log.runningHash)
        if small.reduce(frames.count, { $0 + $1.frames.count }) > Self.maxSmallBytes { try merge() }
        let digest = try write([frames], as: name)
        if frames.count <= Self.maxReadBackBytes { try confirmation.readBack(name, expecting: digest, on: workers) }
        confirmation.expect(name)
        self.end?.index = last.index
        context.statistics.withLock { $0.changeBytes += UInt64(frames.count) }
        if context.progress.withLock({ $0.needsBase }) { wakeBases() }
        if frames.count > Self.maxSmallBytes { return }
        small.append((name, frames))
        if small.count >= Self.maxSmallObjects { try merge() }
    }

    /// Nil if this member must not write.
    private func findEnd() throws -> ArchiveEnd? {
        guard let timeline = try context.scanForWriting(on: workers)?.timeline else { return nil }
        let end = ArchiveEnd(of: timeline)
        if end.index > 0 { return end }
        return ArchiveEnd(timelineID: end.timelineID, index: try calls.appliedLog(from: applied).forkIndex)
    }

    /// Moves `end` past the entries that this member lacks. After a restart or a snapshot another member may still have them, and
    /// gets the time to stand in.
    ///
    /// - Returns: the end of that time, if `end` has not moved for this reason.
    private func passEntries(missingFrom log: AppliedLog) throws -> Instant? {
        let index = log.previousIndex
        let since = missing.flatMap { $0.index == index ? $0.since : nil } ?? clock.now()
        missing = (index, since)
        try merge()
        end = try findEnd()
        guard let end, end.index < index else { return nil }
        if end.hasChanges || context.progress.withLock({ $0.base?.timelineID == end.timelineID }) {
            let wait = ShippingTurn.standInTime(after: end.index, log, context.view(), options: context.options)
            if clock.now() < since + wait { return since + wait }
            let text =
                "the archive of backups has a gap: it lacks the entries \(end.index + 1) to \(index), which this member no "
                + "longer has in memory; a base backup will follow the gap"
            node.report(.note(.warning, text))
        }
        self.end = ArchiveEnd(timelineID: end.timelineID, index: index)
        wakeBases()
        return nil
    }

    /// Leaves room for a base backup. Without one, the changes could fill a volume for good.
    ///
    /// - Returns: the SHA-256 of the object.
    private func write(_ parts: [[UInt8]], as name: ChangesName) throws -> [UInt8] {
        let reserve = node.status.backendBytesInUse.load(ordering: .relaxed)
        return try workers.run { [context] job in
            try context.store.checkSpace(for: parts.reduce(reserve) { $0 + UInt64($1.count) })
            return try context.store.write(name.text, for: context.options.recipients) { append in
                for part in parts {
                    for start in stride(from: 0, to: part.count, by: Self.chunkBytes) {
                        try job.proceed()
                        try append(Array(part[start...].prefix(Self.chunkBytes)))
                    }
                }
            }
        }
    }

    /// Replaces the small objects by one. If that fails, they stay as they are until they expire.
    private func merge() throws {
        let objects = exchange(&small, with: [])
        let names = objects.map(\.name)
        guard names.count > 1, let first = names.first, var merged = names.last else { return }
        // After a rollback, the object would cover the old timeline's own entries, and a restore would prefer it.
        if context.progress.withLock({ $0.hasReplaced(first.timelineID) }) { return }
        merged.indexes = first.indexes.lowerBound...merged.indexes.upperBound
        let digest = try write(objects.map(\.frames), as: merged)
        confirmation.expect(merged)
        // A bucket takes seconds for so many, and the next changes must not wait.
        runInBackground { [context, merged] in
            context.warnIfFails("merged objects stay in the archive until they expire") {
                try Self.remove(names, replacedBy: merged, digest: digest, in: context.store)
            }
        }
    }

    private static func remove(
        _ names: [ChangesName], replacedBy merged: ChangesName, digest: [UInt8], in store: any ObjectStore
    ) throws {
        if try [.damaged, .missing].contains(store.readBack(merged, expecting: digest)) {
            // A restore would prefer it to the small objects.
            try store.remove(merged.text)
            throw ArchiveError("\(store.location)/\(merged.text) differed from what was written")
        }
        guard try store.list(merged.text).contains(merged.text) else {
            throw ArchiveError(unlisted: merged.text, in: store)
        }
        do {
            for name in names { try store.remove(name.text) }
        } catch let error as ArchiveError where error.kind == .locked {
            // The younger ones are locked too. Retention deletes them all later.
        }
    }
}
