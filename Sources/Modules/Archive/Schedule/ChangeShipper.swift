import Glibc
import MoonraftBase
import MoonraftDisk
import MoonraftModuleKit
import MoonraftRaftCore
import MoonraftStateMachine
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
    /// How often a member looks whether it is the writer.
    private static let maxPause = Duration.milliseconds(500)
    private static let pool = CachedThreadPool(name: "backup-merge")

    private let context: ArchiveContext
    private let wakeBases: () -> Void
    private let runInBackground: (@escaping @Sendable () -> Void) -> Void
    private let workers: StoreWorkers
    private var duty: WriterDuty
    /// What the other thread depends on, as of the last step.
    private var wasReady: (isWriter: Bool, mayWrite: Bool, baseTime: Int64) = (false, false, 0)
    private var confirmation: UploadConfirmation
    private var backoff = Backoff(first: .milliseconds(500), max: .seconds(10))
    private var due = Instant.distantPast
    /// Nil while another member is the writer, and until this member has read the archive.
    private var end: ArchiveEnd? {
        didSet {
            context.progress.withLock {
                if end?.timelineID != $0.run?.timelineID { $0.lostThrough = 0 }
                $0.run = end
            }
        }
    }
    /// Whether this member lacks the next entries, and has left them to another one.
    private var lacksEntries = false
    /// The last objects of this member, without a gap, and their frames. It could not read them back. The frames are not
    /// joined, because a buffer that grows to this size leaves several times as much with the allocator.
    private var small: [(name: ChangesName, frames: [UInt8])] = []

    private var member: ArchivedMember { context.member }
    private var clock: ArchiveClock { context.clock }
    private var applied: LogIndex { member.status.appliedIndex }

    /// - Parameters:
    ///   - wakeBases: called when the changes need a base backup, or room.
    ///   - runInBackground: starts work for which the next changes must not wait.
    ///   - propose: as in ``WriterDuty``; by default, the node's.
    init(
        _ context: ArchiveContext, wakeBases: @escaping () -> Void, swap: ((NamedRecord, [UInt8]) -> Void)? = nil,
        runInBackground: @escaping (@escaping @Sendable () -> Void) -> Void = { pool.submit($0) }
    ) {
        self.context = context
        self.runInBackground = runInBackground
        self.wakeBases = wakeBases
        workers = context.makeWorkers()
        duty = WriterDuty(context, swap: swap)
        confirmation = UploadConfirmation(context)
    }

    /// Archives what is new, if that is due and this member is the writer. Returns the time of the next step.
    func step() -> Instant {
        duty.vote()
        duty.nameWriter()
        let now = clock.now()
        let ready = (
            isWriter: context.isWriter, mayWrite: context.mayWrite, baseTime: context.record?.report.baseTime ?? 0
        )
        if !ready.isWriter {
            resign()
            lacksEntries = false
            due = .distantPast
        } else if now >= due, ready.mayWrite, context.options.changeInterval > .zero {
            attempt(begunAt: now)
        }
        if exchange(&wasReady, with: ready) != ready { wakeBases() }
        confirmation.confirmIfDue(on: workers)
        if let index = end?.index ?? context.record?.report.index { member.log.release(through: index) }
        report()
        context.publishStatus()
        return due > now ? min(due, clock.now() + Self.maxPause) : clock.now() + Self.maxPause
    }

    /// The last step, before the member stops.
    func finish() {
        if context.options.changeInterval == .zero { return }
        if let writer = context.record?.member, writer != context.view().member {
            if writer != 0, !context.view().reachable.contains(writer), member.status.serving != .evicted {
                // A writer that stops without a quorum cannot report its last upload.
                if !context.hasArchivedAllChanges { _ = try? context.scan(on: workers) }
                context.warnOfUnarchivedChanges(because: "their writer cannot be reached")
            }
            return
        }
        do {
            if context.mayWrite { try ship() }
            if lacksEntries { throw ArchiveError("only other members have the entries before them") }
            // A member that catches up for its first attempt may learn only then of an alarm.
            if let reasonNotToShip { throw ArchiveError(reasonNotToShip) }
        } catch {
            context.warnOfUnarchivedChanges(because: "\(error)")
        }
        confirmation.confirmIfDue(on: workers)
        report(isLast: true)
        resign()
    }

    /// What keeps the writes of clients from being restorable, although no upload has failed.
    private var reasonNotToShip: String? {
        let serving = member.status.serving
        // The cluster has no writes of clients yet, or it continues without this member.
        if serving.level == .administration || serving == .evicted { return nil }
        if !serving.isReadable { return "it does not serve clients (\(serving.name))" }
        if member.status.hasCorruptAlarm { return "the alarm CORRUPT is active" }
        if let refusal = context.refusal { return refusal }
        if end == nil { return "it has not begun to write the archive" }
        return context.progress.withLock { $0.needsBase } ? "they cannot be restored without a new base backup" : nil
    }

    private func attempt(begunAt now: Instant) {
        do {
            try ship()
            due = now + (end == nil || lacksEntries ? Self.maxPause : context.options.changeInterval)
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
        if context.isRelieved { context.statistics.withLock { $0.areChangesFailing = false } }
    }

    private func report(isLast: Bool = false) {
        if lacksEntries {
            duty.report(.lacksEntries, isLast: isLast)
        } else if context.statistics.withLock({ $0.isStoreFailing }) {
            duty.report(.failing, isLast: isLast)
        } else if context.mayWrite,
            end != nil || context.options.changeInterval == .zero && context.progress.withLock({ $0.isScanned })
        {
            duty.report(.working, isLast: isLast)
        }
    }

    // MARK: Writing

    private func ship() throws {
        // A base backup has begun the next timeline, or another member has begun one for the same data.
        if let timelineID = end?.timelineID, context.progress.withLock({ $0.hasReplaced(timelineID) }) { resign() }
        if end == nil { end = try findEnd() }
        lacksEntries = false
        guard let archived = end?.index, applied > archived else { return }
        let log = try member.log.entries(from: archived + 1)
        // One of these entries may have changed the recipients.
        if context.isOutdated() || context.refusal != nil { return }
        if log.previousIndex > archived { try passEntries(missingFrom: log) }
        if let end, !lacksEntries { try upload(log, after: end) }
    }

    private func upload(_ log: AppliedLog, after end: ArchiveEnd) throws {
        let entries = log.entries.drop { $0.index <= end.index }
        guard let first = entries.first, let last = entries.last else { return }
        let name = ChangesName(
            cluster: member.status.clusterID, time: log.newestSecond ?? clock.wallTime().wholeSeconds,
            revision: log.revision,
            timelineID: end.timelineID,
            writer: context.view().writer, indexes: first.index...last.index, checksum: ChangesName.checksum(of: last),
            isEncrypted: !context.options.recipients.isEmpty)
        let frames = ChangeFrame.encode(entries, cluster: member.status.clusterID, runningHash: log.runningHash)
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
        return ArchiveEnd(timelineID: end.timelineID, index: try member.log.entries(from: applied).forkIndex)
    }

    /// Moves `end` past the entries that this member lacks. After a restart or a snapshot another member may still have them, so
    /// each voter is named once before that.
    private func passEntries(missingFrom log: AppliedLog) throws {
        let index = log.previousIndex
        try merge()
        end = try findEnd()
        guard let end, end.index < index else { return }
        if end.hasChanges || context.progress.withLock({ $0.base?.timelineID == end.timelineID }) {
            // What this member has dropped, the others have dropped too.
            lacksEntries =
                log.compactedIndex <= end.index && context.record?.awaitsOtherWriter(context.viewOfCandidates) == true
            if lacksEntries { return }
            let text =
                "the archive of backups has a gap: it lacks the entries \(end.index + 1) to \(index), which this member no "
                + "longer has in memory; a base backup will follow the gap"
            member.events.log(.note(.warning, text))
        }
        self.end = ArchiveEnd(timelineID: end.timelineID, index: index)
        wakeBases()
    }

    /// Leaves room for a base backup. Without one, the changes could fill a volume for good.
    ///
    /// - Returns: the SHA-256 of the object.
    private func write(_ parts: [[UInt8]], as name: ChangesName) throws -> [UInt8] {
        let reserve = member.status.databaseBytesInUse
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

/// Holds a copy on a local disk until a slow consumer has taken it. The file has no name, so a crash leaves nothing behind.
final class SpoolFile {
    private static let chunkBytes = 1 << 20
    /// Freeing a large file at once would delay the syncs of the log.
    private static let maxFreedBytes: UInt64 = 16 << 20

    private let disk = PosixDisk()
    private let file: DiskFile
    private var size: UInt64 = 0

    init(in directory: String, expectedBytes: UInt64) throws {
        try DiskSpace.check(directory, for: expectedBytes)
        let path = "\(directory)/backup.spool"
        // An empty one is left if a process ended between the next two calls.
        try? disk.remove(path)
        file = try disk.open(path, .createNew)
        try disk.remove(path)
    }

    deinit {
        while size > Self.maxFreedBytes {
            size -= Self.maxFreedBytes
            ftruncate(file.descriptor, off_t(size))
        }
        try? disk.close(file)
    }

    func append(_ bytes: [UInt8]) throws {
        try disk.write(file, at: size, bytes)
        // Otherwise a sync of the log could have to wait for the whole copy.
        try disk.writeBack(file, at: size, count: UInt64(bytes.count), wait: true)
        size += UInt64(bytes.count)
    }

    func read(_ consume: ([UInt8]) throws -> Void) throws {
        for offset in stride(from: 0, to: size, by: Self.chunkBytes) {
            try consume(try disk.read(file, at: offset, count: Self.chunkBytes))
        }
    }
}
