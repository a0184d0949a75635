import MoonraftBase
import MoonraftText

/// Reads one table of a document. Unknown keys and wrong types are errors, and every error names its
/// location.
package struct TOMLReader {
    package let table: TOMLTable
    /// The dotted name of the table in messages; empty for a document.
    package let path: String

    package init(_ table: TOMLTable, path: String) {
        self.table = table
        self.path = path
    }

    package func name(_ key: String) -> String { path.isEmpty ? key : "\(path).\(key)" }

    /// Rejects keys that are not in `known`, and suggests the nearest one.
    package func allow(_ known: [String]) throws(ConfigurationError) {
        for key in table.keys where !known.contains(key) {
            let message = "unknown key \(name(key))" + suggestion(key, known, name)
            throw ConfigurationError(location: table.keyLocation(key) ?? table.location, message: message)
        }
    }

    package func error(_ key: String, _ message: String) -> ConfigurationError {
        ConfigurationError(
            location: table[key]?.location ?? table.keyLocation(key) ?? table.location,
            message: "\(name(key)): \(message)")
    }

    private func wrong(_ key: String, _ expected: String, _ value: TOMLValue) -> ConfigurationError {
        error(key, "expected \(expected), found \(value.typeName)")
    }

    package func string(_ key: String) throws(ConfigurationError) -> String? {
        guard let value = table[key] else { return nil }
        guard let text = value.string else { throw wrong(key, "a string", value) }
        // File names go to the system as C strings, which end at a zero byte.
        guard !text.utf8.contains(0) else { throw error(key, "the text contains the character U+0000") }
        return text
    }

    package func requiredString(_ key: String) throws(ConfigurationError) -> String {
        guard let text = try string(key) else {
            throw ConfigurationError(location: table.location, message: "\(name(key)) is missing")
        }
        return text
    }

    package func integer(_ key: String) throws(ConfigurationError) -> Int? {
        guard let value = table[key] else { return nil }
        guard let number = value.integer else { throw wrong(key, "an integer", value) }
        return number
    }

    package func boolean(_ key: String) throws(ConfigurationError) -> Bool? {
        guard let value = table[key] else { return nil }
        guard let flag = value.boolean else { throw wrong(key, "true or false", value) }
        return flag
    }

    /// Nanoseconds.
    package func duration(_ key: String) throws(ConfigurationError) -> UInt64? {
        guard let text = try string(key) else { return nil }
        do { return UInt64(clamping: try SettingText.duration(text).wholeNanoseconds) } catch {
            throw self.error(key, error.message)
        }
    }

    /// Bytes.
    package func size(_ key: String) throws(ConfigurationError) -> Int? {
        guard let text = try string(key) else { return nil }
        do { return try SettingText.size(text) } catch { throw self.error(key, error.message) }
    }

    package func array(_ key: String) throws(ConfigurationError) -> [TOMLValue]? {
        guard let value = table[key] else { return nil }
        guard let array = value.array else { throw wrong(key, "an array", value) }
        return array
    }

    package func strings(_ key: String) throws(ConfigurationError) -> [(text: String, location: TOMLLocation)]? {
        guard let array = try array(key) else { return nil }
        var result: [(text: String, location: TOMLLocation)] = []
        for item in array {
            guard let text = item.string else {
                throw ConfigurationError(
                    location: item.location, message: "\(name(key)): expected strings, found \(item.typeName)")
            }
            result.append((text, item.location))
        }
        return result
    }

    package func table(_ key: String) throws(ConfigurationError) -> TOMLReader? {
        guard let value = table[key] else { return nil }
        guard let inner = value.table else { throw wrong(key, "a table", value) }
        return TOMLReader(inner, path: name(key))
    }
}
