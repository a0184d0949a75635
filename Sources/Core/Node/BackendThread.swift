// The only writer of the LMDB backend.
//
// One transaction carries the records, the bucket changes, the deletions of a compaction and the applied index.
// After a crash the backend therefore holds exactly the state after some log entry.

import CMoonraftSupport
import MoonraftBase
import MoonraftDisk
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftMetrics
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads
import Synchronization

/// Commits the changes that the replica has frozen, one set at a time.
final class BackendThread: Sendable {
    private enum Job: Sendable {
        case commit(PendingCommit)
        case install(file: String, keepingOldAs: String?, MVCCConfiguration, @Sendable (InstalledSnapshot) -> Void)
        case perform(@Sendable (Backend) -> Void)
        case stop
    }

    /// After this many bytes of records, the first second without a write returns their free memory to the system.
    private static let burstBytes = 64 << 20
    /// A commit that is behind compresses for this long. It does not stop altogether, because compression helps if
    /// the cause is a slow disk.
    private static let compressionTimeWhenBehind = Duration.milliseconds(25)

    let backend: Backend
    /// Nil if the disk has no budget.
    let volume: DataVolume?
    private let jobs = Mailbox<Job>(capacity: 64)
    let fatal: FatalHandler
    let status: NodeStatus
    private let slowTime: Duration
    /// With this many bytes in the running commit and the next one, large writes wait.
    private let backlogBytes: Int
    private let keyCount: @Sendable () -> Int
    private let onCommitted: @Sendable (PendingCommit) -> Void
    private let onDiskMeasured: @Sendable (DiskRoom) -> Void
    let onDamage: @Sendable (Damage) -> Void
    private let onSlow: @Sendable (Duration) -> Void
    private let report: LogEventHandler
    let commitDurations: DurationHistogram
    /// For how long the commit in progress has not moved; nil if there is none.
    private let secondsWithoutProgress = Mutex<UInt64?>(nil)
    private let thread = Mutex<OwnedThread?>(nil)
    /// Not nil while a rebuild runs.
    let rebuildNotes = Mutex<RebuildState?>(nil)
    let rebuildThread = Mutex<OwnedThread?>(nil)

    init(
        backend: Backend, volume: DataVolume? = nil, slowTime: Duration, backlogBytes: Int = .max, status: NodeStatus,
        report: @escaping LogEventHandler = { _ in }, fatal: @escaping FatalHandler,
        keyCount: @escaping @Sendable () -> Int = { 0 },
        onCommitted: @escaping @Sendable (PendingCommit) -> Void,
        onDiskMeasured: @escaping @Sendable (DiskRoom) -> Void = { _ in },
        onDamage: @escaping @Sendable (Damage) -> Void = { _ in },
        onSlow: @escaping @Sendable (Duration) -> Void
    ) {
        self.backend = backend
        self.status = status
        self.slowTime = slowTime
        self.backlogBytes = backlogBytes
        self.fatal = fatal
        self.onCommitted = onCommitted
        self.volume = volume
        self.keyCount = keyCount
        self.onDiskMeasured = onDiskMeasured
        self.onDamage = onDamage
        self.onSlow = onSlow
        self.report = report
        commitDurations = DurationHistogram(HistogramBuckets(start: 0.001, factor: 2, count: 14))
        publishSizes()
    }

    func start() {
        measureDisk()
        thread.withLock { $0 = OwnedThread(name: "backend") { [self] in run() } }
    }

    /// Queues a commit. Only the replica calls this.
    func commit(_ pending: PendingCommit) {
        secondsWithoutProgress.withLock { $0 = 0 }
        jobs.post(.commit(pending))
    }

    /// Call it once a second. Returns for how many seconds a commit has waited for the disk.
    func countSecondWithoutProgress() -> UInt64 {
        secondsWithoutProgress.withLock { seconds in
            seconds? += 1
            return seconds ?? 0
        }
    }

    /// The disk has responded, although the commit has to wait longer.
    func noteProgress() { secondsWithoutProgress.withLock { $0? = 0 } }

    /// Replaces the backend's file by the file of a checked snapshot and passes the new state to `done`. Runs after
    /// all queued commits; the replica makes no new commit until it has adopted that state.
    ///
    /// - Parameter keptPath: where to keep the old file, because it is damaged.
    func install(
        file: String, keepingOldAs keptPath: String? = nil, store: MVCCConfiguration,
        _ done: @escaping @Sendable (InstalledSnapshot) -> Void
    ) {
        jobs.post(.install(file: file, keepingOldAs: keptPath, store, done))
    }

    /// Runs `body` on this thread between commits. Returns false when the queue is full.
    func perform(_ body: @escaping @Sendable (Backend) -> Void) -> Bool {
        jobs.offer(.perform(body))
    }

    /// Like `perform`, but always queues `body`.
    func performWithoutLimit(_ body: @escaping @Sendable (Backend) -> Void) { jobs.post(.perform(body)) }

    /// Gives the memory that the process has freed, also that of the last commit, back to the system.
    func returnFreeMemory() { performWithoutLimit { _ in moonraft_return_free_memory() } }

    /// Waits until everything queued before this call is done.
    func drain() {
        let signal = Mailbox<Int>(capacity: 1)
        jobs.post(.perform { _ in signal.post(1) })
        var done: [Int] = []
        while done.isEmpty {
            signal.take(into: &done, deadline: Instant.now + .seconds(1))
        }
    }

    func stop() {
        endDefragmentation()
        jobs.post(.stop)
        thread.withLock { $0 }?.join()
    }

    private func run() {
        var batch: [Job] = []
        var writtenBytes = 0
        let reader = try? LMDBRecordReader(backend, fatal: fatal)
        while true {
            batch.removeAll(keepingCapacity: true)
            jobs.take(into: &batch, deadline: Instant.now + .seconds(1))
            if batch.isEmpty, writtenBytes >= Self.burstBytes {
                writtenBytes = 0
                moonraft_return_free_memory()
            }
            var hasCommitted = false
            for job in batch {
                switch job {
                case .commit(let pending):
                    write(pending, reader)
                    hasCommitted = true
                    writtenBytes += pending.records?.recordBytes ?? 0
                case .install(let file, let keptPath, let store, let done):
                    installNow(file, keepingOldAs: keptPath, store, done)
                case .perform(let body): body(backend)
                case .stop: return
                }
            }
            if !hasCommitted { measureDisk() }
            freeUnusedSpace()
            backend.watchPageFaults(now: Instant.now)
        }
    }

    private func freeUnusedSpace() {
        freeReplacedFiles()
        for overrun in backend.enforceReadLimits(now: Instant.now) { report(.longReadEnded(overrun)) }
    }

    private func measureDisk() {
        if let room = volume?.measure(status.backend, keyCount: keyCount()) { onDiskMeasured(room) }
    }

    /// Commits, and waits for as long as the disk is full.
    private func update(_ pending: PendingCommit) throws(BackendError) {
        let isBehind = status.pendingBytes.load(ordering: .relaxed) > backlogBytes / 2
        var shortage: BackendError?
        for attempt in 1... {
            do throws(BackendError) {
                return try backend.update { transaction throws(BackendError) in
                    let deadline = isBehind ? Instant.now + Self.compressionTimeWhenBehind : nil
                    try transaction.write(pending, compressingUntil: deadline)
                }
            } catch {
                // If LMDB could not write its meta page, it rejects all later transactions. The file is not damaged.
                guard error.isDiskFull else { throw shortage ?? error }
                shortage = error
                noteProgress()
                guard volume?.makeRoom(for: .database, attempt: attempt) == true else { throw error }
                freeUnusedSpace()
                measureDisk()
                if volume?.isExhausted.load(ordering: .relaxed) == true { abandonWaitingRebuild() }
            }
        }
    }

    private func write(_ pending: PendingCommit, _ deletionReader: LMDBRecordReader?) {
        let start = Instant.now
        // Deleting a record reads its pages.
        if let deletionReader, deletionReader.isCold { deletionReader.prefetch(pending.deletedRevisions, waits: true) }
        do throws(BackendError) {
            try update(pending)
        } catch {
            secondsWithoutProgress.withLock { $0 = nil }
            // The member is stopping. Its log has these entries, and the next start applies them again.
            if error.isDiskFull, volume?.mayWait.load(ordering: .relaxed) == false { return }
            guard error.isDamage else { fatal("\(error)") }
            return onDamage(.failedCommit("\(error)"))
        }
        noteDeletions(pending.deletedRevisions)
        status.backend.compactedRecords.add(UInt64(pending.deletedRevisions.count), ordering: .relaxed)
        let elapsed = Instant.now - start
        commitDurations.observe(elapsed)
        if !pending.deletedRevisions.isEmpty { status.maintenance.compactionCommit.observe(elapsed) }
        status.backend.committedRecordBytes.wrappingAdd(pending.records?.recordBytes ?? 0, ordering: .relaxed)
        if elapsed > slowTime { onSlow(elapsed) }
        publishSizes()
        measureDisk()
        secondsWithoutProgress.withLock { $0 = nil }
        onCommitted(pending)
    }

    /// Frees the files that an installed snapshot or a rebuild has replaced, once no reader uses them.
    func freeReplacedFiles() {
        let files = backend.releaseReplaced()
        if !files.isEmpty {
            DeletedFiles.free(files.map(\.descriptor), status.background) { withExtendedLifetime(files) {} }
        }
    }

    func publishSizes() {
        guard let sizes = try? backend.sizes() else { return }
        status.backend.fileBytes.store(sizes.allocatedBytes, ordering: .relaxed)
        status.backend.measuredBytesInUse.store(sizes.inUseBytes, ordering: .relaxed)
    }
}

extension Damage {
    /// The damage that an error describes.
    init(_ error: BackendError) {
        if case .damagedRecord(_, let revision) = error {
            self = .records([Revision(revision)])
        } else {
            self = .file("\(error)")
        }
    }
}

/// Reads the state buckets at start or from an installed snapshot.
package struct BackendStateReader: StateReader, Sendable {
    let reader: BackendReader
    let fatal: FatalHandler

    package init(reader: BackendReader, fatal: @escaping FatalHandler) {
        self.reader = reader
        self.fatal = fatal
    }

    package func forEach(
        in bucket: StateBucket, _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Void
    ) {
        do throws(BackendError) {
            try reader.scan(bucket.stored) { key, value in
                body(key, value)
                return true
            }
        } catch {
            fatal("\(error)")
        }
    }
}

// Snapshots of the backend. An outgoing snapshot is streamed from the live file; a received file replaces the
// backend's file. Neither is copied on this disk, because the log waits for the same disk.

extension BackendThread {
    /// Streams the state to all members in `requests`. It includes every commit queued before this call, and stays
    /// pinned in the backend until the last transfer has read it, within the limits of a ``LongRead``.
    ///
    /// - Parameter ended: called for each transfer with its result, on any thread.
    func send(
        _ requests: [SnapshotRequest], to peers: any PeerLinks, report: @escaping LogEventHandler,
        ended: @escaping @Sendable (MemberID, SnapshotOutcome) -> Void
    ) {
        let isTaken = perform { backend in
            do {
                let snapshot = try backend.snapshot()
                let metadata = try ReceivedSnapshots.metadata(of: snapshot)
                // The completion must not keep the snapshot, which would pin it until the receiver has responded.
                let bytes = snapshot.byteCount
                for request in requests {

                    var message = request.message
                    message.body = .snapshot(metadata)
                    let begun = Instant.now
                    peers.sendSnapshot(message, source: snapshot) { outcome in
                        if outcome == .delivered {
                            report(
                                .snapshotSent(
                                    to: request.name, index: metadata.index, bytes: bytes,
                                    entriesBehind: request.entriesBehind,
                                    took: Instant.now - begun))
                        }
                        ended(request.to, outcome)
                    }
                }
            } catch {
                report(.note(.warning, "cannot take a snapshot: \(error)"))
                for request in requests { ended(request.to, .failed) }
            }
        }
        if isTaken { return }
        for request in requests { ended(request.to, .failed) }
    }

    /// Replaces the backend's file by a received one. Readers keep the old state until the replica activates the
    /// new one, so records and index change together.
    func installNow(
        _ file: String, keepingOldAs keptPath: String? = nil, _ store: MVCCConfiguration,
        _ done: @escaping @Sendable (InstalledSnapshot) -> Void
    ) {
        // Normal priority: the member applies nothing until this has ended.
        OwnedThread(name: "install") { [self] in
            do {
                if let keptPath { try Backend.setAside(directory: backend.path, as: keptPath) }
                let replacement = try backend.replace(withFile: file, isVerified: true, on: volume?.disk ?? PosixDisk())
                let state = try replacement.makeReader()
                try state.renew()
                let records = LMDBRecordReader(bulk: try replacement.makeReader(), fatal: fatal)
                let contents = try StoreContents(of: records, configuration: store)
                done(
                    InstalledSnapshot(
                        state: BackendStateReader(reader: state, fatal: fatal), contents: contents
                    ) { [self] in
                        replacement.activate()
                        performWithoutLimit { [self] _ in publishSizes() }
                    })
            } catch {
                fatal("snapshot \"\(file)\": \(error)")
            }
        }.join()
    }
}

// Writes the changes of the state machine to the backend.

extension BackendTransaction {
    /// Writes everything that belongs to one commit of the state machine.
    package func write(_ pending: PendingCommit, compressingUntil deadline: Instant? = nil) throws(BackendError) {
        try pending.records?.forEach { revision, isTombstone, bytes throws(BackendError) in
            if let deadline, Instant.now > deadline { endCompression() }
            try RevisionKey(main: revision.main, sub: revision.sub, isTombstone: isTombstone)
                .withBytes { key throws(BackendError) in
                    try put(.key, key: key, value: bytes, author: PendingRecords.author(of: bytes), append: true)
                }
        }
        for revision in pending.deletedRevisions { try deleteRecord(revision) }
        for change in pending.changes { try write(change) }
    }

    /// Writes one change to its bucket.
    package func write(_ change: BucketChange) throws(BackendError) {
        try change.key.withUnsafeBufferPointer { key throws(BackendError) in
            let key = UnsafeRawBufferPointer(key)
            guard let value = change.value else {
                try delete(change.bucket.stored, key: key)
                return
            }
            try value.withUnsafeBufferPointer { value throws(BackendError) in
                try put(change.bucket.stored, key: key, value: UnsafeRawBufferPointer(value))
            }
        }
    }

    func deleteRecord(_ revision: Revision) throws(BackendError) {
        // The key of a tombstone is one byte longer, and the revision does not say which kind it is.
        for isTombstone in [false, true] {
            let key = RevisionKey(main: revision.main, sub: revision.sub, isTombstone: isTombstone)
            if try key.withBytes({ key throws(BackendError) in try delete(.key, key: key) }) { return }
        }
    }
}

extension StateBucket {
    /// The named database that holds this bucket.
    var stored: BackendBucket {
        switch self {
        case .meta: .meta
        case .lease: .lease
        case .alarm: .alarm
        case .auth: .auth
        case .authRoles: .authRoles
        case .authUsers: .authUsers
        case .members: .members
        case .membersRemoved: .membersRemoved
        case .cluster: .cluster
        case .plugins: .plugins
        }
    }
}
