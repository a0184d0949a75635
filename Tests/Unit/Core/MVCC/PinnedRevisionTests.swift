// History stops before a large revision, and a pinned revision is read in parts whatever is compacted meanwhile.

import Testing

@testable import MoonraftMVCC

@Suite struct PinnedRevisionTests {
    private let store = MVCCStore()
    private let records = InMemoryRecords()
    /// Revision 7. It deletes five values of 1,000 bytes, and one put follows it.
    private let delete: EventBatch

    init() throws {
        for number in 0..<5 {
            store.transact(records) { $0.put(bytes("k\(number)"), Bytes(repeating: 1, count: 1000)) }
        }
        let batch = store.transact(records) { $0.delete(bytes("k"), bytes("l")) }
        delete = try #require(batch)
        store.transact(records) { $0.put(bytes("later"), []) }
    }

    @Test(arguments: [(5, 5500, true, true), (4, 5500, true, false), (5, 5000, true, false), (5, 500, false, true)])
    func historyStopsBeforeARevisionBeyondTheLimit(events: Int, bytes: Int, countsPrevious: Bool, fits: Bool) throws {
        let limit = BatchLimit(maxEvents: events, maxBytes: bytes, countsPreviousValues: countsPrevious)
        var seen: [Int64] = []
        let next = try store.history(
            from: 2, through: 8, maxEvents: .max, maxBytes: .max, revisionLimit: limit, reader: records.reader()
        ) {
            seen.append($0.revision)
        }
        #expect(next == (fits ? 9 : 7) && seen == Array(2..<next) && limit.allows(delete) == fits)
    }

    private func parts(_ pinned: PinnedRevision) throws -> [EventBatch] {
        let limit = BatchLimit(maxEvents: .max, maxBytes: 2500, countsPreviousValues: true)
        var parts: [EventBatch] = []
        var unread: ClosedRange<Int64>? = 0...4
        while let positions = unread {
            let (batch, rest) = try pinned.events(at: positions, limit: limit, reader: records.reader()) { _ in true }
            parts.append(try #require(batch))
            unread = rest
        }
        return parts
    }

    @Test func thePartsAndTheirPreviousValuesOutliveACompaction() throws {
        let pinned = try PinnedRevision(7, in: store)
        try store.compact(to: 8)
        #expect(store.compactionStep(maxKeys: 1000) == [])
        let parts = try parts(pinned)
        #expect(parts.map(\.events.count) == [2, 2, 1] && parts.flatMap(\.bytes) == delete.bytes)
        for event in parts.flatMap(\.events) {
            #expect(try pinned.previousRecord(of: event, reader: records.reader()) != nil)
        }
    }

    @Test func theCompactionRevisionHasNoPreviousValuesAndAnOlderOneCannotBePinned() throws {
        try store.compact(to: 7)
        #expect(try parts(PinnedRevision(7, in: store)).flatMap(\.events).map(\.previous) == [nil, nil, nil, nil, nil])
        #expect(throws: MVCCError.compacted(compactRevision: 7)) { try PinnedRevision(6, in: store) }
    }

    @Test func anEventOfALargeDeleteTakesLittleMemory() {
        #expect(MemoryLayout<Change>.stride <= 40 && MemoryLayout<EventRecord>.stride <= 40)
    }
}
