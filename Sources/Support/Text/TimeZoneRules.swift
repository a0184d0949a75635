// The rules of a time zone, from a file of the system's zoneinfo (RFC 8536).
//
// Such a file lists past transitions. For the time after them it ends in a rule like `CET-1CEST,M3.5.0,M10.5.0/3`,
// which says when daylight saving time begins and ends in every year. Many systems install files that list only a few
// transitions, so the rule matters today, too.
//
// Foundation is no alternative, because it uses the rules of its own copy of ICU, and not the zone files that the
// system keeps up to date.

/// Gives a zone's offset from UTC at any time.
package struct TimeZoneRules: Sendable, Equatable {
    /// An offset from UTC.
    package struct Offset: Sendable, Equatable {
        package var seconds: Int64
        package var isDaylight: Bool
    }

    package static let utc = TimeZoneRules()

    private struct Change: Equatable {
        let time: Int64
        let offset: Offset
    }

    private var changes: [Change] = []
    private var first = Offset(seconds: 0, isDaylight: false)
    private var rule: YearlyRule?

    private init() {}

    /// Reads the bytes of a file. Nil if it is damaged.
    package init?(_ file: [UInt8]) {
        var reader = Reader(bytes: file[...])
        guard let old = Header(&reader) else { return nil }
        var header = old
        var wide = 4
        if old.version >= 2 {
            // The same data follows once more, with 8 bytes for each time.
            guard reader.skip(old.size(4)), let new = Header(&reader) else { return nil }
            header = new
            wide = 8
        }
        guard header.types > 0, header.changes <= 10_000, reader.bytes.count >= header.size(wide) else { return nil }
        let times = (0..<header.changes).map { _ in reader.number(wide) }
        let kinds = (0..<header.changes).map { _ in Int(reader.number(1)) }
        let offsets = (0..<header.types).map { _ in
            let offset = Offset(seconds: reader.number(4), isDaylight: reader.number(1) != 0)
            _ = reader.number(1)
            return offset
        }
        guard kinds.allSatisfy({ $0 >= 0 && $0 < offsets.count }) else { return nil }
        changes = zip(times, kinds).map { Change(time: $0, offset: offsets[$1]) }
        first = offsets.first { !$0.isDaylight } ?? offsets[0]
        if wide == 8 {
            _ = reader.skip(header.size(wide) - header.changes * 9 - header.types * 6)
            let footer = reader.bytes.dropFirst().prefix { $0 != UInt8(ascii: "\n") }
            rule = YearlyRule(String(decoding: footer, as: UTF8.self))
        }
    }

    /// The offset at a time in seconds since 1970.
    package func offset(at time: Int64) -> Offset {
        guard let last = changes.last, time < last.time else {
            return rule?.offset(at: time) ?? changes.last?.offset ?? first
        }
        var low = 0
        var high = changes.count
        while low < high {
            let middle = (low + high) / 2
            if changes[middle].time <= time { low = middle + 1 } else { high = middle }
        }
        return low == 0 ? first : changes[low - 1].offset
    }

    private struct Reader {
        var bytes: ArraySlice<UInt8>

        /// A signed number, big endian. 0 after the end.
        mutating func number(_ size: Int) -> Int64 {
            guard bytes.count >= size else { return 0 }
            var value: Int64 = size > 1 && bytes[bytes.startIndex] >= 0x80 ? -1 : 0
            for byte in bytes.prefix(size) { value = value << 8 | Int64(byte) }
            bytes = bytes.dropFirst(size)
            return value
        }

        mutating func skip(_ count: Int) -> Bool {
            guard count >= 0, bytes.count >= count else { return false }
            bytes = bytes.dropFirst(count)
            return true
        }
    }

    private struct Header {
        var version = 1
        let universal, standard, leaps, changes, types, letters: Int

        init?(_ reader: inout Reader) {
            guard reader.bytes.count >= 44, reader.bytes.starts(with: Array("TZif".utf8)) else { return nil }
            _ = reader.skip(4)
            let byte = reader.number(1)
            if byte != 0 { version = Int(byte) - 48 }
            _ = reader.skip(15)
            let counts = (0..<6).map { _ in Int(reader.number(4)) }
            guard counts.allSatisfy({ (0...100_000).contains($0) }) else { return nil }
            universal = counts[0]
            standard = counts[1]
            leaps = counts[2]
            changes = counts[3]
            types = counts[4]
            letters = counts[5]
        }

        func size(_ wide: Int) -> Int {
            changes * (wide + 1) + types * 6 + letters + leaps * (wide + 4) + standard + universal
        }
    }
}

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
