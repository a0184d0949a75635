import MoonraftText

/// Reads the text of a configuration file.
package enum ConfigurationFile {
    /// - Throws: an error that names the file and the cause.
    package static func read(_ path: String) throws(ConfigurationError) -> String {
        do {
            return try TextFile.read(path, maxBytes: TOMLDocument.maxBytes)
        } catch {
            guard case .notUTF8(let line) = error else {
                throw ConfigurationError(message: "cannot read \(path): \(error)")
            }
            throw ConfigurationError(
                location: TOMLLocation(file: path, line: line, column: 1), message: "the file is not UTF-8 text")
        }
    }
}
