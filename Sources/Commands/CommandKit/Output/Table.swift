import MoonraftGoText

/// A table with borders, in the format that etcdctl's tablewriter library prints: headings are centred and in
/// capitals, cells are right-aligned, and texts wider than 30 columns are wrapped between words.
package struct Table {
    let headings: [String]
    package var rows: [[String]] = []

    private static let foldWidth = 30

    package init(headings: [String], rows: [[String]] = []) {
        self.headings = headings
        self.rows = rows
    }

    package var text: String {
        let head = headings.map { [$0.uppercased()] }
        let body = rows.map { row in row.map(Self.fold) }
        let widths = headings.indices.map { column in
            ([head] + body).map { Self.width(of: $0[column]) }.max() ?? 0
        }
        let border = "+" + widths.map { String(repeating: "-", count: $0 + 2) + "+" }.joined() + "\n"
        var text = border
        text += "|" + zip(head, widths).map { " \(Self.center($0[0], $1)) |" }.joined() + "\n"
        text += border
        for row in body {
            for line in 0..<(row.map(\.count).max() ?? 0) {
                text += "|"
                for (cell, width) in zip(row, widths) {
                    text += " \(Self.right(line < cell.count ? cell[line] : "", width)) |"
                }
                text += "\n"
            }
        }
        return text + border
    }

    /// A wrapped text uses the whole width to which it was wrapped.
    private static func width(of cell: [String]) -> Int {
        max(cell.map(width).max() ?? 0, cell.count > 1 ? foldWidth : 0)
    }

    private static func width(_ text: String) -> Int { text.unicodeScalars.count }

    private static func right(_ text: String, _ width: Int) -> String {
        String(repeating: " ", count: max(0, width - Self.width(text))) + text
    }

    private static func center(_ text: String, _ width: Int) -> String {
        let gap = max(0, width - Self.width(text))
        let left = String(repeating: " ", count: gap / 2)
        return left + text + String(repeating: " ", count: gap - gap / 2)
    }

    /// Wraps a text between words. Minimises the sum of the squared gaps at the ends of all lines except the last.
    /// If several ways are equal, the first line is as short as possible.
    static func fold(_ text: String) -> [String] {
        let words = text.split(separator: " ", omittingEmptySubsequences: false).map(String.init)
        let lengths = words.map(width)
        let natural = lengths.reduce(0, +) + words.count - 1
        if natural <= foldWidth { return [text] }
        let limit = max(foldWidth, lengths.max() ?? 0)
        // cost[i] is the lowest cost of the words from i on; next[i] is the end of their first line.
        var cost = [Int](repeating: 0, count: words.count + 1)
        var next = [Int](repeating: words.count, count: words.count + 1)
        for first in words.indices.reversed() {
            if lengths[first...].reduce(0, +) + words.count - first - 1 <= limit { continue }
            var best = Int.max
            var length = -1
            for end in (first + 1)..<max(words.count, first + 2) {
                length += lengths[end - 1] + 1
                if length > limit { break }
                let gap = limit - length
                if gap * gap + cost[end] < best {
                    best = gap * gap + cost[end]
                    next[first] = end
                }
            }
            cost[first] = best
        }
        var lines: [String] = []
        var first = 0
        while first < words.count {
            lines.append(words[first..<next[first]].joined(separator: " "))
            first = next[first]
        }
        return lines
    }
}

/// A table without borders, for people and for programs such as awk: at least two spaces are between two columns, and each
/// row is one line.
package struct Columns {
    private let headings: [String]
    private let rows: [[String]]

    package init(_ table: Table) {
        headings = table.headings.map { $0.uppercased() }
        rows = table.rows.map { $0.map(Self.line) }
    }

    /// Finds the rows in a response: its first list of objects, or else the response itself. Nested objects become
    /// columns too.
    package init(_ value: ReadableValue) {
        let (name, items) = Self.items(value)
        var names: [String] = []
        let cells = items.map { item in
            var cells: [String: String] = [:]
            for cell in Self.cells(item, name: name) {
                // Two objects of one row may have fields of the same name, such as a pair and its previous one.
                let name = cells[cell.name] == nil ? cell.name : cell.path
                cells[name] = cell.text
                if !names.contains(name) { names.append(name) }
            }
            return cells
        }
        headings = names.map { $0.uppercased() }
        rows = cells.map { cells in names.map { Self.line(cells[$0] ?? "") } }
    }

    /// The objects that become rows, and their name.
    private static func items(_ value: ReadableValue) -> (name: String, [ReadableValue]) {
        if case .list(let values) = value { return ("value", values) }
        if case .map(let members) = value {
            for member in members { if case .list(let values) = member.value { return (member.name, values) } }
        }
        return ("value", [value])
    }

    private struct Cell {
        let name: String
        /// Includes the names of the enclosing objects.
        let path: String
        let text: String
    }

    private static func cells(_ value: ReadableValue, name: String, in parent: String = "") -> [Cell] {
        if case .map(let members) = value, members.first?.name != ReadableValue.binary {
            return members.flatMap { cells($0.value, name: $0.name, in: parent + $0.name + ".") }
        }
        return [Cell(name: name, path: parent.isEmpty ? name : String(parent.dropLast()), text: text(value))]
    }

    private static func text(_ value: ReadableValue) -> String {
        switch value {
        case .null: ""
        case .text(let text): text
        case .list(let values): values.map(text).joined(separator: ",")
        default: value.json(isIndented: false, .plain)
        }
    }

    /// The text without anything that would end the line or move the cursor.
    package static func line(_ text: String) -> String {
        text.unicodeScalars.map { scalar in
            switch scalar.properties.generalCategory {
            case .control, .format, .lineSeparator, .paragraphSeparator:
                String(GoText.quote(String(scalar)).dropFirst().dropLast())
            default: String(scalar)
            }
        }.joined()
    }

    package func text(_ palette: Palette) -> String {
        if rows.isEmpty { return "" }
        let widths = headings.indices.map { column in
            ([headings] + rows).map { $0[column].count }.max() ?? 0
        }
        func line(_ cells: [String]) -> String {
            var line = zip(cells, widths)
                .map { $0 + String(repeating: " ", count: $1 - $0.count) }.joined(separator: "  ")
            while line.last == " " { line.removeLast() }
            return line
        }
        return ([palette.paint(line(headings), .bold)] + rows.map(line)).map { $0 + "\n" }.joined()
    }
}
