// LMDB reads through a memory map, so a thread that touches a missing page waits for the disk. Readers avoid that by asking first
// which pages are missing, and by having the system load these together. This costs a few system calls for each record, so
// they do it only while the file is *cold*.

import CMoonraftSupport
import DequeModule
import Glibc
import MoonraftBase
import Synchronization

/// What the system's page cache holds of one data file. Any thread.
final class PageCache: Sendable {
    /// Addresses of whole pages in the map.
    typealias Extent = Range<Int>

    private struct State {
        var coldUntil = Instant.distantPast
        /// Until then recent records may be missing too.
        var pressedUntil = Instant.distantPast
        var majorFaults = PageCache.majorFaults
        var exceedsMemory = false
        var periodEnd = Instant.distantPast
        /// The newest revision and the bytes written, once a second, oldest first.
        var writes: Deque<(time: Instant, revision: Int64, bytes: Int)> = []
        /// What scans have loaded, oldest first.
        var scanned: Deque<Extent> = []
        var scannedBytes = 0
    }

    /// The file counts as cold for this long after a page was missing.
    private static let coldTime = Duration.seconds(30)
    /// Records count as recent for this long, unless an eighth of the memory has been written since.
    private static let recentTime = Duration.seconds(30)
    /// So many page faults between two updates show that the system drops recent pages too.
    private static let pressureFaults = 4
    /// A smaller file is loaded quickly enough by page faults.
    private static let smallFileBytes = 16 << 20
    private static let maxScannedBytes = 256 << 20
    /// The system ignores the rest of a longer request.
    private static let maxRequestBytes = 128 << 10

    static let pageBytes = Int(getpagesize())

    private let memoryBytes: Int
    private let cold = Atomic(false)
    private let hasMissed = Atomic(false)
    private let periods = Atomic(0)
    private let writtenBytes = Atomic(0)
    private let state = Mutex(State())

    init(memoryBytes: Int) { self.memoryBytes = memoryBytes }

    /// Whether pages may be missing: some were lately, or the file is too large to stay in memory.
    var isCold: Bool { cold.load(ordering: .relaxed) }

    /// A number that grows about once a second.
    var period: Int { periods.load(ordering: .relaxed) }

    /// Whether the file is too large to stay in memory.
    var exceedsMemory: Bool { state.withLock { $0.exceedsMemory } }

    func opened(fileBytes: UInt64) {
        hasMissed.store(fileBytes > Self.smallFileBytes, ordering: .relaxed)
        cold.store(fileBytes > min(Self.smallFileBytes, memoryBytes / 2), ordering: .relaxed)
        state.withLock { $0.exceedsMemory = fileBytes > memoryBytes / 2 }
    }

    func update(now: Instant, fileBytes: UInt64) {
        state.withLock { state in
            if now >= state.periodEnd {
                state.periodEnd = now + .seconds(1)
                periods.wrappingAdd(1, ordering: .relaxed)
            }
            let before = exchange(&state.majorFaults, with: Self.majorFaults)
            let faults = fileBytes > Self.smallFileBytes ? state.majorFaults - before : 0
            if faults >= Self.pressureFaults { state.pressedUntil = now + Self.coldTime }
            if hasMissed.exchange(false, ordering: .relaxed) || faults > 0 {
                state.coldUntil = now + Self.coldTime
            }
            state.exceedsMemory = fileBytes > memoryBytes / 2
            cold.store(state.exceedsMemory || now < state.coldUntil, ordering: .relaxed)
        }
    }

    func noteWritten(bytes: Int) { writtenBytes.wrappingAdd(bytes, ordering: .relaxed) }

    /// The records above the returned revision were written so recently that nobody needs to look for their pages.
    func lastOldRevision(newest: Int64, now: Instant) -> Int64 {
        let bytes = writtenBytes.load(ordering: .relaxed)
        return state.withLock { state in
            if state.writes.last.map({ now - $0.time >= .seconds(1) }) != false {
                state.writes.append((now, newest, bytes))
            }
            while let first = state.writes.first,
                now - first.time > Self.recentTime || bytes &- first.bytes > memoryBytes / 8
            {
                state.writes.removeFirst()
            }
            return now < state.pressedUntil ? .max : state.writes.first?.revision ?? .max
        }
    }

    /// The page faults of the process that have waited for a disk.
    private static var majorFaults: Int {
        var usage = rusage()
        getrusage(RUSAGE_SELF.rawValue, &usage)
        return usage.ru_majflt
    }

    /// Which of at most 16 pages are in memory, as bits from the lowest on.
    static func heldPages(at address: Int, count: Int) -> UInt16 {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: count) { pages in
            // If the system cannot tell, waiting would not help.
            guard mincore(UnsafeMutableRawPointer(bitPattern: address), count * pageBytes, pages.baseAddress) == 0
            else {
                return .max
            }
            return (0..<count).reduce(0) { $0 | UInt16(pages[$1] & 1) << $1 }
        }
    }

    /// Has the system load missing pages. It does not wait for them.
    func request(_ extent: Extent) {
        hasMissed.store(true, ordering: .relaxed)
        for start in stride(from: extent.lowerBound, to: extent.upperBound, by: Self.maxRequestBytes) {
            let count = min(Self.maxRequestBytes, extent.upperBound - start)
            madvise(UnsafeMutableRawPointer(bitPattern: start), count, MADV_WILLNEED)
        }
    }

    /// Notes pages that a scan has loaded. If the file does not fit into memory, scans may fill only an eighth of the memory,
    /// as with PostgreSQL's ring buffers. Otherwise each would push out what writes and watches need.
    func noteScanned(_ extents: [Extent]) {
        let surplus: [Extent] = state.withLock { state in
            guard state.exceedsMemory else { return [] }
            state.scanned += extents
            state.scannedBytes += extents.reduce(0) { $0 + $1.count }
            var surplus: [Extent] = []
            while state.scannedBytes > min(memoryBytes / 8, Self.maxScannedBytes), let oldest = state.scanned.popFirst()
            {
                state.scannedBytes -= oldest.count
                surplus.append(oldest)
            }
            return surplus
        }
        for extent in surplus {
            moonraft_page_out(UnsafeMutableRawPointer(bitPattern: extent.lowerBound), extent.count)
        }
    }
}
