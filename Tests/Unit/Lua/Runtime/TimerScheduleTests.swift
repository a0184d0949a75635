// When timers run, and when keys with a lifetime end.

import MoonraftPluginSinks
import MoonraftStateMachine
import MoonraftText
import Testing

@testable import MoonraftPluginRuntime

@Suite struct TimerScheduleTests {
    private func times(_ cron: String, in zone: String = "UTC", after start: String, _ count: Int) throws -> [String] {
        let expression = try CronExpression(cron)
        let rules = try #require(TimeZones.shared.rules(zone))
        var time = Int64(try #require(Timestamp.parse(start)))
        return (0..<count).map { _ in
            time = expression.next(after: time, in: rules)
            let date = Timestamp.civil(days: time / 86_400)
            return "\(date.year)-\(date.month)-\(date.day) \(time % 86_400 / 3600):\(time % 3600 / 60)"
        }
    }

    @Test func aCalendarFollowsCrontab() throws {
        let start = "2027-01-01T00:00:00Z"
        #expect(try times("*/25 0 * * *", after: start, 3) == ["2027-1-1 0:25", "2027-1-1 0:50", "2027-1-2 0:0"])
        #expect(try times("0 9 * * sat-7", after: start, 3) == ["2027-1-2 9:0", "2027-1-3 9:0", "2027-1-9 9:0"])
        #expect(try times("0 0 5 * mon", after: start, 3) == ["2027-1-4 0:0", "2027-1-5 0:0", "2027-1-11 0:0"])
        #expect(try times("0 0 29 feb *", after: start, 2) == ["2028-2-29 0:0", "2032-2-29 0:0"])
    }

    @Test func aNightlyTimerRunsOnceInBothNightsOfAClockChange() throws {
        #expect(
            try times("30 2 * * *", in: "Europe/Berlin", after: "2027-03-27T00:00:00Z", 3)
                == ["2027-3-27 1:30", "2027-3-28 1:30", "2027-3-29 0:30"])
        #expect(
            try times("30 2 * * *", in: "Europe/Berlin", after: "2027-10-30T00:00:00Z", 3)
                == ["2027-10-30 0:30", "2027-10-31 0:30", "2027-11-1 1:30"])
    }

    @Test(arguments: [
        "", "* * * *", "60 * * * *", "*/0 * * * *", "5-1 * * * *", "1,,2 * * * *", "0 0 30 2 *", "0 0 * * x",
    ])
    func aMalformedCalendarIsAnError(text: String) {
        #expect(throws: CronExpression.Malformed.self) { try CronExpression(text) }
    }

    @Test func missedTimesCauseOneRunAndAWrongClockStopsNothing() {
        func state(_ sequence: UInt64, at time: Int64, steps: UInt64, cursor: [UInt8]? = nil) -> TimerState {
            var state = TimerState()
            state.sequence = sequence
            state.startedAt = time
            state.steps = steps
            state.cursor = cursor
            return state
        }
        let schedule = TimerSchedule.interval(1000)
        #expect(schedule.action(after: nil, now: 1500) == .begin(state(1, at: 1500, steps: 0)))
        #expect(schedule.action(after: state(1, at: 1500, steps: 0), now: 1999) == .wait(until: 2000))
        #expect(
            schedule.action(after: state(1, at: 1500, steps: 0), now: 9100)
                == .run(state(2, at: 9100, steps: 1), cursor: nil))
        #expect(schedule.action(after: state(2, at: 9100, steps: 1), now: 8000) == .wait(until: 10_000))
        #expect(
            schedule.action(after: state(2, at: 9100, steps: 1, cursor: [7]), now: 9200)
                == .run(state(3, at: 9100, steps: 2), cursor: [7]))
        #expect(
            schedule.action(after: state(2, at: 1 << 50, steps: 1), now: 9200) == .begin(state(3, at: 9200, steps: 0)))
    }

    @Test(arguments: [1, 59, 600, 86_400] as [Int64])
    func keysShareLeasesAndNeverEndEarly(lifetime: Int64) {
        var pool = LeasePool()
        var lastID = Int64(0)
        var ends = [Int64: Double]()
        var isInTime = true
        for key in 0..<100_000 {
            let now = 1000.3 + Double(key) / 5000
            let lease = pool.lease(for: lifetime, now: now) { lastID + 1 }
            lastID = max(lastID, lease.id)
            let end = ends[lease.id] ?? now + Double(lease.ttlSeconds)
            ends[lease.id] = end
            isInTime = isInTime && (Double(lifetime)...Double(lifetime) * 1.01 + 2).contains(end - now)
        }
        #expect(isInTime && ends.count <= 121)
    }
}
