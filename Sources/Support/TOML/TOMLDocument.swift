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
