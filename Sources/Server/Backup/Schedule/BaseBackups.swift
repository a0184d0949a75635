import CMoonraftSupport
import MoonraftBase
import MoonraftNode
import MoonraftStorage

/// Makes the base backups of this member, and deletes what has expired. Confined to the thread `backup`.
final class BaseBackups {
    /// How often it checks whether a backup is due and this member must make it, in seconds.
    private static let checkSeconds: Int64 = 10
    /// After a backup, one that only the changes ask for waits this multiple of its duration.
    private static let restFactor = 4

    private let context: ArchiveContext
    private let workers: StoreWorkers
    private var place: Int?
    /// When this member got its rank, in seconds since 1970.
    private var since: Int64 = 0
    /// Backups of other data that have been logged.
    private var mentioned = 0
    private var backoff: Backoff
    private var retryAt = Instant.distantPast
    private var restedAt = Instant.distantPast

    private var node: Node { context.node }
    private var clock: ArchiveClock { context.clock }
    private var options: BackupOptions { context.options }

    init(_ context: ArchiveContext) {
        self.context = context
        workers = context.makeWorkers()
        backoff = Backoff(first: .seconds(5), max: .seconds(min(context.options.intervalSeconds, 300)))
    }

    /// Makes a backup if it is due. Returns the time of the next step.
    func step() -> Instant {
        if clock.now() < retryAt { return retryAt }
        do {
            let pause = try work()
            backoff.reset()
            context.statistics.withLock { $0.areBasesFailing = false }
            return clock.now() + .seconds(pause)
        } catch {
            context.statistics.withLock { $0.areBasesFailing = true }
            context.reportFailure(error)
            retryAt = clock.now() + backoff.next()
            return retryAt
        }
    }

    /// Returns the seconds until the next scan.
    private func work() throws -> Int64 {
        let now = clock.wallTime().wholeSeconds
        let plan = try context.scan(on: workers, listsChanges: context.progress.withLock { $0.run != nil })
        if exchange(&place, with: plan.place) != plan.place { since = now }
        let newest = plan.newest(at: now)
        let times = [newest?.time] + (options.everyMember ? [] : context.view().reported.map(\.time))
        context.statistics.withLock {
            $0.lastTime = newest?.time ?? 0
            $0.restorableTime = max($0.restorableTime, times.compactMap(\.self).max() ?? 0)
        }
        context.shared.report(newest.map { BackupAnnouncement(time: $0.time, timelineID: $0.timelineID) })
        guard let left = plan.secondsLeft(at: now, since: since), context.mayWrite else {
            return min(options.intervalSeconds, Self.checkSeconds)
        }
        let (needsBase, needsCapacity) = context.progress.withLock {
            ($0.needsBase, exchange(&$0.needsCapacity, with: false))
        }
        var isAsked = needsBase
        if needsCapacity, !needsBase, let checked = try context.scanForWriting(on: workers) {
            // If only one backup is left, a newer one frees the changes since then.
            isAsked = try !makeRoom(for: 2 * databaseBytes, checked)
        }
        if left > 0, !isAsked { return min(left, Self.checkSeconds) }
        if left == 0 || clock.now() >= restedAt { try make(at: now) }
        return 1
    }

    private var databaseBytes: UInt64 { node.status.backendBytesInUse.load(ordering: .relaxed) }

    // MARK: One backup

    private func make(at time: Int64) throws {
        let begun = clock.now()
        guard let plan = try context.scanForWriting(on: workers) else { return }
        let calls = ReplicaCalls(node: node)
        let backend = try calls.committedBackend()
        guard context.mayWrite, let meta = try backend.committedMeta() else { return }
        var name = plan.name(cluster: node.clusterID, at: time, revision: meta.currentRevision)
        name.index = meta.appliedIndex
        name.revisionTime = try calls.appliedLog(from: meta.appliedIndex).times.seconds(of: name.revision)?.lowerBound
        let size = try backend.sizes().inUseBytes
        _ = try makeRoom(for: size, plan)
        let bytes = try workers.run { [context, name] job in
            try context.store.checkSpace(for: size)
            return try Self.save(backend, as: name, context, job)
        }
        // The buffers of the copy are not needed before the next backup.
        moonraft_return_free_memory()
        let took = clock.now() - begun
        restedAt = clock.now() + took * Self.restFactor
        context.statistics.withLock {
            $0.lastTime = time
            $0.restorableTime = max($0.restorableTime, time)
            $0.lastBytes = bytes
            $0.lastDuration = took
            $0.successes += 1
        }
        // Older backups may be deleted only now that a verified one is in place.
        context.progress.withLock { _ = $0.timelineIDs.insert(name.timelineID) }
        let after = try context.scan(on: workers)
        let expired = after.expired(after: name)
        let location = context.store.location
        node.report(
            .backupSaved(
                file: "\(location)/\(name.text)", revision: name.revision, bytes: bytes, took: took,
                removed: expired.count))
        let others = plan.foreignBackups
        if others.count > mentioned, let best = others.max(by: { $0.revision < $1.revision }) {
            node.report(.backupsOfOtherData(directory: location, count: others.count, newest: best.text))
        }
        mentioned = others.count
        try remove(expired, after)
    }

    /// Writes a copy with the SHA-256 that a restore expects, and returns its length. Runs on a worker.
    private static func save(
        _ backend: Backend, as name: BackupName, _ context: ArchiveContext, _ job: StoreWorkers.Job
    )
        throws -> UInt64
    {
        var byteCount: UInt64 = 0
        do {
            let expected = try backend.sizes().inUseBytes
            try context.store.write(name.text, for: context.options.recipients, expectedBytes: expected) { append in
                let (size, digest) = try context.copier.copy(backend, progress: job.noteProgress, to: append)
                byteCount = size
                try job.proceed()
                try append(digest)
            } check: { path in
                // A member cannot read what it has encrypted.
                guard name.recipients == nil else { return }
                let file = try BackupFile(path) { _, _, _ in job.noteProgress() }
                try file.checkDigest()
                let revision = try file.inspect(countsKeys: false).revision
                guard revision >= name.revision else {
                    throw ArchiveError("the copy ends at revision \(revision), but \(name.revision) exists")
                }
                try job.proceed()
            }
        } catch {
            // The copy may have failed, or failed its check, because the database is damaged.
            if error is SnapshotError || (error as? BackendError)?.isDamage == true { context.node.scrubNow() }
            throw error
        }
        return byteCount
    }

    // MARK: Deleting

    /// Deletes the oldest backups while the volume has no room for so many bytes. The newest one always stays.
    ///
    /// - Returns: whether it has deleted any, or there was room anyway.
    private func makeRoom(for bytes: UInt64, _ plan: BackupPlan) throws -> Bool {
        func hasCapacity() throws -> Bool {
            try workers.run { [store = context.store] _ in (try? store.checkSpace(for: bytes)) != nil }
        }
        var removed: [BackupName] = []
        for oldest in plan.dispensable(at: clock.wallTime().wholeSeconds) {
            if try hasCapacity() { break }
            removed.append(oldest)
            try remove(removed, plan)
            node.report(
                .note(
                    .warning,
                    "the volume of \(context.store.location) is full, so the backup \(oldest.text) was deleted early"))
        }
        return try !removed.isEmpty || hasCapacity()
    }

    /// The base backups go first, so an interruption leaves no gap after one.
    private func remove(_ bases: [BackupName], _ plan: BackupPlan) throws {
        try context.remove(bases.map(\.text) + plan.obsoleteChanges(without: bases).map(\.text), on: workers)
    }
}
