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
