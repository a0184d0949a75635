import CMoonraftSupport
import MoonraftBase
import MoonraftCryptography
import MoonraftDisk
import MoonraftModuleKit
import MoonraftSnapshots
import MoonraftStateMachine
import MoonraftStorage
import Synchronization

/// Makes the base backups of this member, and has them proven and expired. Confined to the thread `backup`.
final class BaseBackups {
    /// After a backup, one that only the changes ask for waits this multiple of its duration.
    private static let restFactor = 4

    private let context: ArchiveContext
    private let workers: StoreWorkers
    private let proofs: BaseProofs
    private let retention: Retention
    private var scans = ScanSchedule()
    private var differences = SettingsDifferences()
    /// Backups of other data that have been logged.
    private var mentioned = 0
    private var backoff: Backoff
    /// A store that loses or damages what it accepts must not get one copy of the database after another.
    private var repairs: Backoff
    /// The last upload, if its check has failed. The store may only have been late.
    private var unchecked: BackupName?
    private var retryAt = Instant.distantPast
    private var restedAt = Instant.distantPast

    private var member: ArchivedMember { context.member }
    private var clock: ArchiveClock { context.clock }
    private var options: BackupOptions { context.options }

    init(_ context: ArchiveContext) {
        self.context = context
        workers = context.makeWorkers()
        proofs = BaseProofs(context, on: workers)
        retention = Retention(context, on: workers, proofs: proofs)
        backoff = Backoff(first: .seconds(5), max: .seconds(min(context.options.intervalSeconds, 300)))
        repairs = Backoff(first: .seconds(10), max: .seconds(context.options.intervalSeconds))
    }

    /// Makes a backup if it is due. Returns the time of the next step.
    func step() -> Instant {
        if claimScan() {
            if clock.now() < retryAt {
                // The failure has been reported. The status must follow the archive all the same.
                _ = try? survey()
            } else {
                attempt()
            }
        }
        let reportAt = differences.report(context)
        context.publishStatus()
        return min(scans.workAt, reportAt, clock.now() + min(ScanSchedule.busyPause, .seconds(options.intervalSeconds)))
    }

    private func claimScan() -> Bool {
        let progress = context.progress.withLock { $0 }
        let isWriter = context.isWriter
        let situation = ScanSchedule.Situation(
            isWriter: isWriter, isRelieved: context.isRelieved, mayWrite: context.mayWrite,
            needsBase: progress.needsBase,
            needsCapacity: progress.needsCapacity, baseTime: isWriter ? nil : context.record?.report.baseTime)
        return scans.claim(
            situation, uploaded: progress.run?.index, isMetered: context.store.isMetered, now: clock.now())
    }

    private func attempt() {
        do {
            scans.workAt = try work()
            guard context.isWriter || context.isRelieved else { return }
            backoff.reset()
            context.statistics.withLock { $0.areBasesFailing = false }
        } catch {
            context.statistics.withLock { $0.areBasesFailing = true }
            context.reportFailure(error)
            retryAt = max(retryAt, clock.now() + backoff.next())
            scans.workAt = retryAt
        }
    }

    /// Lists the archive, and reports its newest base backup.
    private func survey() throws -> BackupPlan {
        let plan = try context.scan(on: workers)
        let newest = plan.newest(at: clock.wallTime().wholeSeconds)
        context.statistics.withLock { $0.lastTime = newest?.time ?? 0 }
        context.publishStatus()
        return plan
    }

    /// Returns when there is more work.
    private func work() throws -> Instant {
        let plan = try survey()
        let now = clock.wallTime().wholeSeconds
        guard context.mayWrite else { return .distantFuture }
        guard context.isWriter else {
            context.progress.withLock { $0.needsCapacity = false }
            return .distantFuture
        }
        let left = plan.secondsLeft(at: now)
        let dueAt = clock.now() + .seconds(left)
        let (needsBase, needsCapacity) = context.progress.withLock {
            ($0.needsBase, exchange(&$0.needsCapacity, with: false))
        }
        var isAsked = needsBase
        if left > 0, !needsBase {
            try proveNewest(of: plan, at: now)
            isAsked = proofs.needsNewBackup
        }
        if needsCapacity, !isAsked, let checked = try context.scanForWriting(on: workers) {
            // A newer backup frees the changes since the last one, unless the retention needs them.
            isAsked = try !retention.makeRoom(for: 2 * databaseBytes, checked) && options.retentionSeconds == 0
        }
        if left > 0, !isAsked { return dueAt }
        if left > 0, clock.now() < restedAt { return min(dueAt, restedAt) }
        let isRepair =
            proofs.needsNewBackup || context.progress.withLock { ($0.base?.index ?? 0) < $0.lostThrough }
        try make(at: clock.wallTime().wholeSeconds)
        if isRepair { restedAt = max(restedAt, clock.now() + repairs.next()) } else { repairs.reset() }
        return clock.now() + .seconds(1)
    }

    /// Makes up for a proof that a restart or an outage has prevented.
    private func proveNewest(of plan: BackupPlan, at now: Int64) throws {
        guard let newest = plan.newest(at: now), newest == unchecked || proofs.isUntried(newest) else { return }
        do {
            guard try proofs.prove(newest) else { return }
        } catch {
            // A damaged backup must leave the status at once.
            _ = try? survey()
            throw error
        }
        if unchecked.take() == newest { repairs.reset() }
        if plan.expired(before: newest).isEmpty { return }
        if let checked = try context.scanForWriting(on: workers) { retention.expireIfDue(checked) }
    }

    private var databaseBytes: UInt64 { member.status.databaseBytesInUse }

    // MARK: One backup

    private func make(at time: Int64) throws {
        let begun = clock.now()
        guard let plan = try context.scanForWriting(on: workers) else { return }
        do {
            guard let (name, bytes) = try upload(at: time, plan) else { return }
            finish(name, bytes: bytes, begunAt: begun, try check(name))
        } catch {
            // The store may be rejecting uploads because it is full of expired backups.
            if context.mayWrite { retention.expireIfDue(plan) }
            throw error
        }
    }

    private func finish(_ name: BackupName, bytes: UInt64, begunAt begun: Instant, _ plan: BackupPlan) {
        let took = clock.now() - begun
        restedAt = clock.now() + took * Self.restFactor
        context.statistics.withLock {
            $0.lastBytes = bytes
            $0.lastDuration = took
            $0.successes += 1
        }
        let removed = retention.expire(before: name, plan)
        let location = context.store.location
        member.events.log(
            .backupSaved(
                file: "\(location)/\(name.text)", revision: name.revision, bytes: bytes, took: took,
                removed: removed))
        member.events.mark(kind: "backup", text: "Revision \(name.revision) was backed up.")
        let others = plan.foreignBackups
        if others.count > mentioned, let best = others.max(by: { $0.revision < $1.revision }) {
            member.events.log(.backupsOfOtherData(directory: location, count: others.count, newest: best.text))
        }
        mentioned = others.count
    }

    /// Nil if this member must not write.
    private func upload(at time: Int64, _ plan: BackupPlan) throws -> (name: BackupName, bytes: UInt64)? {
        let plannedAt = clock.now()
        let backend = try member.snapshots.committedBackend()
        guard context.mayWrite else { return nil }
        let size = try backend.sizes().inUseBytes
        _ = try retention.makeRoom(for: size, plan)
        let (name, bytes) = try workers.run { [context] job in
            try context.store.checkSpace(for: size)
            return try Self.save(backend, for: context.options.recipients, context, job) { meta in
                var name = plan.name(cluster: context.member.status.clusterID, at: time)
                let times = try context.member.log.entries(from: meta.appliedIndex).times
                let now = context.clock.now()
                name.revision = meta.currentRevision
                name.index = meta.appliedIndex
                name.revisionTime = times.seconds(of: name.revision)?.lowerBound
                name.steadyTime += (now - plannedAt).wholeMilliseconds
                context.progress.withLock { $0.steadyClock.made = (name, now) }
                return name
            }
        }
        context.progress.withLock { _ = $0.timelineIDs.insert(name.timelineID) }
        return (name, bytes)
    }

    /// Throws unless a reader finds the new backup. Returns a plan that has it.
    private func check(_ name: BackupName) throws -> BackupPlan {
        // The buffers of the copy are not needed before the next backup.
        defer { moonraft_return_free_memory() }
        do {
            _ = try proofs.prove(name, isNew: true)
            let plan = try survey()
            guard plan.lists(name) else { throw ArchiveError(unlisted: name.text, in: context.store) }
            return plan
        } catch {
            unchecked = name
            retryAt = clock.now() + repairs.next()
            throw error
        }
    }

    /// Writes a copy with the SHA-256 that a restore expects, and returns its name and its length. Runs on a worker.
    ///
    /// - Parameter makeName: gets the commit that the copy holds.
    private static func save(
        _ backend: Backend, for recipients: [AgeRecipient], _ context: ArchiveContext, _ job: StoreWorkers.Job,
        makeName: @escaping (StoredMeta) throws -> BackupName
    ) throws -> (name: BackupName, bytes: UInt64) {
        var name = BackupName(cluster: 0, time: 0, revision: 0, timelineID: 0, writer: 0)
        var byteCount: UInt64 = 0
        do {
            let expected = try backend.sizes().inUseBytes
            let checksum = try context.store.write(name.text, for: recipients, expectedBytes: expected) { append in
                let (size, digest) = try context.copier.copy(
                    backend, holdCommits: context.member.snapshots.holdCommits, progress: job.noteProgress,
                    begin: { name = try makeName($0) }, to: append)
                byteCount = size
                if context.isOutdated() { throw ArchiveError("the settings have changed during the copy") }
                try job.proceed()
                try append(digest)
            } check: { path in
                // A member cannot read what it has encrypted.
                guard name.recipients == nil else { return }
                let file = try BackupFile(path) { _, _, _ in job.noteProgress() }
                try file.checkDigest()
                let revision = try file.inspect(countsKeys: false).revision
                guard revision == name.revision else {
                    throw ArchiveError("the copy ends at revision \(revision), and not at \(name.revision)")
                }
                try job.proceed()
            }
            try context.store.writeChecksum(checksum, of: name)
        } catch {
            // The copy may have failed, or failed its check, because the database is damaged.
            if error is SnapshotError || (error as? BackendError)?.isDamage == true {
                context.member.snapshots.reportDamage()
            }
            throw error
        }
        return (name, byteCount)
    }
}

/// Passes copies of the database to a store, however slow the line is. Any thread.
///
/// A copy pins one commit, so the database grows with the writes until the store has taken the last byte. After a copy has
/// been ended for that, the later ones go to the member's own disk first.
final class BaseCopier: Sendable {
    private let exemptions: [LongRead.Limit]
    private let pacer: BackgroundPacer
    private let wasTooSlow = Atomic(false)

    init(storeCanHang: Bool, pacer: BackgroundPacer) {
        // A bucket may take minutes for one part. It ends a transfer that stands still by itself.
        exemptions = storeCanHang ? [.duration] : [.duration, .progress]
        self.pacer = pacer
    }

    /// - Parameters:
    ///   - holdCommits: as in `MemberSnapshots.holdCommits`. LMDB does not tell which commit it copies, so none may happen until the
    ///     first bytes arrive.
    ///   - begin: gets that commit, before the first bytes are passed on.
    /// - Returns: the length of the copy, and its SHA-256.
    func copy(
        _ backend: Backend, holdCommits: @escaping () -> () -> Void = { {} }, progress: @escaping () -> Void,
        begin: @escaping (StoredMeta) throws -> Void = { _ in }, to append: @escaping ([UInt8]) throws -> Void
    ) throws -> (byteCount: UInt64, digest: [UInt8]) {
        var held: (release: () -> Void, index: UInt64?)?
        defer { held?.release() }
        let copy = BackendCopy(of: backend, pacer: pacer, exemptFrom: exemptions, progress: progress)
        copy.willCopyFile = { held = (holdCommits(), try? backend.committedIndex()) }
        func run(passingTo consume: @escaping ([UInt8]) throws -> Void) throws -> (byteCount: UInt64, digest: [UInt8]) {
            try copy.run(
                .moonraft,
                passingTo: { bytes in
                    if let (release, index) = held.take() {
                        let meta = try? backend.committedMeta()
                        release()
                        guard index == meta?.appliedIndex ?? 0 else {
                            throw ArchiveError("the disk was too slow to begin the copy")
                        }
                        if let meta { try begin(meta) }
                    }
                    try consume(bytes)
                })
        }
        if let spool = makeSpool(for: backend) {
            let result = try run(passingTo: spool.append)
            try spool.read { bytes in
                progress()
                try append(bytes)
            }
            return result
        }
        do {
            return try run(passingTo: append)
        } catch BackendError.disk(let error) where error.reason == .snapshotTooOld {
            wasTooSlow.store(true, ordering: .relaxed)
            throw ArchiveError("\(error); the next attempt copies it to the member's disk first, if that has room")
        }
    }

    /// Nil also if the disk has no room. A direct copy may still succeed at a quieter time.
    private func makeSpool(for backend: Backend) -> SpoolFile? {
        guard wasTooSlow.load(ordering: .relaxed) else { return nil }
        return try? SpoolFile(in: parentDirectory(of: backend.path), expectedBytes: backend.sizes().inUseBytes)
    }
}
