// Bugs that etcd had in this area, each as a test under etcd's issue number, and rules that callers depend on.
// Random operations cover the same behaviour; these tests say what broke and why.

import MoonraftKVCodec
import Testing

@testable import MoonraftMVCC

@Suite struct RegressionTests {
    let store = MVCCStore()
    let records = InMemoryRecords()
    var reader: InMemoryReader { records.reader() }

    private func put(_ key: String, _ value: String, lease: Int64 = 0) {
        store.transact(records) { $0.put(bytes(key), bytes(value), lease: lease) }
    }

    private func delete(_ key: String) {
        store.transact(records) { $0.delete(bytes(key)) }
    }

    private func value(_ key: String, at revision: Int64 = 0) throws -> String? {
        try store.range(bytes(key), [], reader) { $0.revision = revision }.pairs.first.map {
            String(decoding: $0.value, as: UTF8.self)
        }
    }

    @Test func etcd17158_readAfterPutDeletePutThroughTheBufferAndAfterTheFlush() throws {
        store.beginBatch()
        for step in 0..<3 {
            store.begin(reader: reader)
            if step == 1 { store.delete(bytes("k")) } else { store.put(bytes("k"), bytes("\(step)")) }
            store.commit()
        }
        store.endBatch()
        func expectAll() throws {
            #expect(try value("k", at: 2) == "0")
            #expect(try value("k", at: 3) == nil)
            #expect(try value("k", at: 4) == "2")
            #expect(try value("k") == "2")
            #expect(try store.range(bytes("k"), [], reader).pairs.first?.version == 1)
            #expect(try store.allHistory(2, reader).map(\.isDelete) == [false, true, false])
        }
        try expectAll()
        let pending = try #require(store.freezePending())
        try expectAll()
        records.commit(pending)
        try expectAll()
        store.release(pending)
        try expectAll()
    }

    @Test func etcd17228_theSameKeyWrittenOutOfKeyOrderInOneTransaction() throws {
        store.transact(records) {
            $0.put(bytes("b"), bytes("1"))
            $0.put(bytes("a"), bytes("2"))
            $0.delete(bytes("b"))
            $0.put(bytes("b"), bytes("3"))
        }
        #expect(store.currentRevision == 2)
        #expect(try value("b") == "3")
        #expect(try value("a") == "2")
        store.flush(records)
        #expect(try value("b") == "3")
        #expect(records.records.map(\.revision.sub) == [0, 1, 2, 3])
    }

    @Test func etcd17780_revisionNeverGoesBackWhenTheNewestRecordsAreCompactedTombstones() throws {
        put("a", "1")
        put("b", "2")
        delete("a")
        delete("b")
        put("c", "3")
        delete("c")
        #expect(store.currentRevision == 7)
        store.flush(records)
        try store.compact(to: 7)
        store.finishCompaction(records)
        // Only the tombstone at the compaction revision is left; the next compaction removes it too.
        #expect(records.records.map(\.revision.main) == [7])
        records.commit(nil, deleting: [Revision(main: 7, sub: 0)])
        for (last, compacted) in [(Int64(7), Int64(-1)), (1, 7), (7, 7)] {
            let restored = MVCCStore()
            try restored.restore(
                reader: reader, lastRevision: last, compactRevision: compacted)
            #expect(restored.currentRevision == 7)
            restored.transact(records) { $0.put(bytes("d"), bytes("4")) }
            #expect(restored.currentRevision == 8)
        }
    }

    @Test func etcd18089_aDeleteAtTheCompactionRevisionIsStillSeenByWatchers() throws {
        put("k", "1")
        delete("k")
        put("other", "x")
        try store.compact(to: 3)
        for isFinished in [false, true] {
            if isFinished { store.finishCompaction(records) }
            #expect(
                try store.allHistory(3, reader).map(\.description) == [
                    "3 delete k", "4 put other=x create 4 mod 4 version 1 created",
                ])
            #expect(throws: MVCCError.compacted(compactRevision: 3)) {
                try store.allHistory(2, reader)
            }
        }
    }

    @Test func etcd19179_aWatchFromTheRevisionAfterTheCompactedDelete() throws {
        put("k", "1")
        delete("k")
        put("k", "2")
        try store.compact(to: 3)
        store.finishCompaction(records)
        #expect(
            try store.allHistory(4, reader).map(\.description)
                == ["4 put k=2 create 4 mod 4 version 1 created"])
        // The next compaction takes the tombstone too.
        try store.compact(to: 4)
        store.finishCompaction(records)
        #expect(records.records.map(\.revision.main) == [4])
    }

    @Test func etcd10681_previousValueIsSilentlyAbsentOnceCompacted() throws {
        put("k", "1")
        let batch = try #require(store.transact(records) { $0.put(bytes("k"), bytes("2")) })
        let event = batch.events[0]
        let before = try store.previousRecord(of: event, at: batch.revision, reader: reader)
        #expect(before == Pair(key: bytes("k"), value: bytes("1"), create: 2, mod: 2, version: 1, lease: 0).encoded)
        try store.compact(to: 2)
        #expect(try store.previousRecord(of: event, at: batch.revision, reader: reader) != nil)
        try store.compact(to: 3)
        #expect(try store.previousRecord(of: event, at: batch.revision, reader: reader) == nil)
    }

    @Test func aCrashBetweenTwoCompactionTransactionsNeverRevivesADeletedKey() throws {
        put("dead", "1")
        put("dead", "2")
        delete("dead")
        put("alive", "1")
        put("alive", "2")
        store.flush(records)
        try store.compact(to: 6)
        var order: [Revision] = []
        while let removed = store.compactionStep(maxKeys: 1) { order += removed }
        // A crash may leave any prefix of the deletes on disk.
        for cut in 0...order.count {
            let copy = InMemoryRecords()
            let run = PendingRecords(chunkBytes: 256, maxChunkBytes: 256)
            for record in records.records {
                run.append(record.revision, isTombstone: record.isTombstone, length: record.bytes.count)
                    .copyMemory(from: record.bytes.baseAddress!, byteCount: record.bytes.count)
            }
            copy.commit(run, deleting: Array(order.prefix(cut)))
            let restored = MVCCStore()
            try restored.restore(
                reader: copy.reader(), lastRevision: 6, compactRevision: -1,
                scheduledCompactRevision: 6)
            #expect(restored.compactRevision == 6)
            #expect(try restored.range([0], [0], copy.reader()).pairs.map(\.key) == [bytes("alive")])
            restored.finishCompaction(copy)
            #expect(copy.records.map(\.revision.main) == [6])
            #expect(restored.finishedCompactRevision == 6)
        }
    }

    @Test func compactionWaitsForAReadThatBeganBeforeIt() throws {
        put("k", "1")
        put("k", "2")
        store.pins.pin(2)
        try store.compact(to: 3)
        #expect(store.compactionStep(maxKeys: 10) == [])
        #expect(store.scheduledCompactRevision == 3)
        store.pins.unpin(2)
        // A read at the compaction revision itself does not delay compaction.
        store.pins.pin(3)
        #expect(store.compactionStep(maxKeys: 10) == [Revision(main: 2, sub: 0)])
        #expect(store.compactionStep(maxKeys: 10) == nil)
        store.pins.unpin(3)
    }

    @Test func slowReadsInARowDoNotStopCompaction() throws {
        for number in 0..<4 { put("k", "\(number)") }
        store.pins.pin(3)
        try store.compact(to: 4)
        store.pins.pin(4)
        try store.compact(to: 5)
        #expect(store.compactionStep(maxKeys: 10) == [Revision(main: 2, sub: 0)])
        #expect(!store.compactionScans)
        store.pins.unpin(3)
        #expect(store.compactionStep(maxKeys: 10) == [Revision(main: 3, sub: 0)])
        #expect(store.finishedCompactRevision == -1)
    }

    /// In the order of the keys, a compaction of 200,000 keys wrote 900 MiB.
    @Test func compactionDeletesInTheOrderOfTheDatabase() throws {
        for number in 0..<500 { put("k\(number * 7919 % 500)", "1") }
        store.transact(records) { $0.delete(bytes("k"), bytes("l")) }
        put("last", "1")
        try store.compact(to: store.currentRevision)
        var steps: [[Revision]] = []
        while let removed = store.compactionStep(maxKeys: 10) { if !removed.isEmpty { steps.append(removed) } }
        #expect(Array(steps.joined()) == steps.joined().sorted())
        #expect(steps.map(\.count) == [160, 160, 160, 160, 160, 160, 40], "neighbours are cheap, so a step takes more")
    }

    @Test func aStepDeletesOnlyAsManyScatteredRecordsAsTheLimitSays() throws {
        for number in 0..<25 { for key in ["kept\(number)", "rewritten"] { put(key, "1") } }
        try store.compact(to: store.currentRevision)
        var counts: [Int] = []
        while let removed = store.compactionStep(maxKeys: 10) { if !removed.isEmpty { counts.append(removed.count) } }
        #expect(counts == [10, 10, 4])
    }

    @Test func aCursorKeepsItsRevisionThroughWritesAndACompaction() throws {
        for key in ["a", "b", "c"] { put(key, "old") }
        var cursor: RangeCursor? = try bytes("a").withUnsafeBytes { key in
            try bytes("z").withUnsafeBytes { try RangeCursor(RangeQuery(key: key, rangeEnd: $0), in: store) }
        }
        var writer = ByteWriter()
        try cursor?.read(upTo: 1, reader: reader, into: &writer)
        put("b", "new")
        delete("c")
        put("d", "new")
        try store.compact(to: store.currentRevision)
        for _ in 0..<5 { store.flush(records, deleting: store.compactionStep(maxKeys: 10) ?? []) }
        try cursor?.read(upTo: .max, reader: reader, into: &writer)
        #expect(pairs(writer.bytes).map(\.mod) == [2, 3, 4])
        cursor = nil
        store.finishCompaction(records)
        #expect(records.records.map(\.revision.main) == [2, 5, 7])
    }

    @Test func aHigherCompactionReplacesOneUnderWay() throws {
        for number in 0..<300 { put("k\(number)", "1") }
        for number in 0..<300 { put("k\(number)", "2") }
        try store.compact(to: 400)
        let first = store.compactionStep(maxKeys: 1) ?? []
        try store.compact(to: 601)
        var all = first
        while let removed = store.compactionStep(maxKeys: 50) { all += removed }
        #expect(all.map(\.main).sorted() == Array(2...301))
        #expect(store.finishedCompactRevision == 601)
    }

    @Test func onlyWhatNeedsTheBackendTouchesIt() throws {
        for number in 0..<10 { put("k\(number)", "\(number)") }
        var configuration = MVCCConfiguration()
        configuration.recentRecordBytes = 0
        store.flush(records)
        let cold = MVCCStore(configuration: configuration)
        try cold.restore(reader: reader, lastRevision: 11)
        let watched = reader
        for change: (inout RangeQuery) -> Void in [
            { $0.keysOnly = true }, { $0.countOnly = true },
            {
                $0.keysOnly = true; $0.sortTarget = SortTarget.mod; $0.sortOrder = SortOrder.descend
            },
        ] {
            #expect(try cold.range([0], [0], watched, change).result.count == 10)
        }
        #expect(watched.begun == 0, "keys_only and count_only answer from the index")
        #expect(try cold.range([0], [0], watched).pairs.count == 10)
        #expect(watched.begun == 1 && watched.reads == 10)
        // A record in memory needs no read transaction either.
        cold.transact(records) { $0.put(bytes("new"), bytes("x")) }
        #expect(try cold.range(bytes("new"), [], watched).pairs.count == 1)
        #expect(watched.begun == 1)
        #expect(try cold.allHistory(12, watched).count == 1)
        #expect(watched.begun == 1)
    }

    @Test func recentRecordsStayWithinTheirBound() throws {
        var configuration = MVCCConfiguration()
        configuration.recentRecordBytes = 100_000
        let store = MVCCStore(configuration: configuration)
        for number in 0..<300 {
            store.transact(records) { $0.put(bytes("k\(number % 7)"), Bytes(repeating: 1, count: 900)) }
            if number % 10 == 9 { store.flush(records) }
            #expect(store.statistics.recordMemoryBytes < 100_000 + 40_000)
        }
        #expect(store.statistics.pendingBytes == 0)
        for revision in stride(from: Int64(2), through: 301, by: 13) {
            #expect(
                try store.range(bytes("k\((revision - 2) % 7)"), [], reader) { $0.revision = revision }.pairs.first?.mod
                    == revision)
        }
    }

    @Test func aDamagedRecordIsReportedByRestore() throws {
        put("a", "1")
        store.flush(records)
        let run = PendingRecords(chunkBytes: 256, maxChunkBytes: 256)
        run.append(Revision(main: 3, sub: 0), isTombstone: false, length: 1)
            .storeBytes(of: 0xFF, as: UInt8.self)
        records.commit(run)
        #expect(throws: MVCCError.corruptRecord(Revision(main: 3, sub: 0))) {
            try store.restore(reader: reader, lastRevision: 3)
        }
    }

    @Test func aLostRecordIsAnErrorNotAnEmptyResponse() throws {
        put("a", "1")
        store.flush(records)
        var configuration = MVCCConfiguration()
        configuration.recentRecordBytes = 0
        let cold = MVCCStore(configuration: configuration)
        try cold.restore(reader: reader, lastRevision: 2)
        records.commit(nil, deleting: [Revision(main: 2, sub: 0)])
        #expect(throws: MVCCError.corruptRecord(Revision(main: 2, sub: 0))) {
            try cold.range(bytes("a"), [], reader)
        }
    }

    @Test func snapshotsAndTransactionsRespondAlike() throws {
        put("a", "1")
        put("b", "2", lease: 7)
        func ask(_ view: inout some KeyView) throws -> [String] {
            var responses = ["revision \(view.revision) compacted \(view.compactRevision)"]
            try bytes("b").withUnsafeBytes { key in
                let metadata = try #require(view.metadata(of: key))
                responses.append("\(metadata)")
                responses.append(printable(view.record(at: metadata.revision).map { Bytes($0) } ?? []))
                var writer = ByteWriter()
                let result = try view.range(
                    RangeQuery(key: key, rangeEnd: UnsafeRawBufferPointer(start: nil, count: 0)),
                    into: &writer)
                responses.append("\(result) \(pairs(writer.bytes))")
            }
            bytes("a").withUnsafeBytes { key in
                bytes("z").withUnsafeBytes { end in
                    view.metadataInRange(key: key, rangeEnd: end) { key, metadata in
                        responses.append(printable(Bytes(key)) + " \(metadata.lease)")
                        return true
                    }
                }
            }
            return responses
        }
        let outside = try store.withSnapshot(reader: reader) { try ask(&$0) }
        store.beginBatch()
        store.begin(reader: reader)
        var view = TransactionView(store)
        let inside = try ask(&view)
        #expect(inside == outside)
        store.put(bytes("c"), bytes("3"))
        #expect(view.revision == 4)
        store.commit()
        store.endBatch()
    }
}

/// One state of the store. The read lock or an open transaction keeps it unchanged.
private protocol KeyView {
    /// The main revision of this state, including the transaction's own writes.
    var revision: Int64 { get }
    /// The revision of the last compaction.
    var compactRevision: Int64 { get }
    /// The newest version of a key; nil when it does not exist.
    func metadata(of key: UnsafeRawBufferPointer) -> KeyMetadata?
    /// Visits the live keys of a range in key order until `body` returns false. The bytes of a key are valid only
    /// during the call.
    func metadataInRange(
        key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer,
        _ body: (_ key: UnsafeRawBufferPointer, KeyMetadata) -> Bool)
    /// The record at a revision from `metadata`. Valid as long as this state.
    mutating func record(at revision: Revision) -> UnsafeRawBufferPointer?
    /// Like `MVCCStore.range`, but for this state and in one step.
    mutating func range(
        _ query: RangeQuery, into writer: inout ByteWriter
    ) throws(MVCCError) -> RangeResult
}

extension StoreSnapshot: KeyView {}

/// An open transaction.
private struct TransactionView: KeyView {
    private let store: MVCCStore

    init(_ store: MVCCStore) { self.store = store }

    var revision: Int64 { store.transactionRevision }
    var compactRevision: Int64 { store.compactRevision }

    func metadata(of key: UnsafeRawBufferPointer) -> KeyMetadata? {
        store.metadata(inTransaction: key)
    }

    func metadataInRange(
        key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer,
        _ body: (_ key: UnsafeRawBufferPointer, KeyMetadata) -> Bool
    ) {
        store.metadataInRange(key: key, rangeEnd: rangeEnd, body)
    }

    mutating func record(at revision: Revision) -> UnsafeRawBufferPointer? {
        store.record(inTransaction: revision)
    }

    mutating func range(
        _ query: RangeQuery, into writer: inout ByteWriter
    ) throws(MVCCError) -> RangeResult {
        try store.range(inTransaction: query, into: &writer)
    }
}
