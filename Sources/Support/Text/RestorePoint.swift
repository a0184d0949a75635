/// The state to which a restore or an undo returns.
package enum RestorePoint: Equatable, Sendable {
    case newest
    /// The state just after this revision.
    case revision(Int64)
    /// The state at the beginning of this second since 1970.
    case time(Int64)

    /// For the help of commands.
    package static let forms =
        "A revision such as r1234, an age such as '10m ago', or a time such as '2026-01-31 10:30:15', in UTC unless it has an offset."

    /// Reads `newest`, a revision with or without `r`, or a ``PastTime``.
    ///
    /// - Parameter now: seconds since 1970.
    package init?(_ text: String, now: Double) {
        if text == "newest" {
            self = .newest
        } else if let revision = Int64(text.dropFirst(text.hasPrefix("r") ? 1 : 0)), revision > 0 {
            self = .revision(revision)
        } else if let time = PastTime.parse(text, now: now).flatMap(Timestamp.parse), time >= 1 {
            self = .time(Int64(time))
        } else {
            return nil
        }
    }
}

extension RestorePoint: CustomStringConvertible {
    /// What ``init(_:now:)`` reads at any time.
    package var description: String {
        switch self {
        case .newest: "newest"
        case .revision(let revision): "r\(revision)"
        case .time(let second): (Timestamp.rfc3339(Double(second)) ?? "").prefix(19) + "Z"
        }
    }
}

/// The times that people type for an audit query or a restore: `1h30m` or `1h30m ago`, `10:30` today, `2026-01-31`, `2026-01-31 10:30`, or RFC 3339.
/// Without an offset they are in UTC.
package enum PastTime {
    /// The time in the format of audit records; nil if the string is not a time.
    package static func parse(_ text: String, now: Double) -> String? {
        if let age = age(text.hasSuffix(" ago") ? String(text.dropLast(4)) : text) {
            return Timestamp.rfc3339(now - age)
        }
        let today = String((Timestamp.rfc3339(now) ?? "").prefix(10))
        let forms = [text, text + "Z", text + ":00Z", text + "T00:00:00Z", "\(today)T\(text):00Z", "\(today)T\(text)Z"]
        return forms.lazy.compactMap(Timestamp.parse).first.flatMap { Timestamp.rfc3339($0) }
    }

    /// Seconds in a string such as `90s`, `1h30m` or `2d`.
    private static func age(_ text: String) -> Double? {
        let units: [Character: Double] = ["s": 1, "m": 60, "h": 3600, "d": 86_400, "w": 604_800]
        var seconds = 0.0
        var digits = ""
        for character in text {
            if let unit = units[character], let number = Double(digits) {
                seconds += number * unit
                digits = ""
            } else if character.isASCII && character.isNumber && digits.count < 9 {
                digits.append(character)
            } else {
                return nil
            }
        }
        return digits.isEmpty && !text.isEmpty ? seconds : nil
    }
}
