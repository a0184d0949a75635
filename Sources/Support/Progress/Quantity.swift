/// Measured values as people read them. The console's `format.js` has the same units.
///
/// Other members report the values, so none of them can trap, not even NaN.
package enum Quantity {
    /// With one decimal below 10: `0.4`, `12`.
    package static func number(_ value: Double) -> String {
        let tenths = (value * 10).rounded()
        if value > 0, value < 10, tenths.truncatingRemainder(dividingBy: 10) != 0 { return "\(tenths / 10)" }
        return whole(value)
    }

    package static func whole(_ value: Double) -> String { Int(exactly: value.rounded()).map { "\($0)" } ?? "?" }

    /// - Parameter share: 1 is 100 %.
    package static func percent(_ share: Double) -> String { whole(share * 100) + " %" }

    package static func size(_ bytes: Double) -> String { UInt64(exactly: bytes.rounded()).map(ByteSize.text) ?? "?" }

    /// Seconds with two digits: `0.8 ms`, `12 ms`, `1.5 s`.
    package static func latency(_ seconds: Double) -> String {
        if seconds.isInfinite { return "∞" }
        let (value, unit) =
            seconds >= 1 ? (seconds, "s") : seconds >= 0.0001 ? (seconds * 1000, "ms") : (seconds * 1e6, "µs")
        return "\(number(value)) \(unit)"
    }

    /// Seconds in the largest unit of which they have at least two: `90 s`, `5 min`, `30 h`, `12 d`.
    package static func period(_ seconds: Double) -> String {
        let units = [(86_400.0, "d"), (3600, "h"), (60, "min")]
        let (length, name) = units.first { seconds >= 2 * $0.0 } ?? (1, "s")
        return "\(whole(seconds / length)) \(name)"
    }
}

/// Human-readable sizes.
package enum ByteSize {
    private static let names = ["B", "kB", "MB", "GB", "TB", "PB", "EB"]

    /// A size in decimal units with at most one decimal: `29 kB`, `2.1 MB`. These are the formats of go-humanize, which
    /// etcdctl prints.
    package static func text(_ bytes: UInt64) -> String {
        if bytes < 1000 { return "\(bytes) B" }
        var unit = 0
        var scale: UInt64 = 1
        while unit < 6, bytes / scale >= 1000 {
            scale *= 1000
            unit += 1
        }
        let tenths = Int((Double(bytes) / Double(scale) * 10 + 0.5).rounded(.down))
        // Numbers with two or more digits are rounded half to even, like printf.
        return tenths >= 100
            ? "\(Int((Double(tenths) / 10).rounded(.toNearestOrEven))) \(names[unit])"
            : "\(tenths / 10).\(tenths % 10) \(names[unit])"
    }
}
