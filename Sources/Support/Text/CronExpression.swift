/// A calendar schedule in the five fields of crontab(5): minute, hour, day of the month, month, day of the week.
///
/// A field is a list of `*`, `N` or `N-M`, each with an optional `/STEP`. Months and days of the week also have English
/// names of three letters, and Sunday is 0 or 7. If both day fields are restricted, a day needs to match only one.
package struct CronExpression: Sendable, Equatable {
    package struct Malformed: Error { package let message: String }

    /// Bit N is set if the value N matches.
    private let minutes, hours, days, months, weekdays: UInt64
    private let matchesEitherDay: Bool

    private static let shortcuts = [
        "@hourly": "0 * * * *", "@daily": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *",
        "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@midnight": "0 0 * * *",
    ]
    private static let monthNames = [
        "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
    ]
    private static let dayNames = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"]
    private static let maxDaysOfMonths = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]
    private static let day: Int64 = 86_400

    package init(_ text: String) throws(Malformed) {
        let fields = (Self.shortcuts[text] ?? text).split(whereSeparator: \.isWhitespace)
        guard fields.count == 5 else {
            throw Malformed(message: "expected five fields: minute, hour, day of the month, month, day of the week")
        }
        minutes = try Self.bits(fields[0], "minute", 0...59)
        hours = try Self.bits(fields[1], "hour", 0...23)
        let days = try Self.bits(fields[2], "day of the month", 1...31)
        let months = try Self.bits(fields[3], "month", 1...12, names: Self.monthNames)
        let weekdays = try Self.bits(fields[4], "day of the week", 0...7, names: Self.dayNames)
        self.days = days
        self.months = months
        self.weekdays = weekdays | weekdays >> 7
        matchesEitherDay = !fields[2].hasPrefix("*") && !fields[4].hasPrefix("*")
        let exists = (1...12).contains {
            months >> $0 & 1 == 1 && days.trailingZeroBitCount <= Self.maxDaysOfMonths[$0 - 1]
        }
        guard exists || matchesEitherDay else { throw Malformed(message: "none of these months has such a day") }
    }

    private static func bits(_ field: Substring, _ what: String, _ range: ClosedRange<Int>, names: [String] = [])
        throws(Malformed) -> UInt64
    {
        func value(_ text: Substring) -> Int? {
            let number = Int(text) ?? names.firstIndex(of: text.lowercased()).map { $0 + range.lowerBound }
            return number.flatMap { range.contains($0) ? $0 : nil }
        }
        /// Sunday also ends the week, as in `sat-sun`.
        func end(_ text: Substring, from first: Int) -> Int? {
            names == dayNames && first > 0 && value(text) == 0 ? 7 : value(text)
        }
        var bits: UInt64 = 0
        for item in field.split(separator: ",", omittingEmptySubsequences: false) {
            let parts = item.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
            let ends = parts[0].split(separator: "-", maxSplits: 1, omittingEmptySubsequences: false)
            let isAll = parts[0] == "*"
            let isOpen = isAll || (ends.count == 1 && parts.count == 2)
            guard let step = parts.count == 2 ? Int(parts[1]) : 1, (1...range.upperBound).contains(step),
                let first = isAll ? range.lowerBound : value(ends[0]),
                let last = isOpen ? range.upperBound : end(ends[ends.count - 1], from: first), first <= last
            else {
                throw Malformed(message: "\"\(item)\" is no \(what) from \(range.lowerBound) to \(range.upperBound)")
            }
            for number in stride(from: first, through: last, by: step) { bits |= 1 << number }
        }
        return bits
    }

    /// The first matching minute after a time, both in seconds since 1970.
    ///
    /// A local time that occurs twice matches the first time. One that the clock skips matches as much later as the
    /// clock jumps.
    package func next(after time: Int64, in zone: TimeZoneRules) -> Int64 {
        func offset(_ time: Int64) -> Int64 { zone.offset(at: time).seconds }
        var local = max(time, Self.day) + offset(time)
        while true {
            local = nextLocal(after: local)
            let before = offset(local - Self.day)
            let after = offset(local + Self.day)
            let usesLater = offset(local - before) != before && offset(local - after) == after
            let found = local - (usesLater ? after : before)
            if found > time { return found }
        }
    }

    /// Ends, because `init` has checked that a matching day exists.
    private func nextLocal(after time: Int64) -> Int64 {
        var day = time / Self.day
        var first = Int(time % Self.day / 60) + 1
        while true {
            if matches(day: day),
                let minute = (first..<1440).first(where: { hours >> ($0 / 60) & minutes >> ($0 % 60) & 1 == 1 })
            {
                return day * Self.day + Int64(minute) * 60
            }
            day = day + 1
            first = 0
        }
    }

    private func matches(day: Int64) -> Bool {
        let date = Timestamp.civil(days: day)
        // 1 January 1970 was a Thursday.
        let isDay = days >> date.day & 1 == 1
        let isWeekday = weekdays >> ((day + 4) % 7) & 1 == 1
        return months >> date.month & 1 == 1 && (matchesEitherDay ? isDay || isWeekday : isDay && isWeekday)
    }
}
