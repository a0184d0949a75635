// Limits the readers that keep one commit for long: copies, snapshots and checks.
//
// LMDB cannot reuse a page that was freed after a reader began, so the file grows with every commit until that reader
// ends. A reader cannot enforce its own limits, because it may hang in a system call. The writer's thread therefore
// checks all long reads between its commits, and releases the commit of one that is over a limit.

import Glibc
import MoonraftBase
import MoonraftDisk
import Synchronization

/// The limits of one long read. The read has ended when this object is released. Any thread.
package final class LongRead: Sendable {
    package enum Limit: Equatable, Sendable { case growth, progress, duration }

    /// A read that was ended at a limit.
    package struct Overrun: Equatable, Sendable {
        package let purpose: String
        package let limit: Limit
        package let duration: Duration
        package let grownBytes: UInt64
    }

    private struct Running {
        let environment: BackendEnvironment
        let release: @Sendable () -> Void
        /// The times of the first check, and of the last one that found progress.
        var times: (start: Instant, progress: Instant)?
    }

    /// The file may always grow by this much, if there is room. It may reach twice the size of its content.
    private static let minimumGrowthBytes: UInt64 = 64 << 20
    /// A read may take this long, plus one second for each MiB of the file.
    private static let minimumSeconds: UInt64 = 600
    /// An export of a compressed file is up to about this many times as long.
    private static let compressionRatio: UInt64 = 8

    private let purpose: String
    private let path: String
    private let startBytes: UInt64
    private let maxSeconds: UInt64
    private let maxGrowthBytes: UInt64
    private let timeout: Duration
    private let exemptions: [Limit]
    private let hasProgressed = Atomic(false)
    private let isOverrun = Atomic(false)
    /// Nil after an overrun, so a reader that hangs does not keep a replaced file open.
    private let running: Mutex<Running?>

    init(
        _ purpose: String, of environment: BackendEnvironment, inUseBytes: UInt64,
        _ configuration: BackendConfiguration, exemptFrom exemptions: [Limit],
        release: @escaping @Sendable () -> Void
    ) throws(BackendError) {
        let size = try environment.usedBytes()
        let map = configuration.mapBytes
        // The free pages count, or a read that is repeated after each overrun would double the file each time.
        let doubled = 2 * inUseBytes - min(2 * inUseBytes, size)
        let wanted = configuration.maxGrowthUnderSnapshot ?? min(max(doubled, Self.minimumGrowthBytes), map / 4)
        // Leave room for the writer's commits, whatever is being read.
        let room = min(map - min(map, size + map / 16), DiskSpace.freeBytes(environment.path) / 2)
        self.purpose = purpose
        self.exemptions = exemptions
        path = environment.path
        startBytes = size
        let isCompressed = environment.hasCompressedRecords.load(ordering: .relaxed)
        maxSeconds = Self.minimumSeconds + (size >> 20) * (isCompressed ? Self.compressionRatio : 1)
        maxGrowthBytes = min(wanted, room)
        timeout = configuration.readerTimeout
        running = Mutex(Running(environment: environment, release: release))
    }

    /// Reports progress. If it returns, everything read before this call belongs to the pinned commit.
    ///
    /// - Throws: `.snapshotTooOld` after an overrun.
    package func proceed() throws(DiskError) {
        hasProgressed.store(true, ordering: .relaxed)
        if isOverrun.load(ordering: .sequentiallyConsistent) { throw DiskError(.read, path: path, .snapshotTooOld) }
    }

    /// Runs `body`, which must be short, and delays the release of the commit until it returns.
    func whilePinned<Value>(_ body: () throws(BackendError) -> Value) throws(BackendError) -> Value {
        var value: Value?
        try running.withLock { _ throws(BackendError) in
            try onBackendDisk { () throws(DiskError) in try proceed() }
            value = try body()
        }
        guard let value else { preconditionFailure("a read without a result") }
        return value
    }

    /// Ends the read if it is over a limit.
    func enforceLimits(now: Instant) -> Overrun? {
        running.withLock { running in
            guard let read = running else { return nil }
            var times = read.times ?? (start: now, progress: now)
            if hasProgressed.exchange(false, ordering: .relaxed) { times.progress = now }
            running?.times = times
            let grown = max(startBytes, (try? read.environment.usedBytes()) ?? 0) - startBytes
            let limit: Limit
            if grown > maxGrowthBytes, !exemptions.contains(.growth) {
                limit = .growth
            } else if now - times.progress > timeout, !exemptions.contains(.progress) {
                limit = .progress
            } else if (now - times.start).wholeSeconds > maxSeconds, !exemptions.contains(.duration) {
                limit = .duration
            } else {
                return nil
            }
            isOverrun.store(true, ordering: .sequentiallyConsistent)
            read.release()
            running = nil
            return Overrun(purpose: purpose, limit: limit, duration: now - times.start, grownBytes: grown)
        }
    }
}

/// The long reads of a backend that are in progress.
final class LongReadTable: Sendable {
    private struct Entry: Sendable {
        weak let read: LongRead?
    }

    private let entries = Mutex<[Entry]>([])

    func add(_ read: LongRead) { entries.withLock { $0 = $0.filter { $0.read != nil } + [Entry(read: read)] } }

    var all: [LongRead] { entries.withLock { $0.compactMap(\.read) } }
}

extension Backend {
    /// Puts a read under the limits. Call ``LongRead/proceed()`` after each step.
    ///
    /// - Parameters:
    ///   - purpose: names the read in the log.
    ///   - maxGrowthBytes: replaces the configured limit.
    ///   - exemptions: the limits that do not apply to this read.
    ///   - release: called on the writer's thread at a limit, and must not block. It must make the reader's transaction
    ///     end even if the reader hangs. A reader that waits only for the backend's own disk needs none.
    package func beginLongRead(
        _ purpose: String, maxGrowthBytes: UInt64? = nil, exemptFrom exemptions: [LongRead.Limit] = [],
        release: @escaping @Sendable () -> Void = {}
    ) throws(BackendError) -> LongRead {
        var limits = configuration
        limits.maxGrowthUnderSnapshot = maxGrowthBytes ?? limits.maxGrowthUnderSnapshot
        let inUse = limits.maxGrowthUnderSnapshot == nil ? try sizes().inUseBytes : 0
        let read = try LongRead(
            purpose, of: environment, inUseBytes: inUse, limits, exemptFrom: exemptions, release: release)
        longReads.add(read)
        return read
    }

    /// Ends the long reads that are over a limit. The writer's thread calls this after each commit, and regularly
    /// while there is none.
    package func enforceReadLimits(now: Instant) -> [LongRead.Overrun] {
        longReads.all.compactMap { $0.enforceLimits(now: now) }
    }
}
