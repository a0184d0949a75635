import MoonraftText

/// Values without quotes or brackets: Booleans, numbers, dates and times.
enum TOMLScalar {
    typealias Text = ArraySlice<UInt8>
    typealias Problem = SettingText.Problem

    /// Whether a byte may occur in such a value.
    static func isPart(_ byte: UInt8) -> Bool {
        TOMLText.isBareKey(byte) || [UInt8(ascii: "+"), UInt8(ascii: "."), UInt8(ascii: ":")].contains(byte)
    }

    static func isDigit(_ byte: UInt8) -> Bool { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) }

    static func content(_ text: Text) throws(Problem) -> TOMLValue.Content {
        let word = String(decoding: text, as: UTF8.self)
        switch word {
        case "true": return .boolean(true)
        case "false": return .boolean(false)
        case "inf", "+inf": return .float(.infinity)
        case "-inf": return .float(-.infinity)
        case "nan", "+nan", "-nan": return .float(.nan)
        default: break
        }
        if isDateOrTime(text) { return .datetime(word) }
        if let content = try integer(text) ?? float(text) { return content }
        // The message omits the value, because it may be a password or a token.
        throw Problem(message: "the value is not a number, a date, true or false; a string must be in quotes")
    }

    // MARK: - Numbers

    private static func integer(_ text: Text) throws(Problem) -> TOMLValue.Content? {
        let radix =
            switch text.prefix(2) {
            case [UInt8(ascii: "0"), UInt8(ascii: "x")]: 16
            case [UInt8(ascii: "0"), UInt8(ascii: "o")]: 8
            case [UInt8(ascii: "0"), UInt8(ascii: "b")]: 2
            default: 10
            }
        let (sign, magnitude) = radix == 10 ? signed(text) : ("", text.dropFirst(2))
        guard let digits = digits(magnitude, radix: radix), radix != 10 || !hasLeadingZero(digits) else { return nil }
        guard let number = Int(sign + digits, radix: radix) else {
            throw Problem(message: "the integer does not fit into 64 bits")
        }
        return .integer(number)
    }

    /// `whole`, then `.fraction`, `e±exponent` or both.
    private static func float(_ text: Text) -> TOMLValue.Content? {
        let (sign, magnitude) = signed(text)
        let parts = magnitude.split(
            maxSplits: 1, omittingEmptySubsequences: false, whereSeparator: { $0 | 0x20 == UInt8(ascii: "e") })
        let mantissa = parts[0].split(separator: UInt8(ascii: "."), maxSplits: 1, omittingEmptySubsequences: false)
        guard let whole = digits(mantissa[0], radix: 10), !hasLeadingZero(whole) else { return nil }
        var number = sign + whole
        if mantissa.count == 2 {
            guard let fraction = digits(mantissa[1], radix: 10) else { return nil }
            number += "." + fraction
        }
        if parts.count == 2 {
            let (sign, magnitude) = signed(parts[1])
            guard let exponent = digits(magnitude, radix: 10) else { return nil }
            number += "e" + sign + exponent
        }
        return Double(number).map { .float($0) }
    }

    private static func signed(_ text: Text) -> (sign: String, magnitude: Text) {
        switch text.first {
        case UInt8(ascii: "-"): ("-", text.dropFirst())
        case UInt8(ascii: "+"): ("", text.dropFirst())
        default: ("", text)
        }
    }

    /// The digits without the underscores between them; nil for anything else.
    private static func digits(_ text: Text, radix: Int) -> String? {
        let groups = text.split(separator: UInt8(ascii: "_"), omittingEmptySubsequences: false)
        let areDigits = groups.allSatisfy { group in
            !group.isEmpty
                && group.allSatisfy { (Character(UnicodeScalar($0)).hexDigitValue ?? radix) < radix }
        }
        return areDigits ? String(decoding: groups.joined(), as: UTF8.self) : nil
    }

    private static func hasLeadingZero(_ digits: String) -> Bool { digits.utf8.count > 1 && digits.hasPrefix("0") }

    // MARK: - Dates and times

    static func isDate(_ text: Text) -> Bool {
        var rest = text
        return takeDate(&rest) && rest.isEmpty
    }

    /// RFC 3339: a date, a time, or both, with an optional offset. The separator may be a space.
    private static func isDateOrTime(_ text: Text) -> Bool {
        var rest = text
        guard takeDate(&rest) else { return takeTime(&rest) && rest.isEmpty }
        if rest.isEmpty { return true }
        guard take("Tt ", &rest), takeTime(&rest) else { return false }
        if rest.isEmpty || take("Zz", &rest) { return rest.isEmpty }
        return take("+-", &rest) && takeNumber(2, 0...23, &rest) != nil && take(":", &rest)
            && takeNumber(2, 0...59, &rest) != nil && rest.isEmpty
    }

    private static func takeDate(_ text: inout Text) -> Bool {
        var rest = text
        guard let year = takeNumber(4, 0...9999, &rest), take("-", &rest),
            let month = takeNumber(2, 1...12, &rest), take("-", &rest)
        else { return false }
        let isLeap = year % 4 == 0 && year % 100 != 0 || year % 400 == 0
        let days = [31, isLeap ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31][month - 1]
        guard takeNumber(2, 1...days, &rest) != nil else { return false }
        text = rest
        return true
    }

    /// The seconds are optional. Second 60 is a leap second.
    private static func takeTime(_ rest: inout Text) -> Bool {
        guard takeNumber(2, 0...23, &rest) != nil, take(":", &rest), takeNumber(2, 0...59, &rest) != nil
        else { return false }
        guard take(":", &rest) else { return true }
        guard takeNumber(2, 0...60, &rest) != nil else { return false }
        guard take(".", &rest) else { return true }
        let fraction = rest.prefix(while: isDigit)
        rest = rest.dropFirst(fraction.count)
        return !fraction.isEmpty
    }

    private static func take(_ oneOf: String, _ rest: inout Text) -> Bool {
        guard let byte = rest.first, oneOf.utf8.contains(byte) else { return false }
        rest = rest.dropFirst()
        return true
    }

    private static func takeNumber(_ count: Int, _ range: ClosedRange<Int>, _ rest: inout Text) -> Int? {
        let digits = rest.prefix(count)
        guard digits.count == count, digits.allSatisfy(isDigit) else { return nil }
        rest = rest.dropFirst(count)
        let number = digits.reduce(0) { $0 * 10 + Int($1 - UInt8(ascii: "0")) }
        return range.contains(number) ? number : nil
    }
}
