import Glibc
import MoonraftBase
import MoonraftKVCodec
import Testing

@testable import MoonraftStorage

/// A reader can have the pages of records loaded without waiting for them. In a directory that is in memory, nothing is ever
/// missing, and the tests only walk the tree.
@Suite struct PrefetchTests {
    private let temporary = TemporaryDirectory()
    private static let count: Int64 = 3_000

    /// Short and long values in a tree of three levels, none of which is in memory.
    private func coldReader() throws -> (reader: BackendReader, isEvicted: Bool) {
        let path = temporary.path + "/db"
        let values = (0..<Self.count).map { [UInt8](repeating: 1, count: $0 % 10 == 0 ? 9_000 : 900) }
        try Backend(path: path).append(values: values, compresses: false)
        let backend = try Backend(path: path, checksRecords: false)
        posix_fadvise(backend.environment.descriptor, 0, 0, POSIX_FADV_DONTNEED)
        let reader = try backend.makeReader()
        try reader.renew()
        var pages = try #require(RecordPages(reader.used.0, reader.used.1))
        _ = StoredRecords.key(2).withUnsafeBytes { pages.walk(from: $0, maxPages: .max / 2) }
        return (reader, !pages.missing.isEmpty)
    }

    /// The system does not report a loaded page.
    private func eventually(_ condition: () throws -> Bool) rethrows -> Bool {
        let deadline = ContinuousClock.now + .seconds(60)
        while try !condition() {
            if ContinuousClock.now > deadline { return false }
            usleep(100)
        }
        return true
    }

    private func majorFaults(during body: () throws -> Void) rethrows -> Int {
        var before = rusage()
        var after = rusage()
        let thisThread: Int32 = 1
        getrusage(thisThread, &before)
        try body()
        getrusage(thisThread, &after)
        return after.ru_majflt - before.ru_majflt
    }

    @Test func recordsThatWereRequestedAreReadWithoutWaitingForTheDisk() throws {
        let (reader, isEvicted) = try coldReader()
        let wanted = stride(from: 2, through: Self.count, by: 25).map { RevisionKey(main: $0, sub: 0) }
        #expect(reader.prefetch(wanted, .starting) != isEvicted)
        try #require(eventually { reader.prefetch(wanted, .starting) })
        let faults = try majorFaults { () throws in
            for revision in wanted { #expect(try revision.withBytes { try reader.get(.key, key: $0) } != nil) }
        }
        #expect(faults <= 2, "only code may have been missing")
    }

    @Test func stepsOfAScanCoverEveryRecord() throws {
        let (reader, _) = try coldReader()
        var next = RevisionKey?(RevisionKey(main: 0, sub: 0))
        var steps = 0
        while let start = next {
            next = reader.prefetch(from: start, .waiting).end
            steps += 1
        }
        #expect(steps > 2)
        // A step waits only for the end of each run of pages. This looks for missing pages, and requests none.
        func isComplete() throws -> Bool {
            var pages = try #require(RecordPages(reader.used.0, reader.used.1))
            for revision in 2...Self.count + 1 { pages.find(RevisionKey(main: revision, sub: 0)) }
            return pages.missing.isEmpty
        }
        #expect(try eventually(isComplete))
    }

    @Test func aPageThatWasFoundInMemoryIsRememberedForOnePeriod() throws {
        let bytes = 20 * PageCache.pageBytes
        let map = try #require(mmap(nil, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0))
        defer { munmap(map, bytes) }
        map.storeBytes(of: 1, toByteOffset: 17 * PageCache.pageBytes, as: UInt8.self)
        let cache = PageCache(memoryBytes: 1 << 20)
        let pages = ResidentPages()
        let start = Instant.distantPast + .seconds(1)
        let remembered = [0, 500, 1_000].map { (milliseconds: Int) in
            cache.update(now: start + .milliseconds(milliseconds), fileBytes: 0)
            pages.forget(before: cache.period)
            defer { madvise(map, bytes, MADV_DONTNEED) }
            return [1, 17].filter { pages.contains($0, map: Int(bitPattern: map), pageCount: 20) }
        }
        #expect(remembered == [[17], [17], []])
    }

    @Test func aRepeatedStepOfAScanEndsAtTheSameRecord() throws {
        let (reader, _) = try coldReader()
        try reader.scan(.key) { _, _ in true }
        reader.residentPages.forget(before: .max)
        let ends = (0..<2).map { _ in reader.prefetch(from: RevisionKey(main: 100, sub: 0), .waiting).end }
        #expect(ends[0] != nil && ends[0] == ends[1])
    }

    @Test func recordsAreRecentForAWhileUnlessManyOthersFollow() {
        let cache = PageCache(memoryBytes: 8 << 20)
        let start = Instant.distantPast + .seconds(1)
        #expect(
            [0, 20, 40].map { cache.lastOldRevision(newest: 100 + $0, now: start + .seconds($0)) } == [100, 100, 120])
        cache.noteWritten(bytes: 2 << 20)
        #expect(cache.lastOldRevision(newest: 500, now: start + .seconds(41)) == 500)
    }

    @Test func aFileIsColdForAWhileAfterAPageWasMissingAndAlwaysIfItExceedsTheMemory() {
        let cache = PageCache(memoryBytes: 1 << 20)
        let start = Instant.distantPast + .seconds(1)
        cache.update(now: start, fileBytes: 4_096)
        #expect(!cache.isCold)
        cache.request(0..<0)
        cache.update(now: start, fileBytes: 4_096)
        #expect(cache.isCold)
        cache.update(now: start + .seconds(31), fileBytes: 4_096)
        #expect(!cache.isCold)
        cache.update(now: start + .seconds(32), fileBytes: 1 << 20)
        #expect(cache.isCold)
    }
}
