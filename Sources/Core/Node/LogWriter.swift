// Makes persist batches durable, on the log thread or directly on the caller's thread.
//
// Waking a thread costs a lone client's put 25–35 µs. The thread that runs the replica's turn therefore writes the
// log itself when it can afford to wait (`TurnLoops.mayWaitForDisk`). It does so only while the disk is quick: after
// a slow sync, batches go to the log thread, so a stalled disk cannot stop ticks and reads.

import DequeModule
import MoonraftBase
import MoonraftMetrics
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStorage
import MoonraftThreads
import Synchronization

/// The write-ahead log behind a queue of ordered batches.
final class LogWriter: Sendable {
    private enum Job: Sendable {
        case persist(PersistBatch, then: (any TurnLoop)?)
        case release(LogRelease)
        case stop
    }

    private let jobs: Mailbox<Job>
    private let wal: Mutex<WALBox>
    private let volume: DataVolume
    /// Jobs that the log thread has queued or is running: batches, releases, segment preparation.
    private let outstanding = Atomic<Int>(0)
    private let secondsWithoutProgress = Atomic<UInt64>(0)
    /// The duration of the last sync in nanoseconds.
    private let lastSync = Atomic<Int64>(0)
    /// Its value at the last `takeSyncSample`.
    private let sampledSync = Atomic<Int64>(0)
    private let slowTime: Duration
    private let fatal: FatalHandler
    private let onPersisted: @Sendable (UInt64, (any TurnLoop)?) -> Void
    private let onSlow: @Sendable (Duration) -> Void
    let syncDurations: DurationHistogram
    let writeDurations: DurationHistogram
    private let status: NodeStatus
    private let thread = Mutex<OwnedThread?>(nil)

    /// The thread that runs the turn may wait for syncs shorter than this.
    private static let quickSyncTime: Duration = .milliseconds(2)
    /// Time between the steps that prepare a segment while no batch arrives.
    private static let preparationPause: Duration = .milliseconds(5)
    private static let minRoomForSlowRelease: Int64 = 512 << 20

    /// The log. The mutex confines it to one thread at a time.
    private struct WALBox: ~Copyable {
        // Not checked by the compiler: WAL is a class without locks and is only used under the mutex.
        nonisolated(unsafe) let wal: WAL
    }

    /// - Parameters:
    ///   - onPersisted: called on the log thread with the sequence of a durable batch, and the loop that was given
    ///     with it.
    ///   - onSlow: called with the duration of a sync over `slowTime`.
    init(
        wal: WAL, volume: DataVolume, queueLength: Int, slowTime: Duration, status: NodeStatus,
        fatal: @escaping FatalHandler, onPersisted: @escaping @Sendable (UInt64, (any TurnLoop)?) -> Void,
        onSlow: @escaping @Sendable (Duration) -> Void
    ) {
        jobs = Mailbox(capacity: queueLength)
        // The caller hands the log over. From here on it is only used under the mutex.
        nonisolated(unsafe) let given = wal
        self.wal = Mutex(WALBox(wal: given))
        self.volume = volume
        self.status = status
        self.slowTime = slowTime
        self.fatal = fatal
        self.onPersisted = onPersisted
        self.onSlow = onSlow
        syncDurations = DurationHistogram(HistogramBuckets(start: 0.001, factor: 2, count: 14))
        writeDurations = DurationHistogram(HistogramBuckets(start: 0.001, factor: 2, count: 14))
    }

    /// Starts the log thread.
    func start() {
        thread.withLock { $0 = OwnedThread(name: "wal") { [self] in run() } }
    }

    /// Whether the log thread has nothing to do.
    var isIdle: Bool { outstanding.load(ordering: .acquiring) == 0 }

    /// Call it once a second. Returns how many seconds the log thread has spent on its current jobs.
    func countSecondWithoutProgress() -> UInt64 {
        isIdle ? 0 : secondsWithoutProgress.add(1, ordering: .relaxed).newValue
    }

    /// The duration of the last sync; nil if there was none since the previous call. Two syncs hardly ever agree to the
    /// nanosecond, so writes need not count them.
    func takeSyncSample() -> Duration? {
        let last = lastSync.load(ordering: .relaxed)
        return sampledSync.exchange(last, ordering: .relaxed) == last ? nil : .nanoseconds(last)
    }

    /// Whether `persistNow` would neither wait for the log thread nor for a slow or full disk.
    var isIdleAndQuick: Bool {
        isIdle && .nanoseconds(lastSync.load(ordering: .relaxed)) < Self.quickSyncTime
            && volume.hasReserve.load(ordering: .relaxed)
    }

    /// Writes a batch on the calling thread. Call it only when `isIdleAndQuick`.
    func persistNow(_ batch: PersistBatch) {
        write([batch])
    }

    /// Hands a batch to the log thread, which reports it through `onPersisted`.
    func persist(_ batch: PersistBatch, then loop: (any TurnLoop)?) {
        outstanding.add(1, ordering: .acquiringAndReleasing)
        jobs.post(.persist(batch, then: loop))
    }

    /// Deletes log entries that the backend has made unnecessary.
    func release(_ release: LogRelease) {
        outstanding.add(1, ordering: .acquiringAndReleasing)
        jobs.post(.release(release))
    }

    private func write(_ release: LogRelease) {
        let start = Instant.now
        var recordedAt = start
        wal.withLock { box in
            // A disk that is short of space needs the blocks at once.
            let isUrgent = volume.roomBytes.load(ordering: .relaxed) < Self.minRoomForSlowRelease
            let held = isUrgent ? nil : HeldSegments(in: box.wal.directory, status.background)
            do { try box.wal.release(release) { recordedAt = Instant.now } } catch { fatal("\(error)") }
            _ = consume held
        }
        let end = Instant.now
        let durations = status.maintenance
        durations.snapshotRecord.observe(recordedAt - start)
        durations.snapshotSync.observe(end - recordedAt)
        durations.snapshotSave.observe(end - start)
    }

    /// Writes all queued batches, closes the log and ends the thread.
    func stop() {
        jobs.post(.stop)
        thread.withLock { $0 }?.join()
    }

    private func run() {
        var batch: [Job] = []
        var persists: [PersistBatch] = []
        var loop: (any TurnLoop)?
        var isPreparing = true
        while true {
            secondsWithoutProgress.store(0, ordering: .relaxed)
            batch.removeAll(keepingCapacity: true)
            let pause = isPreparing ? Self.preparationPause : .seconds(1)
            jobs.take(into: &batch, deadline: Instant.now + pause)
            var stopping = false
            for job in batch {
                switch job {
                case .persist(let persist, let then):
                    persists.append(persist)
                    loop = then
                case .release(let release):
                    writeAll(&persists, then: loop)
                    write(release)
                    outstanding.subtract(1, ordering: .acquiringAndReleasing)
                case .stop: stopping = true
                }
            }
            writeAll(&persists, then: loop)
            if stopping {
                wal.withLock { box in
                    do { try box.wal.close() } catch { fatal("close: \(error)") }
                }
                return
            }
            if jobs.isEmpty { isPreparing = prepare() }
        }
    }

    /// Writes all queued batches with one write and one sync.
    private func writeAll(_ batches: inout [PersistBatch], then loop: (any TurnLoop)?) {
        guard let last = batches.last else { return }
        write(batches)
        outstanding.subtract(batches.count, ordering: .acquiringAndReleasing)
        batches.removeAll(keepingCapacity: true)
        onPersisted(last.sequence, loop)
    }

    private func write(_ batches: [PersistBatch]) {
        wal.withLock { box in
            do {
                for batch in batches { try box.wal.append(batch) }
                let begun = Instant.now
                try box.wal.write()
                // Only one thread observes at a time, because the mutex is held.
                writeDurations.observe(Instant.now - begun)
                let synced = try box.wal.flush()
                status.walBytesWritten.store(
                    box.wal.statistics.bytesWritten, ordering: .relaxed)
                if synced {
                    // With direct I/O the write waits for the disk too. Alerts on slow syncs must see that time.
                    let elapsed = Instant.now - begun
                    syncDurations.observe(elapsed)
                    let ended = begun + elapsed
                    status.syncs.note(batches, during: begun...ended)
                    status.background.noteSync(elapsed, endedAt: ended)
                    lastSync.store(elapsed.wholeNanoseconds, ordering: .relaxed)
                    if elapsed > slowTime { onSlow(elapsed) }
                }
            } catch {
                fatal("\(error)")
            }
        }
    }

    /// Takes one step to prepare a segment. Returns whether more steps are needed.
    private func prepare() -> Bool {
        outstanding.add(1, ordering: .acquiringAndReleasing)
        defer { outstanding.subtract(1, ordering: .acquiringAndReleasing) }
        return wal.withLock { box in
            guard box.wal.needsPreparation, volume.hasRoomForSpareSegment else { return false }
            do { try box.wal.prepareSegment() } catch { fatal("\(error)") }
            return box.wal.needsPreparation
        }
    }
}

/// Ends the process with a message.
package typealias FatalHandler = @Sendable (String) -> Never

/// The latest syncs of the log, so that a slow or a traced write can tell which one it has waited for. Any thread.
package final class RecentSyncs: Sendable {
    private struct Sync {
        let indexes: ClosedRange<LogIndex>
        let time: ClosedRange<Instant>
    }

    private static let maxSyncs = 256
    private let syncs = Mutex(Deque<Sync>(minimumCapacity: maxSyncs))

    func note(_ batches: [PersistBatch], during time: ClosedRange<Instant>) {
        var first = LogIndex.max
        var last = LogIndex.min
        for batch in batches where !batch.entries.isEmpty {
            first = min(first, batch.entries[0].index)
            last = max(last, batch.entries[batch.entries.count - 1].index)
        }
        guard first <= last else { return }
        syncs.withLock { syncs in
            if syncs.count == Self.maxSyncs { syncs.removeFirst() }
            syncs.append(Sync(indexes: first...last, time: time))
        }
    }

    /// When an entry was written and synced; nil if that has not ended yet, or was long ago.
    package func time(of index: LogIndex) -> ClosedRange<Instant>? {
        syncs.withLock { $0.last { $0.indexes.contains(index) }?.time }
    }
}
