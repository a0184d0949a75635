import MoonraftBase
import MoonraftGoText
import MoonraftText

/// Durations in Go's format: `1m30s`, `1.892706ms`, `250µs`.
package enum GoDuration {
    /// Reads a duration as the server does, but with an optional sign.
    package static func parse(_ text: String) throws(ValueError) -> Duration {
        let magnitude = text.hasPrefix("-") || text.hasPrefix("+") ? String(text.dropFirst()) : text
        do {
            return try SettingText.duration(magnitude) * (text.hasPrefix("-") ? -1 : 1)
        } catch {
            let problem = Int(text) == nil ? "invalid duration" : "missing unit in duration"
            throw ValueError(reason: "time: \(problem) \(GoText.quote(text))")
        }
    }

    package static func text(_ duration: Duration) -> String {
        let total = duration.wholeNanoseconds
        if total == 0 { return "0s" }
        let sign = total < 0 ? "-" : ""
        let size = total.magnitude
        if size < 1000 { return "\(sign)\(size)ns" }
        if size < 1_000_000 { return sign + decimal(size, 1000) + "µs" }
        if size < 1_000_000_000 { return sign + decimal(size, 1_000_000) + "ms" }
        let seconds = decimal(size % 60_000_000_000, 1_000_000_000) + "s"
        let minutes = size / 60_000_000_000
        if minutes == 0 { return sign + seconds }
        return sign + (minutes >= 60 ? "\(minutes / 60)h" : "") + "\(minutes % 60)m" + seconds
    }

    private static func decimal(_ value: UInt64, _ unit: UInt64) -> String {
        var digits = GoText.padded(String(value % unit), String(unit).count - 1)
        while digits.last == "0" { digits.removeLast() }
        return "\(value / unit)" + (digits.isEmpty ? "" : "." + digits)
    }
}
