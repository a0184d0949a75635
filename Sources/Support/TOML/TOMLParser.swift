/// The grammar of TOML: headers, keys, and the values that contain others.
struct TOMLParser {
    /// One part of a key.
    struct Name {
        let text: String
        let location: TOMLLocation
    }

    /// A key: the tables that it leads through, and the name in the last of them.
    struct Path {
        var tables: [Name] = []
        var name: Name
        var count: Int { tables.count + 1 }
    }

    private var cursor: TOMLCursor

    init(_ cursor: TOMLCursor) { self.cursor = cursor }

    mutating func document() throws(ConfigurationError) -> TOMLTable {
        let root = TOMLTableBuilder(at: cursor.location)
        var section = (table: root, depth: 0)
        while true {
            try cursor.skipBlank()
            guard let next = cursor.next else { return root.finished() }
            if next == UInt8(ascii: "[") {
                section = try header(in: root)
            } else {
                try pair(in: section.table, depth: section.depth)
            }
            try cursor.endLine()
        }
    }

    /// `[a.b]` or `[[a.b]]`: the table that the following lines belong to, and its depth.
    private mutating func header(in root: TOMLTableBuilder) throws(ConfigurationError) -> (TOMLTableBuilder, Int) {
        let isElement = cursor.take("[[")
        if !isElement { _ = cursor.take("[") }
        let path = try key(depth: 0)
        let end = isElement ? "]]" : "]"
        guard cursor.take(end) else { throw cursor.unexpected(insteadOf: "'\(end)'") }
        let table = isElement ? try root.appendElement(path) : try root.open(path)
        return (table, path.count)
    }

    /// `a.b = value`
    private mutating func pair(in table: TOMLTableBuilder, depth: Int) throws(ConfigurationError) {
        let path = try key(depth: depth)
        guard cursor.take("=") else { throw cursor.unexpected(insteadOf: "'='") }
        cursor.skipSpaces()
        try table.set(path, try value(depth: depth + path.count))
    }

    // MARK: - Keys

    /// A key of one or more parts joined by dots, with the spaces around it.
    private mutating func key(depth: Int) throws(ConfigurationError) -> Path {
        var path = Path(name: try name(depth: depth))
        while cursor.take(".") {
            path.tables.append(path.name)
            path.name = try name(depth: depth + path.tables.count)
        }
        return path
    }

    private mutating func name(depth: Int) throws(ConfigurationError) -> Name {
        cursor.skipSpaces()
        try checkDepth(depth)
        let start = cursor.location
        let text: String
        if cursor.next == UInt8(ascii: "\"") || cursor.next == UInt8(ascii: "'") {
            text = try cursor.lineString()
        } else {
            text = String(decoding: cursor.take(while: TOMLText.isBareKey), as: UTF8.self)
            guard !text.isEmpty else { throw cursor.unexpected(insteadOf: "a key") }
        }
        cursor.skipSpaces()
        return Name(text: text, location: start)
    }

    // MARK: - Values

    private mutating func value(depth: Int) throws(ConfigurationError) -> TOMLValue {
        let start = cursor.location
        let content: TOMLValue.Content
        switch cursor.next {
        case UInt8(ascii: "\""), UInt8(ascii: "'"): content = .string(try cursor.string())
        case UInt8(ascii: "["): content = .array(try array(depth: depth))
        case UInt8(ascii: "{"): content = .table(try inlineTable(depth: depth))
        default: content = try scalar()
        }
        return TOMLValue(content, location: start)
    }

    private mutating func array(depth: Int) throws(ConfigurationError) -> [TOMLValue] {
        try checkDepth(depth)
        _ = cursor.take("[")
        var elements: [TOMLValue] = []
        while true {
            try cursor.skipBlank()
            if cursor.take("]") { return elements }
            elements.append(try value(depth: depth + 1))
            try cursor.skipBlank()
            guard cursor.take(",") || cursor.next == UInt8(ascii: "]") else {
                throw cursor.unexpected(insteadOf: "',' or ']'")
            }
        }
    }

    private mutating func inlineTable(depth: Int) throws(ConfigurationError) -> TOMLTable {
        let table = TOMLTableBuilder(at: cursor.location)
        _ = cursor.take("{")
        while true {
            try cursor.skipBlank()
            if cursor.take("}") { return table.finished() }
            try pair(in: table, depth: depth)
            try cursor.skipBlank()
            guard cursor.take(",") || cursor.next == UInt8(ascii: "}") else {
                throw cursor.unexpected(insteadOf: "',' or '}'")
            }
        }
    }

    /// A number, a Boolean, a date or a time.
    private mutating func scalar() throws(ConfigurationError) -> TOMLValue.Content {
        let start = cursor.location
        var text = cursor.take(while: TOMLScalar.isPart)
        guard !text.isEmpty else { throw cursor.unexpected(insteadOf: "a value") }
        // A space may separate a date and a time.
        if TOMLScalar.isDate(text), cursor.next == UInt8(ascii: " "),
            let digit = cursor.byte(after: 1), TOMLScalar.isDigit(digit)
        {
            cursor.advance()
            text += [UInt8(ascii: " ")] + cursor.take(while: TOMLScalar.isPart)
        }
        do {
            return try TOMLScalar.content(text)
        } catch {
            throw cursor.error(error.message, at: start)
        }
    }

    private func checkDepth(_ depth: Int) throws(ConfigurationError) {
        guard depth < TOMLDocument.maxDepth else {
            throw cursor.error("tables and arrays are nested more than \(TOMLDocument.maxDepth) deep")
        }
    }
}

// We have a parser of our own, because errors need the line and column of each value, and no file that a running server
// reloads may stop the process.

/// Reads TOML 1.1 (https://toml.io/en/v1.1.0) into a table whose keys and values know where they were written.
package enum TOMLDocument {
    /// The largest document that is read, in bytes. Configuration files and manifests are small; the bound
    /// keeps a wrong file name (a database, a log) from being read whole.
    package static let maxBytes = 1 << 20

    /// The maximum nesting depth of tables and arrays. The parser and the code that walks its result recurse.
    package static let maxDepth = 64

    /// Parses `text`; `file` is the name that locations carry.
    ///
    /// - Throws: ``ConfigurationError`` with the location of the first error.
    package static func parse(text: String, file: String) throws(ConfigurationError) -> TOMLTable {
        guard text.utf8.count <= maxBytes else {
            throw ConfigurationError(
                location: TOMLLocation(file: file, line: 1, column: 1),
                message: "the file has \(text.utf8.count) bytes; the most that is read is \(maxBytes)")
        }
        var parser = TOMLParser(TOMLCursor(text: text, file: file))
        return try parser.document()
    }
}
