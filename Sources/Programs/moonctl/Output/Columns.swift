import MoonraftGoText

/// A table without borders, for people and for programs such as awk: at least two spaces are between two columns, and each
/// row is one line.
struct Columns {
    private let headings: [String]
    private let rows: [[String]]

    init(_ table: Table) {
        headings = table.headings.map { $0.uppercased() }
        rows = table.rows.map { $0.map(Self.line) }
    }

    /// Finds the rows in a response: its first list of objects, or else the response itself. Nested objects become
    /// columns too.
    init(_ value: ReadableValue) {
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
    static func line(_ text: String) -> String {
        text.unicodeScalars.map { scalar in
            switch scalar.properties.generalCategory {
            case .control, .format, .lineSeparator, .paragraphSeparator:
                String(GoText.quote(String(scalar)).dropFirst().dropLast())
            default: String(scalar)
            }
        }.joined()
    }

    func text(_ palette: Palette) -> String {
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
