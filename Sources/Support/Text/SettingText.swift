import Glibc
import MoonraftBase

/// The text forms of durations, sizes, numbers and Booleans: how settings are written and printed.
package enum SettingText {
    /// Why a string is not a valid value. The caller adds the name of the setting.
    package struct Problem: Error, Equatable, Sendable {
        package let message: String

        package init(message: String) {
            self.message = message
        }
    }

    // MARK: - Durations

    private static let durationUnits: [(name: String, nanoseconds: Int64)] = [
        ("h", 3_600_000_000_000), ("m", 60_000_000_000), ("s", 1_000_000_000),
        ("ms", 1_000_000), ("us", 1_000), ("µs", 1_000), ("μs", 1_000), ("ns", 1),
    ]

    /// These are read but never printed, because Go does not know them.
    private static let longDurationUnits: [(name: String, nanoseconds: Int64)] = [
        ("w", 604_800_000_000_000), ("d", 86_400_000_000_000),
    ]

    /// Reads Go's duration format: one or more numbers, each with a unit, largest first by convention ("1h30m", "1.5s",
    /// "100ms"); "0" needs no unit. Days and weeks ("7d", "2w") are understood too.
    package static func duration(_ text: String) throws(Problem) -> Duration {
        let problem = Problem(
            message: "expected a duration such as \"100ms\", \"5s\" or \"1h30m\", found \"\(text)\"")
        if text == "0" { return .zero }
        var rest = Substring(text)
        guard !rest.isEmpty else { throw problem }
        var total: Int64 = 0
        while !rest.isEmpty {
            let digits = rest.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
            rest = rest.dropFirst(digits.count)
            let name = rest.prefix { !($0.isASCII && ($0.isNumber || $0 == ".")) }
            rest = rest.dropFirst(name.count)
            guard let unit = (durationUnits + longDurationUnits).first(where: { $0.name == name }),
                let part = decimal(digits, times: unit.nanoseconds)
            else { throw problem }
            let (sum, overflow) = total.addingReportingOverflow(part)
            guard !overflow else { throw problem }
            total = sum
        }
        return .nanoseconds(total)
    }

    /// Prints a duration with the largest unit that needs no fraction.
    package static func text(_ duration: Duration) -> String {
        let nanoseconds = duration.wholeNanoseconds
        guard nanoseconds != 0 else { return "0s" }
        for unit in durationUnits where nanoseconds % unit.nanoseconds == 0 {
            return "\(nanoseconds / unit.nanoseconds)\(unit.name)"
        }
        return "\(nanoseconds)ns"
    }

    // MARK: - Sizes

    private static let sizeUnits: [(name: String, bytes: Int64)] = [
        ("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10),
        ("TB", 1_000_000_000_000), ("GB", 1_000_000_000), ("MB", 1_000_000), ("KB", 1_000), ("B", 1),
        // As in Kubernetes.
        ("Ti", 1 << 40), ("Gi", 1 << 30), ("Mi", 1 << 20), ("Ki", 1 << 10),
        ("T", 1_000_000_000_000), ("G", 1_000_000_000), ("M", 1_000_000), ("K", 1_000), ("k", 1_000), ("kB", 1_000),
    ]

    /// Reads a number of bytes: plain ("1572864") or with a unit ("1.5MiB", "64 KiB", "2GB", "8Gi", "8G").
    package static func size(_ text: String) throws(Problem) -> Int {
        let digits = text.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
        let name = text.dropFirst(digits.count).drop { $0 == " " }
        let bytes = name.isEmpty && !digits.contains(".") ? 1 : sizeUnits.first { $0.name == name }?.bytes
        guard let bytes, let value = decimal(digits, times: bytes) else {
            throw Problem(
                message: "expected a size such as \"64MiB\", \"1.5MiB\" or a number of bytes, found \"\(text)\"")
        }
        return Int(value)
    }

    /// Prints a size with the largest binary unit that needs at most one decimal.
    package static func text(size: Int) -> String {
        guard size != 0 else { return "0B" }
        for unit in sizeUnits.prefix(4) where size >= unit.bytes {
            let bytes = Int(unit.bytes)
            if size % bytes == 0 { return "\(size / bytes)\(unit.name)" }
            if bytes % 2 == 0 && size % (bytes / 2) == 0 && size < 1024 * bytes {
                return "\(size / bytes).5\(unit.name)"
            }
        }
        return "\(size)B"
    }

    /// The text without leading and trailing white space, which folded YAML lines leave behind.
    package static func trimmed(_ text: String) -> String {
        var text = text.drop(while: \.isWhitespace)
        while text.last?.isWhitespace == true { text.removeLast() }
        return String(text)
    }

    /// The items of a list with commas, without the white space around them and without empty ones.
    package static func list(_ text: String) -> [String] {
        text.split(separator: ",").map { trimmed(String($0)) }.filter { !$0.isEmpty }
    }

    // MARK: - Numbers and Booleans

    /// Reads a decimal integer with an optional sign.
    package static func integer(_ text: String) throws(Problem) -> Int {
        guard let value = Int(text) else {
            throw Problem(message: "expected an integer, found \"\(text)\"")
        }
        return value
    }

    /// Reads a Boolean in any form that Go's flags accept.
    package static func boolean(_ text: String) throws(Problem) -> Bool {
        switch text {
        case "1", "t", "T", "true", "TRUE", "True": return true
        case "0", "f", "F", "false", "FALSE", "False": return false
        default: throw Problem(message: "expected true or false, found \"\(text)\"")
        }
    }

    /// `digits` ("12", "1.5", ".5") times `factor`, exact or nil: no rounding, no overflow.
    private static func decimal(_ digits: Substring, times factor: Int64) -> Int64? {
        let parts = digits.split(separator: ".", omittingEmptySubsequences: false)
        guard digits.contains(where: { $0 != "." }), let whole = parts.first, parts.count <= 2 else { return nil }
        var result: Int64 = 0
        if !whole.isEmpty {
            guard let number = Int64(whole) else { return nil }
            let (product, overflow) = number.multipliedReportingOverflow(by: factor)
            guard !overflow else { return nil }
            result = product
        }
        guard parts.count == 2, let fraction = parts.last, !fraction.isEmpty else { return result }
        guard fraction.count <= 12, let number = Int64(fraction) else { return nil }
        var scale: Int64 = 1
        for _ in fraction { scale *= 10 }
        let (product, overflow) = number.multipliedReportingOverflow(by: factor)
        guard !overflow, product % scale == 0 else { return nil }
        let (sum, sumOverflow) = result.addingReportingOverflow(product / scale)
        return sumOverflow ? nil : sum
    }
}
