// Where reads of keys and of history stop, what a sealed store rejects, and the sizes that a store reports.
import MoonraftKVCodec
import Testing

@testable import MoonraftMVCC

@Suite struct ReadLimitTests {
    private let records = InMemoryRecords()

    /// Five keys of equal size, written at the revisions 2 to 6.
    private func filled(chunkKeys: Int = 1000) -> MVCCStore {
        var configuration = MVCCConfiguration()
        configuration.rangeChunkKeys = chunkKeys
        let store = MVCCStore(configuration: configuration)
        for key in ["a", "b", "c", "d", "e"] { store.transact(records) { $0.put(bytes(key), bytes("v")) } }
        return store
    }

    /// A key, a value and three numbers.
    private let recordBytes = 12

    @Test(arguments: [1, 1000]) func aRangeEndsAfterTheRecordThatReachesItsSize(chunkKeys: Int) throws {
        let store = filled(chunkKeys: chunkKeys)
        let two = 2 * (recordBytes + 2)
        for (size, count) in [(1, 1), (two, 2), (two + 1, 3), (1000, 5)] {
            let response = try store.range([0], [0], records.reader()) { $0.maxBytes = size }
            #expect(response.pairs.count == count, "\(size)")
            #expect(response.result == RangeResult(count: 5, more: count < 5, revision: 6), "\(size)")
        }
    }

    @Test(arguments: [1, 1000]) func historyEndsAfterTheRevisionThatReachesItsLimit(chunkKeys: Int) throws {
        let store = filled(chunkKeys: chunkKeys)
        let two = 2 * (recordBytes + 4)
        let limits: [(events: Int, bytes: Int, next: Int64)] = [
            (0, 999, 3), (2, 999, 4), (3, 999, 5), (9, 0, 3), (9, two, 4), (9, two + 1, 5), (9, 999, 7),
        ]
        for limit in limits {
            var seen: [Int64] = []
            let next = try store.history(
                from: 2, through: 99, maxEvents: limit.events, maxBytes: limit.bytes, reader: records.reader()
            ) { seen.append($0.revision) }
            #expect(next == limit.next && seen == Array(2..<limit.next), "\(limit)")
        }
    }

    /// The best keys come first here, so they must outlive every clearing of the candidates.
    @Test func theBestOfThousandsOfKeysAreFoundWithASmallLimit() throws {
        let store = MVCCStore()
        store.transact(records) { store in
            for number in 0..<1031 { store.put(bytes("\(10_000 + number)"), bytes("\(90_000 - number)")) }
        }
        // With the shorter range, the last key is the one that causes a clearing.
        for end in ["11030", "2"] {
            let response = try store.range(bytes("1"), bytes(end), records.reader()) {
                $0.sortTarget = SortTarget.value
                $0.sortOrder = SortOrder.descend
                $0.limit = 2
                $0.keysOnly = true
            }
            #expect(response.pairs.map(\.key) == [bytes("10000"), bytes("10001")] && response.result.more)
        }
    }

    @Test func aSealedStoreRejectsKeysButNotHashesOrHistory() throws {
        let store = filled()
        store.seal(true)
        for end in [[], [0]] as [Bytes] {
            #expect(throws: MVCCError.sealed) { _ = try store.range(bytes("a"), end, records.reader()) }
        }
        #expect(try store.allHistory(2, records.reader()).count == 5)
        #expect(try store.hash(revision: 0, reader: records.reader()).hashRevision == 6)
    }

    @Test func aRevisionStaysPinnedUntilItsLastReadEnds() {
        let pins = ReaderPins()
        for revision: Int64 in [5, 5, 7] { pins.pin(revision) }
        pins.unpin(5)
        #expect(pins.oldest == 5)
        pins.unpin(5)
        #expect(pins.oldest == 7)
    }

    @Test func rareWritesDoNotFillTheMemoryForRecentRecords() {
        let store = MVCCStore()
        for _ in 0..<200 {
            store.transact(records) { $0.put(bytes("a"), bytes("v")) }
            store.flush(records)
        }
        #expect(store.statistics.recordMemoryBytes < 400 << 10)
    }

    @Test func keysVersionsAndUncommittedBytesAreCounted() throws {
        let store = filled()
        let frozen = try #require(store.freezePending())
        for _ in 0..<2 { store.transact(records) { $0.put(bytes("a"), bytes("w")) } }
        store.transact(records) { $0.delete(bytes("e")) }
        let counted = store.statistics
        #expect(counted.keys == 4 && counted.tombstones == 1 && counted.olderVersions == 3)
        // A tombstone holds only the key.
        #expect(counted.pendingBytes == 7 * recordBytes + 3 && counted.recordBytes == 4 * recordBytes)
        records.commit(frozen)
        store.release(frozen)
        #expect(store.statistics.pendingBytes == 2 * recordBytes + 3)
    }

    @Test func aStoredRecordMustBelongToItsRevision() {
        func isTaken(mod: Int64, version: Int64, at main: Int64) -> Bool {
            Pair(key: [1], value: [], create: 1, mod: mod, version: version, lease: 0).encoded.withUnsafeBytes {
                StoreContents.decode($0, at: Revision(main: main, sub: 0), isTombstone: false) != nil
            }
        }
        #expect(isTaken(mod: 1, version: 1, at: 1))
        #expect(!isTaken(mod: 3, version: 1, at: 2) && !isTaken(mod: 1, version: 1, at: 2))
        #expect(!isTaken(mod: 2, version: 0, at: 2) && !isTaken(mod: 0, version: 1, at: 0))
    }
}
