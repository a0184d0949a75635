import Testing

@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks

@Suite struct ExportPacerTests {
    private func pace(most: Int = 100, patience: Double = 0) -> ExportPacer {
        ExportPacer(maxLines: most, patience: patience)
    }

    @Test func aRejectedBatchIsHalvedUntilTheBadLineIsAlone() {
        var pace = pace()
        var count = 100
        while count > 1 {
            #expect(pace.next(after: .rejected("HTTP 400"), of: count, now: 0, jitter: 0) == .proceed)
            #expect(pace.lines == count / 2)
            count = pace.lines
        }
        #expect(pace.next(after: .rejected("HTTP 400"), of: 1, now: 0, jitter: 0) == .proceed)
        #expect(pace.next(after: .received(1), of: 1, now: 0, jitter: 0) == .proceed)
        #expect(pace.lines == 2)
    }

    @Test func failuresWaitLongerEachTimeAndASuccessForgetsThem() {
        var pace = pace()
        var waits: [Double] = []
        for _ in 0..<10 {
            guard case .wait(let seconds) = pace.next(after: .failed("away", after: nil), of: 4, now: 0, jitter: 0.5)
            else {
                Issue.record("no wait")
                return
            }
            waits.append(seconds)
        }
        #expect(waits[0] == 0.2 && waits[1] == 0.4 && waits[9] == 30)
        #expect(pace.problem == "away")
        #expect(pace.next(after: .received(4), of: 4, now: 0, jitter: 0) == .proceed)
        #expect(pace.problem == nil)
        #expect(pace.next(after: .failed("away", after: nil), of: 4, now: 0, jitter: 0.5) == .wait(0.2))
    }

    @Test func theReceiverMayAskForTimeButNotForever() {
        var pace = pace()
        #expect(pace.next(after: .failed("HTTP 429", after: 7), of: 1, now: 0, jitter: 0) == .wait(7))
        #expect(pace.next(after: .failed("HTTP 429", after: 1e9), of: 1, now: 0, jitter: 0) == .wait(600))
    }

    @Test func aLimitOnRequestsDoesNotShrinkBatches() {
        var pace = pace()
        for _ in 0..<20 { _ = pace.next(after: .throttled("HTTP 429", after: nil), of: 3, now: 0, jitter: 0) }
        #expect(pace.lines == 100)
        _ = pace.next(after: .failed("HTTP 503", after: nil), of: 3, now: 0, jitter: 0)
        _ = pace.next(after: .received(3), of: 3, now: 0, jitter: 0)
        #expect(pace.lines == 100)
    }

    @Test func aFailedBatchIsRepeatedEightTimesAndThenHalved() {
        var pace = pace()
        let sizes = (0..<9).map { _ in
            _ = pace.next(after: .failed("away", after: nil), of: 6, now: 0, jitter: 0)
            return pace.lines
        }
        #expect(sizes == [6, 6, 6, 6, 6, 6, 6, 6, 3])
    }

    @Test func aReceiverThatRejectsEverythingIsTriedEveryFiveSeconds() {
        var pace = pace()
        let steps = (0..<9).map { _ in pace.next(after: .rejected("no"), of: 1, rejectsAll: true, now: 0, jitter: 0.5) }
        #expect(steps.first == .wait(0.2) && steps.last == .wait(5) && pace.problem == "no")
    }

    @Test func aSlowReceiverSeldomRunsIntoTheTimeout() {
        var pace = pace()
        let timeouts = (0..<70).filter { _ in
            let count = pace.lines
            _ = pace.next(after: count > 60 ? .unanswered("late") : .received(count), of: count, now: 0, jitter: 0)
            return count > 60
        }
        #expect(timeouts == [0, 2, 35, 68])
    }

    @Test func patienceEnds() {
        var pace = pace(patience: 60)
        #expect(pace.next(after: .failed("away", after: nil), of: 9, now: 100, jitter: 0.5) == .wait(0.2))
        #expect(pace.next(after: .failed("away", after: nil), of: 9, now: 159, jitter: 0.5) == .wait(0.4))
        #expect(pace.next(after: .failed("away", after: nil), of: 9, now: 160, jitter: 0.5) == .giveUp("away"))
    }
}
