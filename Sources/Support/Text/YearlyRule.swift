/// The clock of a zone in every year, in the form of POSIX's TZ: `CET-1CEST,M3.5.0,M10.5.0/3`.
struct YearlyRule: Sendable, Equatable {
    private enum Day: Equatable {
        /// The day from 1, without 29 February.
        case withoutLeap(Int64)
        /// The day from 0.
        case ofYear(Int64)
        /// Weekday (0 is Sunday) of a week (5 is the last one) in a month.
        case ofWeek(month: Int64, week: Int64, weekday: Int64)
    }

    private struct Daylight: Equatable {
        let offset: Int64
        let start: (day: Day, time: Int64)
        let end: (day: Day, time: Int64)

        static func == (left: Self, right: Self) -> Bool {
            left.offset == right.offset && left.start == right.start && left.end == right.end
        }
    }

    private var standard: Int64 = 0
    private var daylight: Daylight?

    init?(_ text: String) {
        var parser = Parser(text: Array(text.utf8)[...])
        guard parser.name(), let west = parser.time() else { return nil }
        standard = -west
        if parser.text.isEmpty { return }
        guard parser.name() else { return nil }
        var offset = standard + 3600
        if parser.text.first != UInt8(ascii: ",") {
            guard let west = parser.time() else { return nil }
            offset = -west
        }
        guard let start = parser.change(), let end = parser.change(), parser.text.isEmpty else { return nil }
        daylight = Daylight(offset: offset, start: start, end: end)
    }

    func offset(at time: Int64) -> TimeZoneRules.Offset {
        let normal = TimeZoneRules.Offset(seconds: standard, isDaylight: false)
        guard let daylight else { return normal }
        let year = Timestamp.civil(days: Timestamp.days(of: time + standard)).year
        let start = Self.seconds(daylight.start, year) - standard
        let end = Self.seconds(daylight.end, year) - daylight.offset
        let isDaylight = start < end ? start <= time && time < end : !(end <= time && time < start)
        return isDaylight ? TimeZoneRules.Offset(seconds: daylight.offset, isDaylight: true) : normal
    }

    /// The moment of a change, in seconds on the clock before it.
    private static func seconds(_ change: (day: Day, time: Int64), _ year: Int64) -> Int64 {
        let newYear = Timestamp.days(year, 1, 1)
        let day: Int64
        switch change.day {
        case .ofYear(let number): day = newYear + number
        case .withoutLeap(let number):
            let isLeap = Timestamp.days(year, 3, 1) - newYear == 60
            day = newYear + number - (isLeap && number >= 60 ? 0 : 1)
        case .ofWeek(let month, let week, let weekday):
            let first = Timestamp.days(year, month, 1)
            let next = month == 12 ? Timestamp.days(year + 1, 1, 1) : Timestamp.days(year, month + 1, 1)
            var found = first + (weekday - Timestamp.weekday(first) + 7) % 7 + (week - 1) * 7
            while found >= next { found -= 7 }
            day = found
        }
        return day * 86_400 + change.time
    }

    private struct Parser {
        var text: ArraySlice<UInt8>

        private mutating func mark(_ character: Unicode.Scalar) -> Bool {
            guard text.first == UInt8(ascii: character) else { return false }
            text = text.dropFirst()
            return true
        }

        private mutating func number() -> Int64? {
            let digits = text.prefix { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }
            guard (1...4).contains(digits.count) else { return nil }
            text = text.dropFirst(digits.count)
            return digits.reduce(0) { $0 * 10 + Int64($1 - UInt8(ascii: "0")) }
        }

        /// `CET` or `<+03>`.
        mutating func name() -> Bool {
            if mark("<") {
                guard let end = text.firstIndex(of: UInt8(ascii: ">")) else { return false }
                text = text[(end + 1)...]
                return true
            }
            let letters = text.prefix { ($0 | 0x20) >= UInt8(ascii: "a") && ($0 | 0x20) <= UInt8(ascii: "z") }
            text = text.dropFirst(letters.count)
            return letters.count >= 3
        }

        /// `-3`, `5:30` or `2:00:00`, in seconds.
        mutating func time() -> Int64? {
            let isNegative = mark("-")
            if !isNegative { _ = mark("+") }
            guard var seconds = number().map({ $0 * 3600 }) else { return nil }
            for unit in [Int64(60), 1] where mark(":") {
                guard let part = number() else { return nil }
                seconds += part * unit
            }
            return isNegative ? -seconds : seconds
        }

        /// `,M3.5.0/2`
        mutating func change() -> (day: Day, time: Int64)? {
            guard mark(",") else { return nil }
            let day: Day
            if mark("M") {
                guard let month = number(), mark("."), let week = number(), mark("."), let weekday = number(),
                    (1...12).contains(month), (1...5).contains(week), weekday < 7
                else { return nil }
                day = .ofWeek(month: month, week: week, weekday: weekday)
            } else if mark("J") {
                guard let number = number() else { return nil }
                day = .withoutLeap(number)
            } else {
                guard let number = number() else { return nil }
                day = .ofYear(number)
            }
            guard mark("/") else { return (day, 7200) }
            return time().map { (day, $0) }
        }
    }
}
