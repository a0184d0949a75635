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
