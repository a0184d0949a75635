// Makes backups on a schedule (`backup.folder`).

import Glibc
import MoonraftBase
import MoonraftCryptography
import MoonraftDisk
import MoonraftNode
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import Synchronization

/// The metrics of scheduled backups.
package struct BackupStatistics: Sendable {
    /// When the newest good backup was made, in seconds since 1970; 0 if there is none.
    package var lastTime: Int64 = 0
    /// The size of the last backup that this process made.
    package var lastBytes: UInt64 = 0
    package var lastDuration: Duration = .zero
    package var successes: UInt64 = 0
    package var failures: UInt64 = 0
}

/// Why no backup was made.
private struct BackupError: Error, CustomStringConvertible {
    let description: String
}

/// The thread that makes the backups of this member.
package final class BackupThread: Sendable {
    fileprivate enum Response: Sendable {
        case replica(ReplicaResponse)
        case backend(Backend)
    }

    private enum Item: Sendable {
        case response(to: UInt64, Response)
        case stop
    }

    /// The thread must end.
    private struct Stopped: Error {}

    /// The thread's state between two scans of the backup directory.
    private struct Memory {
        var histories: Set<UInt32> = []
        var place: Int?
        /// When this member got its rank, in seconds since 1970.
        var since: Int64 = 0
        /// Backups of other data that have been logged.
        var mentioned = 0
    }

    /// How often the thread checks whether a backup is due and this member must make it, in seconds.
    private static let checkSeconds: Int64 = 10
    /// Longest pause after a failure, in seconds.
    private static let retrySeconds: Int64 = 300
    /// Longest time for this member to catch up with the cluster.
    private static let responseTimeout = Duration.seconds(60)
    /// How much of a backup may wait for the disk. The final sync has no progress to report, so it must be short.
    private static let maxUnwrittenBytes: UInt64 = 8 << 20

    package let options: BackupOptions
    private let node: Node
    private let view: @Sendable () -> BackupView
    private let shared: SharedBackups
    private let items = Mailbox<Item>(capacity: 4)
    private let questions = Atomic<UInt64>(0)
    private let state = Mutex(BackupStatistics())
    private let disk = PosixDisk()
    /// Every call on the backup directory goes through these.
    private let workers: DirectoryWorkers

    /// - Parameters:
    ///   - shared: receives the newest backup in the directory.
    ///   - view: what this member knows about its cluster now. Any thread.
    package init(
        _ options: BackupOptions, node: Node, shared: SharedBackups, view: @escaping @Sendable () -> BackupView
    ) {
        self.options = options
        self.node = node
        self.shared = shared
        self.view = view
        workers = DirectoryWorkers(timeout: node.options.backend.readerTimeout)
    }

    package var statistics: BackupStatistics { state.withLock { $0 } }

    package func start() {
        // Shutdown does not wait for a copy: it leaves the unfinished file behind, and the next run removes it.
        OwnedThread(name: "backup", nice: OwnedThread.bulkNice) { [self] in
            try? workers.run { [self] _ in removeUnfinished() }
            var memory = Memory()
            var pause: Int64 = 0
            while wait(seconds: pause) { pause = step(&memory) }
        }.detach()
    }

    package func stop() { items.post(.stop) }

    /// Returns false when the thread must end.
    private func wait(seconds: Int64) -> Bool {
        var batch: [Item] = []
        let end = Instant.now + .seconds(seconds)
        repeat {
            // A response that comes too late must not end the pause.
            items.take(into: &batch, deadline: end)
            if batch.contains(where: { if case .stop = $0 { true } else { false } }) { return false }
            batch.removeAll()
        } while Instant.now < end
        return true
    }

    /// Makes a backup if it is due. Returns the seconds until the next scan.
    private func step(_ memory: inout Memory) -> Int64 {
        do {
            let now = Int64(time(nil))
            let plan = try look(memory)
            memory.histories = plan.histories
            if memory.place != plan.place {
                memory.place = plan.place
                memory.since = now
            }
            let newest = plan.newest(at: now)
            state.withLock { $0.lastTime = newest?.time ?? 0 }
            shared.report(newest.map { BackupAnnouncement(time: $0.time, history: $0.history) })
            // While members differ, this one may have the wrong data, which must not replace good backups.
            guard let left = plan.secondsLeft(at: now, since: memory.since), !node.status.hasCorruptAlarm
            else { return Self.checkSeconds }
            // What no client may read is not worth a backup, and a copy of an unfinished import could not be restored.
            if node.status.serving != .yes { return min(options.intervalSeconds, Self.checkSeconds) }
            if left > 0 { return min(left, Self.checkSeconds) }
            try make(plan, at: now, &memory)
            return 1
        } catch is Stopped {
            return 0
        } catch {
            state.withLock { $0.failures += 1 }
            node.report(.backupFailed(directory: options.directory, reason: "\(error)"))
            return min(options.intervalSeconds, Self.retrySeconds)
        }
    }

    private func look(_ memory: Memory) throws -> BackupPlan {
        let files = try workers.run { [options, disk] _ in
            // Only the directory itself is created: a missing parent is probably a disk that is not mounted.
            if mkdir(options.directory, 0o700) != 0, errno != EEXIST {
                throw DiskError(.createDirectory, path: options.directory, .system(errno))
            }
            return try disk.list(options.directory)
        }
        return BackupPlan(files, cluster: node.clusterID, view: view(), known: memory.histories, options: options)
    }

    // MARK: Data that is up to date

    /// The backend with everything that the cluster had acknowledged before this call.
    ///
    /// A member that was offline has stale data until it has caught up, and would save it under the current time. The
    /// leader must therefore confirm the index that this member has to reach, as for a linearizable read.
    private func levelBackend() throws -> (backend: Backend, revision: Int64) {
        if !node.status.readsNeedNoRound.load(ordering: .acquiring) {
            try ask { [node] in node.confirmRead(BackupWaiter($0)) }
        }
        let revision = node.store.currentRevision
        try ask { [node] in node.commitToBackend(BackupWaiter($0)) }
        guard let backend = try ask({ [node] response in node.onBackend { response(.backend($0)) } }) else {
            throw BackupError(description: "the database is busy")
        }
        return (backend, revision)
    }

    /// Waits for a response. Returns the backend if the response carries one.
    @discardableResult
    private func ask(_ request: (@escaping @Sendable (Response) -> Void) -> Bool) throws -> Backend? {
        let number = questions.wrappingAdd(1, ordering: .relaxed).newValue
        guard request({ [items] in items.post(.response(to: number, $0)) }) else {
            throw BackupError(description: "this member is too busy")
        }
        let deadline = Instant.now + Self.responseTimeout
        while Instant.now < deadline {
            var batch: [Item] = []
            items.take(into: &batch, deadline: deadline)
            var found: Response?
            for item in batch {
                switch item {
                case .response(let question, let response): if question == number { found = response }
                case .stop:
                    items.post(.stop)
                    throw Stopped()
                }
            }
            switch found {
            case .backend(let backend): return backend
            case .replica(.rejected(let error)): throw Self.behind("\(error)")
            case .replica: return nil
            case nil: continue
            }
        }
        throw Self.behind("no response within \(Self.responseTimeout.wholeSeconds) s")
    }

    private static func behind(_ reason: String) -> BackupError {
        BackupError(
            description: "this member may lack recent writes, because it has not caught up with a leader: \(reason)")
    }

    // MARK: One backup

    private func make(_ plan: BackupPlan, at time: Int64, _ memory: inout Memory) throws {
        let begun = Instant.now
        let (backend, revision) = try levelBackend()
        // A member that was offline learns only now of an alarm that was raised meanwhile.
        if node.status.hasCorruptAlarm { return }
        let planned = plan.name(cluster: node.clusterID, at: time, revision: revision)
        let (name, report) = try workers.run { [self] in try save(backend, as: planned, $0) }
        let path = "\(options.directory)/\(name.text)"
        let took = Instant.now - begun
        state.withLock {
            $0.lastTime = time
            $0.lastBytes = report.totalBytes
            $0.lastDuration = took
            $0.successes += 1
        }
        // Older backups may be deleted only now that a verified file is in place.
        memory.histories.insert(name.history)
        let surplus = try look(memory).surplus(after: name)
        node.report(
            .backupSaved(
                file: path, revision: report.revision, bytes: report.totalBytes, took: took, removed: surplus.count))
        let others = plan.otherData(at: revision)
        if others.count > memory.mentioned, let best = others.max(by: { $0.revision < $1.revision }) {
            node.report(.backupsOfOtherData(directory: options.directory, count: others.count, newest: best.text))
        }
        memory.mentioned = others.count
        for old in surplus {
            try workers.run { [options, disk] _ in try disk.remove("\(options.directory)/\(old.text)") }
        }
    }

    /// Writes a backup, checks it and gives it its final name. Runs on a worker.
    private func save(
        _ backend: Backend, as planned: BackupName, _ job: DirectoryWorkers.Job
    ) throws -> (BackupName, SnapshotReport) {
        let part = "\(options.directory)/\(planned.text)\(Self.unfinished)"
        let revision = planned.revision
        try DiskSpace.check(options.directory, for: try backend.sizes().inUseBytes)
        do {
            try write(backend, to: part, job)
            let file = try BackupFile(part) { _, _, _ in job.noteProgress() }
            try file.checkDigest()
            let report = try file.inspect(countsKeys: false)
            guard report.revision >= revision else {
                throw BackupError(description: "the copy ends at revision \(report.revision), but \(revision) exists")
            }
            var name = planned
            name.revision = report.revision
            try job.proceed()
            try disk.rename(part, to: "\(options.directory)/\(name.text)")
            try disk.synchronizeDirectory(options.directory)
            return (name, report)
        } catch {
            try? disk.remove(part)
            // The copy may have failed, or failed its check, because the database is damaged.
            if error is SnapshotError || (error as? BackendError)?.isDamage == true { node.scrubNow() }
            throw error
        }
    }

    /// Writes a copy with the SHA-256 that `snapshot verify` and `snapshot restore` expect, and makes it durable.
    private func write(_ backend: Backend, to path: String, _ job: DirectoryWorkers.Job) throws {
        let file = try disk.open(path, .createNew)
        defer { try? disk.close(file) }
        try job.proceed()
        let hash = RunningHash(.sha256)
        var written: UInt64 = 0
        let steps = node.status.background.steps()
        let size = try BackendStream.copy(backend, purpose: "backup") { chunk, offset throws(DiskError) in
            hash.update(chunk)
            try disk.write(file, at: offset, chunk)
            if offset - written >= Self.maxUnwrittenBytes {
                try disk.writeBack(file, at: written, count: offset - written, wait: true)
                written = offset
            }
            job.noteProgress()
            steps.giveWay()
        }
        try job.proceed()
        try disk.write(file, at: size, hash.digest.bytes)
        try disk.synchronize(file)
        // The check that follows then reads the disk, not this machine's memory.
        posix_fadvise(file.descriptor, 0, 0, POSIX_FADV_DONTNEED)
    }

    private static let unfinished = ".part"

    /// Removes unfinished files from an earlier run of this member.
    private func removeUnfinished() {
        let writer = view().writer
        for file in (try? disk.list(options.directory)) ?? [] where file.hasSuffix(Self.unfinished) {
            guard let name = BackupName(String(file.dropLast(Self.unfinished.count))),
                name.cluster == node.clusterID, name.writer == writer
            else { continue }
            try? disk.remove("\(options.directory)/\(file)")
        }
    }
}

/// Hands a response of the replica to the thread.
private final class BackupWaiter: ResponseWaiter {
    let loopIndex = 0
    private let body: @Sendable (BackupThread.Response) -> Void

    init(_ body: @escaping @Sendable (BackupThread.Response) -> Void) { self.body = body }

    func replicaResponded(_ response: ReplicaResponse) { body(.replica(response)) }
}
