import Testing

@testable import MoonraftStateMachine

@Suite struct RevisionTimesTests {
    /// Each pair is a second, and the revision before its first entry.
    private func table(_ notes: [(Int64, Int64)]) -> RevisionTimes {
        notes.reduce(into: RevisionTimes()) { times, note in
            let elapsed = note.0 - (times.newestSecond ?? note.0)
            times.note(EntryTime(second: note.0, elapsed: elapsed), revision: note.1)
        }
    }

    @Test func aSecondBeginsBeforeItsFirstWrite() {
        let times = table([(100, 5), (101, 8), (500, 9)])
        let found = [99, 100, 101, 102, 500, 501].map { times.onlyPoint(at: $0, current: 12)?.revision }
        #expect(found == [nil, 5, 8, 9, 9, 12])
        #expect([5, 6, 8, 9, 10].map(times.seconds) == [nil, 100...100, 100...100, 101...101, 500...500])
    }

    @Test func aNewClusterHasNoStateAtAnEarlierTime() {
        #expect(table([(100, 1)]).onlyPoint(at: 7, current: 4) == nil)
    }

    @Test func secondsWithoutWritesTakeNoRows() {
        let times = table((100...200).map { ($0, 5) })
        #expect(times.rows.count == 2 && times.onlyPoint(at: 150, current: 9)?.revision == 5)
    }

    @Test func theBoundsOfAWriteAreNeverWrong() {
        let times = table([(100, 5), (104, 8)])
        #expect(times.written(5, covered: 9, now: 110) == (nil, 101))
        #expect(times.written(8, covered: 9, now: 110) == (100, 101))
        #expect(times.written(9, covered: 9, now: 110) == (104, 105))
        #expect(times.written(10, covered: 9, now: 110) == (104, 110), "its time is not published yet")
        #expect(times.written(9, covered: 9, now: 102) == (102, 102), "the leader's clock is ahead")
        #expect(RevisionTimes().written(2, covered: 9, now: 110) == (nil, 110))
    }

    @Test func oldTimesBecomeSparseAndNeverGiveALaterRevision() throws {
        let now: Int64 = 50_000
        let times = table((1...now).map { ($0, $0) })
        #expect(times.rows.count <= RevisionTimes.maxRows)
        for age in stride(from: 0, to: now, by: 97) {
            let found = try #require(times.onlyPoint(at: now - age, current: now + 1))
            #expect(found.revision == found.second && (0...max(0, age - 600) / 64).contains(now - age - found.second))
        }
        #expect(try times.encoded.withUnsafeBytes { try RevisionTimes($0) } == times)
    }

    @Test func aTimeDoesNotChangeWhatAnEntrySays() {
        var entry = Command.encode(kind: .put, body: [1, 2, 3])
        #expect(Command.time(of: entry) == nil)
        Command.stamp(&entry, second: 1_800_000_000, elapsed: 0)
        #expect(Command.time(of: entry)?.second == 1_800_000_000 && Command.body(of: entry) == [1, 2, 3])
    }
}

extension RevisionTimes {
    fileprivate func onlyPoint(at second: Int64, current: Int64) -> PointInTime? {
        do { return try point(at: second, current: current) } catch { Issue.record("\(second) is ambiguous") }
        return nil
    }
}
