// Property: dates follow the Gregorian calendar, and clocks change in the very second that their zone names. Method: a
// calendar that counts day by day, and the seconds on both sides of each limit.

import Testing

@testable import MoonraftText

@Suite struct CalendarTests {
    @Test func everyDayOfThreeCenturiesHasItsNumber() {
        // 1 January 1896 was a Wednesday.
        var (number, weekday): (Int64, Int64) = (-27_028, 3)
        var wrong = 0
        for year in Int64(1896)...2104 {
            let isLeap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
            let lengths: [Int64] = [31, isLeap ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]
            for (month, length) in zip(Int64(1)...12, lengths) {
                for day in 1...length {
                    if Timestamp.days(year, month, day) != number { wrong += 1 }
                    if Timestamp.civil(days: number) != (year, month, day) { wrong += 1 }
                    if Timestamp.weekday(number) != weekday { wrong += 1 }
                    (number, weekday) = (number + 1, (weekday + 1) % 7)
                }
            }
        }
        #expect(wrong == 0)
        let seconds: [Int64] = [-86_401, -86_400, -1, 0, 86_399, 86_400]
        #expect(seconds.map(Timestamp.days(of:)) == [-2, -1, -1, 0, 0, 1])
    }

    @Test func timesAreWrittenFromTheYear0To9999() {
        #expect(Timestamp.rfc3339(-62_167_219_200) == "0000-01-01T00:00:00.000000Z")
        #expect(Timestamp.rfc3339(microseconds: -62_167_219_200_000_001) == nil)
        #expect(Timestamp.rfc3339(microseconds: 253_402_300_799_999_999) == "9999-12-31T23:59:59.999999Z")
        #expect(Timestamp.rfc3339(microseconds: 253_402_300_800_000_000) == nil)
        #expect(Timestamp.rfc3339(microseconds: -1) == "1969-12-31T23:59:59.999999Z")
        #expect(Timestamp.rfc3339(0.000_001_6) == "1970-01-01T00:00:00.000002Z")
    }

    @Test func eachFieldOfATimeHasItsRange() {
        let good: [(String, Double)] = [
            ("1970-01-01t00:00:01z", 1), ("1970-01-01 23:59:00Z", 86_340), ("1970-01-01T00:00:60Z", 60),
            ("1970-01-31T00:00:00Z", 2_592_000), ("1970-01-01T00:00:00-23:59", 86_340),
            ("1970-01-01T00:00:00.250000000Z", 0.25),
        ]
        for (text, seconds) in good { #expect(Timestamp.parse(text) == seconds, "\(text)") }
        for text in [
            "1970-00-01T00:00:00Z", "1970-01-00T00:00:00Z", "1970-04-31T00:00:00Z", "1900-02-29T00:00:00Z",
            "1970-01-01T00:60:00Z", "1970-01-01T00:00:61Z", "1970-01-01T00:00:00+24:00", "1970-01-01T00:00:00+00:60",
            "1970-01-01T00:00:00+0100", "1970-1-01T00:00:00Z",
        ] { #expect(Timestamp.parse(text) == nil, "\(text)") }
    }

    /// The rule, the moment of a change, and the offsets before and after it.
    private static let changes: [(String, String, Int64, Int64)] = [
        ("CET-1CEST,M3.5.0,M10.5.0/3", "2024-03-31T01:00:00Z", 3600, 7200),
        ("CET-1CEST,M3.5.0,M10.5.0/3", "2024-10-27T01:00:00Z", 7200, 3600),
        // 1 April 2029 is a Sunday.
        ("CET-1CEST,M3.5.0,M10.5.0/3", "2029-03-25T01:00:00Z", 3600, 7200),
        ("EST5EDT,M3.2.0,M11.1.0", "2025-03-09T07:00:00Z", -18_000, -14_400),
        ("AEST-10AEDT,M10.1.0,M4.1.0/3", "2025-04-05T16:00:00Z", 39_600, 36_000),
        ("AEST-10AEDT,M10.1.0,M4.1.0/3", "2025-10-04T16:00:00Z", 36_000, 39_600),
        ("AAA0BBB,J60/0,J300", "2024-03-01T00:00:00Z", 0, 3600),
        ("AAA0BBB,J60/0,J300", "2023-03-01T00:00:00Z", 0, 3600),
        ("AAA0BBB,J59/0,J300", "2024-02-28T00:00:00Z", 0, 3600), ("AAA0BBB,59/0,300", "2024-02-29T00:00:00Z", 0, 3600),
        ("AAA0BBB,M1.1.1,M12.5.6/1:02:03", "2024-12-28T00:02:03Z", 3600, 0),
    ]

    @Test func clocksChangeInTheSecondThatTheRuleNames() throws {
        for (text, moment, before, after) in Self.changes {
            let rule = try #require(YearlyRule(text))
            let time = Int64(try #require(Timestamp.parse(moment)))
            #expect(rule.offset(at: time - 1) == .init(seconds: before, isDaylight: before > after), "\(moment)")
            #expect(rule.offset(at: time) == .init(seconds: after, isDaylight: after > before), "\(moment)")
        }
        for text in ["AAA0BBB,M3.6.0,M9.1.0", "AAA0BBB,M3.0.0,M9.1.0", "AAA0BBB,M3.1.7,M9.1.0", "AA0"] {
            #expect(YearlyRule(text) == nil, "\(text)")
        }
    }

    @Test func aFileOfTheFirstVersionIsReadToo() throws {
        func numbers(_ values: [Int32]) -> [UInt8] { values.flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) } }
        var file = Array("TZif".utf8) + [UInt8](repeating: 0, count: 16)
        file += numbers([0, 0, 0, 3, 2, 0, -100, 200, 300])
        file += [0, 1, 0]
        file += numbers([-3600]) + [1, 0]
        file += numbers([-7200]) + [0, 0]
        let rules = try #require(TimeZoneRules(file))
        let times: [Int64] = [-101, -100, 199, 200, 299, 300]
        #expect(times.map { rules.offset(at: $0).seconds } == [-7200, -3600, -3600, -7200, -7200, -3600])
        #expect(times.map { rules.offset(at: $0).isDaylight } == [false, true, true, false, false, true])
        #expect(TimeZoneRules(Array(file.dropLast())) == nil)
    }
}
