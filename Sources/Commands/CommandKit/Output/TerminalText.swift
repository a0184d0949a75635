import MoonraftGoText

/// Fits texts from other people into the lines of a terminal. Control characters are escaped.
package enum TerminalText {
    static let lineWidth = 80

    /// The columns that a character may need. Most characters after U+1100 are wide, so all of them count as two.
    private static func width(_ character: Character) -> Int {
        character.unicodeScalars.contains { $0.value >= 0x1100 } ? 2 : 1
    }

    private static func width(_ text: some StringProtocol) -> Int { text.reduce(0) { $0 + width($1) } }

    private static func prefix(_ text: Substring, columns: Int) -> Substring {
        var used = 0
        return text.prefix { character in
            used += width(character)
            return used <= columns
        }
    }

    /// Bytes on one line. Those that are not printable are escaped as in Go.
    package static func escaped(_ bytes: some Collection<UInt8>) -> String {
        String(GoText.quote(bytes).dropFirst().dropLast())
    }

    /// The text on one line; it ends with `...` if it is wider than `columns`.
    package static func cut(_ text: String, columns: Int) -> String {
        let line = Columns.line(text)
        return width(line) <= columns ? line : prefix(line[...], columns: columns - 3) + "..."
    }

    /// Breaks a text between words, and inside words that are longer than a line.
    ///
    /// - Parameter indent: the number of spaces before the first line.
    /// - Parameter hanging: the additional spaces before the other lines.
    package static func wrap(_ text: String, indent: Int, hanging: Int = 0) -> [String] {
        var lines: [String] = []
        var rest = Columns.line(text)[...]
        while !rest.isEmpty {
            let spaces = lines.isEmpty ? indent : indent + hanging
            var line = prefix(rest, columns: lineWidth - spaces)
            if line.endIndex < rest.endIndex, rest[line.endIndex] != " ", let space = line.lastIndex(of: " ") {
                line = line[..<space]
            }
            lines.append(String(repeating: " ", count: spaces) + line)
            rest = rest[line.endIndex...].drop { $0 == " " }
        }
        return lines
    }
}
