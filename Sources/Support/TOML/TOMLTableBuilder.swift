/// A table while its document is being read. It decides which later lines may still add to it.
///
/// Inline tables and arrays are finished when their bracket closes, so they are plain values here and nothing can
/// add to them.
final class TOMLTableBuilder {
    /// How the table has been defined so far.
    private enum Origin {
        /// Only headers of tables inside it. It may still get a header of its own.
        case path
        /// Dotted keys. More of them may follow. They all are below the same header: a table gets its header once, and
        /// `set` does not enter a table that has one.
        case dottedKey
        /// Its own header.
        case header
    }

    private enum Entry {
        case value(TOMLValue)
        case table(TOMLTableBuilder)
        case elements(Elements)
    }

    /// The tables of `[[name]]`, at least one. It is a class, so each header adds one in place.
    private final class Elements {
        var tables: [TOMLTableBuilder]
        var last: TOMLTableBuilder { tables[tables.count - 1] }
        init(_ first: TOMLTableBuilder) { tables = [first] }
    }

    private var location: TOMLLocation
    private var origin: Origin
    private var names: [TOMLParser.Name] = []
    /// Has an entry for every name and no other.
    private var entries: [String: Entry] = [:]

    init(at location: TOMLLocation) {
        self.location = location
        origin = .header
    }

    private init(_ origin: Origin, at location: TOMLLocation) {
        self.location = location
        self.origin = origin
    }

    /// The table of `[path]`.
    func open(_ path: TOMLParser.Path) throws(ConfigurationError) -> TOMLTableBuilder {
        let parent = try parent(of: path)
        let name = path.name
        guard let entry = parent.entries[name.text] else { return parent.addTable(.header, name) }
        guard case .table(let table) = entry, table.origin == .path else { throw parent.isTaken(name) }
        table.origin = .header
        table.location = name.location
        return table
    }

    /// The new table of `[[path]]`.
    func appendElement(_ path: TOMLParser.Path) throws(ConfigurationError) -> TOMLTableBuilder {
        let parent = try parent(of: path)
        let name = path.name
        let element = TOMLTableBuilder(.header, at: name.location)
        switch parent.entries[name.text] {
        case nil: parent.add(name, .elements(Elements(element)))
        case .elements(let elements): elements.tables.append(element)
        default: throw parent.isTaken(name)
        }
        return element
    }

    /// Applies `path = value` below this table's header.
    func set(_ path: TOMLParser.Path, _ value: TOMLValue) throws(ConfigurationError) {
        var table = self
        for name in path.tables {
            switch table.entries[name.text] {
            case nil: table = table.addTable(.dottedKey, name)
            case .table(let inner) where inner.origin != .header:
                inner.origin = .dottedKey
                table = inner
            default: throw table.isTaken(name)
            }
        }
        guard table.entries[path.name.text] == nil else { throw table.isTaken(path.name) }
        table.add(path.name, .value(value))
    }

    func finished() -> TOMLTable {
        var table = TOMLTable(location: location)
        for name in names {
            guard let entry = entries[name.text] else { continue }
            table.append(key: name.text, value: Self.finished(entry, at: name.location), keyLocation: name.location)
        }
        return table
    }

    private static func finished(_ entry: Entry, at location: TOMLLocation) -> TOMLValue {
        switch entry {
        case .value(let value): value
        case .table(let table): TOMLValue(.table(table.finished()), location: table.location)
        case .elements(let elements):
            TOMLValue(
                .array(elements.tables.map { TOMLValue(.table($0.finished()), location: $0.location) }),
                location: location)
        }
    }

    // MARK: - Steps

    /// The parent table of the header `path`.
    private func parent(of path: TOMLParser.Path) throws(ConfigurationError) -> TOMLTableBuilder {
        var table = self
        for name in path.tables {
            switch table.entries[name.text] {
            case nil: table = table.addTable(.path, name)
            case .table(let inner): table = inner
            case .elements(let elements): table = elements.last
            case .value: throw table.isTaken(name)
            }
        }
        return table
    }

    private func addTable(_ origin: Origin, _ name: TOMLParser.Name) -> TOMLTableBuilder {
        let table = TOMLTableBuilder(origin, at: name.location)
        add(name, .table(table))
        return table
    }

    private func add(_ name: TOMLParser.Name, _ entry: Entry) {
        names.append(name)
        entries[name.text] = entry
    }

    private func isTaken(_ name: TOMLParser.Name) -> ConfigurationError {
        let first = names.first { $0.text == name.text }?.location.line ?? location.line
        return ConfigurationError(
            location: name.location, message: "\(TOMLText.key(name.text)) is already defined in line \(first)")
    }
}
