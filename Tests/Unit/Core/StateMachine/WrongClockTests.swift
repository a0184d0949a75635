import Testing

@testable import MoonraftStateMachine

/// What the table of times says after a leader's clock was wrong.
@Suite struct WrongClockTests {
    /// A cluster that writes every ten seconds. Its times count from its start.
    private struct History {
        static let start: Int64 = 1_800_000_000

        var times = RevisionTimes()
        var now: Int64 = 0
        var writes: [Int64] = []

        var current: Int64 { Int64(writes.count) + 1 }

        mutating func write(_ count: Int, error: Int64 = 0, afterDowntime downtime: Int64 = 0) {
            now += downtime
            for _ in 0..<count {
                now += 10
                times.note(
                    EntryTime(second: Self.start + now + error, elapsed: 10), revision: current)
                writes.append(now)
            }
        }

        /// Nil if the time is rejected.
        func revision(at time: Int64) -> Int64? { try? times.point(at: Self.start + time, current: current)?.revision }

        func truth(at time: Int64) -> Int64 { Int64(writes.count { $0 < time }) + 1 }

        var probes: [Int64] { Array(stride(from: 15, through: now + 10, by: 10)) }

        /// The times that are not rejected, and lead to a wrong revision.
        var misleadingTimes: [Int64] { probes.filter { revision(at: $0) ?? truth(at: $0) != truth(at: $0) } }
    }

    private static let errors: [Int64] = [3, -3, 45, -45, 600, -600, 300_000_000, -1_700_000_000]

    @Test(arguments: errors, [1, 8]) func aCorrectedErrorMisleadsNoTimeAndLeavesTheOthers(
        error: Int64, wrongWrites: Int
    ) {
        var history = History()
        history.write(10)
        history.write(wrongWrites, error: error)
        history.write(20)
        #expect(history.misleadingTimes == [])
        #expect(history.revision(at: 25) == 3 && history.revision(at: history.now) == history.current - 1)
    }

    @Test(arguments: [600, -600] as [Int64]) func aRestartThatCorrectsTheClockMisleadsNoTime(error: Int64) {
        var history = History()
        history.write(200)
        history.write(8, error: error)
        history.write(200, afterDowntime: 30)
        #expect(history.misleadingTimes == [] && history.revision(at: 25) == 3)
    }

    @Test func aSecondErrorDoesNotHideTheFirst() {
        var history = History()
        for error: Int64 in [0, 600, 0, -600] { history.write(5, error: error) }
        #expect(history.revision(at: 75) == nil)
    }

    @Test func aTimeThatTwoClocksHaveShownIsRejected() {
        var history = History()
        history.write(10)
        history.write(3, error: -60)
        history.write(1)
        #expect(throws: AmbiguousTime.self) {
            try history.times.point(at: History.start + 55, current: history.current)
        }
    }

    @Test(arguments: errors) func restartsAndRepeatedErrorsMisleadNoTime(error: Int64) {
        var history = History()
        history.write(5)
        history.write(5, afterDowntime: 700)
        for downtime: Int64 in [0, 0, 20] {
            history.write(3, error: error, afterDowntime: downtime)
            history.write(5)
        }
        #expect(history.misleadingTimes == [])
        #expect(history.revision(at: history.now + 4_000) == history.current)
    }

    @Test func aClockThatWasAheadFromTheStartMisleadsNoTime() {
        var history = History()
        history.write(500, error: 600)
        history.write(200)
        #expect(history.misleadingTimes == [] && history.revision(at: history.now) == history.current - 1)
    }

    @Test func aClockThatStaysBehindIsDoubtedForAtMostAnHour() {
        var history = History()
        history.write(5)
        history.write(400, error: -86_400)
        #expect([3_600, 3_601].map { history.revision(at: 60 + $0) } == [nil, history.current])
    }

    @Test(arguments: [5, 6] as [Int64]) func aSmallCorrectionPutsOnlyItsOwnSecondsInDoubt(size: Int64) {
        var history = History()
        history.write(10)
        history.write(10, error: -size)
        #expect((history.revision(at: 55) != nil) == (size == 5))
        #expect(history.revision(at: 103) == nil && history.revision(at: 150) != nil)
    }

    @Test func downtimeRaisesNoDoubt() {
        var history = History()
        for downtime: Int64 in [0, 2, 300, 2, 2, 50] { history.write(3, afterDowntime: downtime) }
        #expect(history.probes.filter { history.revision(at: $0) != history.truth(at: $0) } == [])
    }

    @Test(arguments: errors) func agesIgnoreTheWallClock(error: Int64) {
        var history = History()
        history.write(10)
        for error in [error, 0] {
            history.write(2, error: error)
            #expect(
                history.times.revision(olderBy: 55, current: history.current) == history.truth(at: history.now - 55))
        }
        #expect(history.times.leastAge(of: 1) == history.now - 12)
        #expect(history.times.revision(olderBy: history.now, current: history.current) == nil)
    }

    @Test func aClockThatStepsAllTheTimeLeavesABoundedTableThatCanBeStored() throws {
        var history = History()
        for number in 0...Int64(RevisionTimes.maxRows) { history.write(1, error: number % 2 * 100) }
        #expect(history.times.rows.count <= RevisionTimes.maxRows)
        #expect(try history.times.encoded.withUnsafeBytes { try RevisionTimes($0) } == history.times)
    }

    @Test func aTimeSurvivesItsBits() {
        for elapsed in [0, EntryTime.maxElapsed, EntryTime.maxElapsed + 1] {
            let time = EntryTime(second: EntryTime.validSeconds.upperBound, elapsed: elapsed)
            #expect(EntryTime(bits: time.bits) == time)
        }
    }

    @Test func oneSecondIsNoStep() {
        #expect((103...107).map { EntryTime(second: $0, elapsed: 5).step(after: 100) } == [-2, 0, 0, 0, 2])
    }
}
