import Testing

@testable import MoonraftProgress

struct ProgressBoundTests {
    private let start = ContinuousClock.now

    @Test func aRateNeedsHalfASecondAndCountsOnlyNewWork() {
        var meter = ProgressMeter("Moving", done: 100, of: 1000, at: start)
        meter.move(to: 150, at: start + .milliseconds(499))
        #expect(meter.rate == nil)
        meter.move(to: 200, of: 600, at: start + .milliseconds(500))
        #expect(meter.rate == 200 && meter.left == .seconds(2))
    }

    @Test func moreThanTheTotalAndNothingToDoAreBothComplete() {
        var meter = ProgressMeter("A", in: .count("keys"), of: 10, at: start)
        meter.move(to: 20, at: start + .seconds(2))
        #expect(meter.line(width: 50) == "A  [============]  100 %  20 of 10 keys  10/s  2 s")
        #expect(ProgressMeter("A", of: 0, at: start).line(width: 8) == "A  100 %")
    }

    @Test func aBarNeedsTenColumns() {
        let meter = ProgressMeter("A", of: 9, at: start)
        #expect(meter.line(width: 37) == "A  [>         ]  0 %  0 B of 9 B  0 s")
        #expect(meter.line(width: 36) == "A  0 %  0 B of 9 B  0 s")
    }

    @Test func timesChangeTheirUnitsAtMinutesAndHours() {
        let texts = [0, 119, 120, 7199, 7200].map(Quantity.period)
        #expect(texts == ["0 s", "119 s", "2 min", "120 min", "2 h"])
    }
}
