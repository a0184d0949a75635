import Glibc
import MoonraftText

/// Colours for one of the standard streams. It has some if the stream is a terminal, unless `--color` or `NO_COLOR`
/// (https://no-color.org) says otherwise.
package struct Palette: Sendable {
    package enum Color: String, Sendable {
        case bold = "1"
        case faint = "2"
        case red = "31"
        case green = "32"
        case yellow = "33"
        case blue = "34"
    }

    /// The values of `--color`.
    enum Choice: String, CaseIterable, Sendable {
        case auto, always, never
    }

    package static let plain = Palette(isOn: false)
    package static let output = Palette(of: STDOUT_FILENO)
    package static let errors = Palette(of: STDERR_FILENO)

    /// Stands for the escape character in this program's own codes for a terminal. Nobody can guess it, so
    /// ``shown(_:)`` can tell them from the codes in a key, a value or a message.
    private static let ownEscape = "\u{1B}\(UInt64.random(in: (1 << 63)...UInt64.max))"

    let isOn: Bool
    let isTerminal: Bool

    package init(isOn: Bool) {
        self.isOn = isOn
        isTerminal = false
    }

    private init(of descriptor: Int32) {
        isTerminal = isatty(descriptor) == 1
        isOn = Self.hasColors(
            Self.choice, isTerminal: isTerminal && environment("TERM") != "dumb",
            isForbidden: environment("NO_COLOR") != nil)
    }

    static func hasColors(_ choice: Choice?, isTerminal: Bool, isForbidden: Bool) -> Bool {
        switch choice {
        case .always: true
        case .never: false
        case .auto, nil: isTerminal && !isForbidden
        }
    }

    /// Taken from the arguments as they are, because errors in arguments have colours as well.
    private static let choice: Choice? = {
        let words = Arguments.all.prefix { $0 != Array("--".utf8) }.map { String(decoding: $0, as: UTF8.self) }
        for (index, word) in words.enumerated() {
            if word.hasPrefix("--color=") { return Choice(rawValue: String(word.dropFirst("--color=".count))) }
            if word == "--color", index + 1 < words.count { return Choice(rawValue: words[index + 1]) }
        }
        return environment("MOONCTL_COLOR").flatMap(Choice.init(rawValue:))
    }()

    package func paint(_ text: String, _ color: Color) -> String {
        isOn && !text.isEmpty ? code("\(color.rawValue)m") + text + code("0m") : text
    }

    /// A control sequence that the terminal is meant to obey.
    package func code(_ sequence: String) -> String { (isTerminal ? Self.ownEscape : "\u{1B}") + "[" + sequence }

    /// What is written to the stream. A terminal gets no control sequences but those of ``code(_:)``.
    func shown(_ bytes: [UInt8]) -> [UInt8] {
        guard isTerminal else { return bytes }
        let parts = bytes.split(separator: Array(Self.ownEscape.utf8), omittingEmptySubsequences: false)
        return Array(parts.map { escapedForTerminal($0) }.joined(separator: [0x1B]))
    }

    /// A message with its first word in the colour of its kind.
    package func message(_ text: String) -> String {
        for (word, color) in [("Error:", Color.red), ("Warning:", .yellow)] where text.hasPrefix(word) {
            return paint(word, color) + text.dropFirst(word.count)
        }
        return text
    }
}
