import Testing

@testable import MoonraftStateMachine

/// What the table of times says after a leader's clock was wrong.
@Suite struct WrongClockTests {
    /// A cluster that writes every ten seconds. Its times count from its start.
    private struct History {
        static let start: Int64 = 1_800_000_000

        var isMeasured = true
        var times = RevisionTimes()
        var now: Int64 = 0
        var writes: [Int64] = []

        var current: Int64 { Int64(writes.count) + 1 }

        mutating func write(_ count: Int, error: Int64 = 0, afterDowntime downtime: Int64 = 0) {
            now += downtime
            for _ in 0..<count {
                now += 10
                times.note(
                    EntryTime(second: Self.start + now + error, elapsed: isMeasured ? 10 : nil), revision: current)
                writes.append(now)
            }
        }

        func candidates(at time: Int64) -> [Int64] {
            times.points(at: Self.start + time, current: current).map(\.revision)
        }

        func truth(at time: Int64) -> Int64 { Int64(writes.count { $0 < time }) + 1 }

        var probes: [Int64] { Array(stride(from: 5, through: now + 10, by: 10)) }

        /// The times that lead neither to the right revision nor to several.
        var misleadingTimes: [Int64] {
            probes.filter { candidates(at: $0).count < 2 && candidates(at: $0) != [truth(at: $0)] }
        }
    }

    private static let errors: [Int64] = [3, -3, 45, -45, 600, -600, 300_000_000, -1_700_000_000]

    @Test(arguments: errors, [1, 8]) func theRightRevisionIsAlwaysACandidate(error: Int64, wrongWrites: Int) {
        var history = History()
        history.write(10)
        history.write(wrongWrites, error: error)
        history.write(10)
        #expect(history.probes.filter { !history.candidates(at: $0).contains(history.truth(at: $0)) } == [])
        #expect(history.candidates(at: 25) == [3] && history.candidates(at: history.now) == [history.current - 1])
    }

    @Test(arguments: [600, -600] as [Int64]) func aRestartThatCorrectsTheClockLeavesTheRightCandidate(error: Int64) {
        var history = History()
        history.write(10)
        history.write(8, error: error)
        let probes = history.probes
        history.write(10, afterDowntime: 30)
        #expect(probes.filter { !history.candidates(at: $0).contains(history.truth(at: $0)) } == [])
    }

    @Test func aSecondErrorDoesNotHideTheRightCandidateOfTheFirst() {
        var history = History()
        for error: Int64 in [0, 600, 0, -600] { history.write(5, error: error) }
        #expect(history.candidates(at: 75).contains(history.truth(at: 75)))
    }

    @Test func aTimeThatTwoClocksHaveShownHasBothCandidates() {
        var history = History()
        history.write(10)
        history.write(3, error: -60)
        history.write(1)
        #expect(history.candidates(at: 55) == [6, 12])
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
        #expect(history.candidates(at: history.now + 2_000) == [history.current])
    }

    @Test(arguments: [45, -45, 600, -600] as [Int64]) func timesOfRelease06MisleadNoTime(error: Int64) {
        var history = History(isMeasured: false)
        history.write(10)
        history.write(2, error: error)
        history.write(10)
        #expect(history.misleadingTimes == [])
    }

    @Test func aClockThatStaysBehindIsDoubtedForAtMostAnHour() {
        var history = History()
        history.write(5)
        history.write(400, error: -86_400)
        #expect(history.candidates(at: 60 + 3_600) == [history.truth(at: 60 + 3_600), history.current])
        #expect(history.candidates(at: 60 + 3_601) == [history.current])
    }

    @Test func downtimeRaisesNoDoubt() {
        var history = History()
        for downtime: Int64 in [0, 2, 300, 2, 2, 50] { history.write(3, afterDowntime: downtime) }
        #expect(history.probes.filter { history.candidates(at: $0) != [history.truth(at: $0)] } == [])
    }

    @Test(arguments: errors) func agesIgnoreTheWallClock(error: Int64) {
        var history = History()
        history.write(10)
        for error in [error, 0] {
            history.write(2, error: error)
            #expect(
                history.times.revision(olderBy: 55, current: history.current) == history.truth(at: history.now - 55))
        }
        #expect(history.times.revision(olderBy: history.now, current: history.current) == nil)
    }

    @Test func timesOfRelease06GiveNoAges() {
        var history = History(isMeasured: false)
        history.write(10)
        history.isMeasured = true
        history.write(3, error: 600)
        #expect([18, 19].map { history.times.revision(olderBy: $0, current: history.current) } == [11, nil])
    }

    @Test func aClockThatStepsAllTheTimeLeavesABoundedTableThatCanBeStored() throws {
        var history = History()
        for number in 0...Int64(RevisionTimes.maxRows) { history.write(1, error: number % 2 * 100) }
        #expect(history.times.rows.count <= RevisionTimes.maxRows)
        #expect(try history.times.encoded.withUnsafeBytes { try RevisionTimes($0) } == history.times)
    }

    @Test func aTimeWithoutAMeasurementHasTheBitsOfRelease06() {
        #expect(EntryTime(second: History.start).bits == History.start)
        for elapsed in [nil, 0, EntryTime.maxElapsed, EntryTime.maxElapsed + 1] {
            let time = EntryTime(second: EntryTime.validSeconds.upperBound, elapsed: elapsed)
            #expect(EntryTime(bits: time.bits) == time)
        }
    }

    @Test func oneSecondIsNoStep() {
        #expect((103...107).map { EntryTime(second: $0, elapsed: 5).step(after: 100) } == [-2, 0, 0, 0, 2])
    }
}
