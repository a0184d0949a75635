// Property: the offset of a time zone is right before, between and after the changes that its file lists. Method: rules in
// the form of POSIX's TZ, and the system's files where they exist, against offsets that Python's zoneinfo gives.

import Foundation
import Testing

@testable import MoonraftText

@Suite struct TimeZoneTests {
    private static let times: [Int64] = [
        -2_000_000_000, 0, 1_000_000_000, 1_711_846_799, 1_711_846_800, 1_730_000_000, 1_784_000_000, 3_000_000_000,
    ]

    @Test(arguments: [
        ("Europe/Berlin", [3600, 3600, 7200, 3600, 7200, 3600, 7200, 3600]),
        ("America/New_York", [-18000, -18000, -14400, -14400, -14400, -14400, -14400, -18000]),
        ("Australia/Lord_Howe", [36000, 36000, 37800, 39600, 39600, 39600, 37800, 39600]),
        ("Europe/Dublin", [-1521, 3600, 3600, 0, 3600, 0, 3600, 0]),
        ("Asia/Kolkata", [19800, 19800, 19800, 19800, 19800, 19800, 19800, 19800]),
        ("Africa/Casablanca", [-1820, 0, 0, 0, 0, 3600, 3600, 3600]),
    ])
    func filesAreRead(_ zone: String, _ offsets: [Int64]) throws {
        guard let file = FileManager.default.contents(atPath: "/usr/share/zoneinfo/\(zone)") else { return }
        let rules = try #require(TimeZoneRules(Array(file)))
        #expect(Self.times.map { rules.offset(at: $0).seconds } == offsets)
        for end in stride(from: 0, to: file.count, by: 7) { _ = TimeZoneRules(Array(file.prefix(end))) }
    }

    @Test(arguments: [
        ("CET-1CEST,M3.5.0,M10.5.0/3", [3600, 7200, 3600, 7200, 3600]),
        ("EST5EDT,M3.2.0,M11.1.0", [-14400, -14400, -14400, -14400, -18000]),
        // Winter time is the exception here.
        ("IST-1GMT0,M10.5.0,M3.5.0/1", [0, 3600, 0, 3600, 0]),
        ("<+1030>-10:30<+11>-11,M10.1.0,M4.1.0", [39600, 39600, 39600, 37800, 39600]),
        // The southern summer covers New Year.
        ("AAA3BBB,J300,J60/0", [-10800, -10800, -10800, -10800, -7200]),
        ("AAA3BBB,299/1,59", [-10800, -10800, -7200, -10800, -7200]),
        ("UTC0", [0, 0, 0, 0, 0]),
    ])
    func yearlyRulesAreFollowed(_ text: String, _ offsets: [Int64]) throws {
        let rule = try #require(YearlyRule(text))
        #expect(Self.times.dropFirst(3).map { rule.offset(at: $0).seconds } == offsets, "\(text)")
    }

    @Test(arguments: [
        "", "C-1", "CET", "CET-1CEST", "CET-1CEST,M3.5.0", "CET-1CEST,M13.5.0,M10.5.0", "CET-1 ", "<+1-1",
    ])
    func malformedRulesAreRejected(_ text: String) { #expect(YearlyRule(text) == nil) }
}
