import CMoonraftLua
import Glibc
import MoonraftBase
import MoonraftTOML
import MoonraftText

/// The typed schema of one configuration key of a plugin, read from its manifest.
package struct ConfigSchema: Sendable {
    package indirect enum Kind: Sendable {
        case string, integer, float, boolean, duration, time, size, file
        case array(ConfigSchema)
        case table([(name: String, schema: ConfigSchema)])
        case map(ConfigSchema)

        package var name: String {
            switch self {
            case .string: "string"
            case .integer: "integer"
            case .float: "float"
            case .boolean: "boolean"
            case .duration: "duration"
            case .time: "time"
            case .size: "size"
            case .file: "file"
            case .array: "array"
            case .table: "table"
            case .map: "map"
            }
        }
    }

    package let kind: Kind
    let isSecret: Bool
    /// See ``ConfiguredFile/isFollowed``.
    let isFollowed: Bool
    package let isRequired: Bool
    let defaultValue: TOMLValue?
    /// Limits of the number, of seconds, or of the count of bytes or items.
    let minimum: Double?
    package let maximum: Double?
    let allowed: [TOMLValue]
    let pattern: String?

    private static let keys = [
        "type", "help", "required", "default", "min", "max", "enum", "pattern", "secret", "items", "fields", "values",
        "followed",
    ]
    private static let kinds = [
        "string", "integer", "float", "boolean", "duration", "time", "size", "file", "array", "table", "map",
    ]
    /// Schemas nest at most this deep.
    private static let maxDepth = 8

    /// Reads a schema.
    ///
    /// - Throws: the first error with its location. A default that violates its own schema is an error too.
    package static func parse(_ reader: TOMLReader, depth: Int = 0) throws(ConfigurationError) -> ConfigSchema {
        try reader.allow(keys)
        guard depth < maxDepth else {
            throw ConfigurationError(location: reader.table.location, message: "\(reader.path): nested too deep")
        }
        let kindName = try reader.requiredString("type")
        let kind: Kind
        switch kindName {
        case "string": kind = .string
        case "integer": kind = .integer
        case "float": kind = .float
        case "boolean": kind = .boolean
        case "duration": kind = .duration
        case "time": kind = .time
        case "size": kind = .size
        case "file": kind = .file
        case "array": kind = .array(try inner(reader, "items", depth))
        case "map": kind = .map(try inner(reader, "values", depth))
        case "table":
            guard let fields = try reader.table("fields") else {
                throw ConfigurationError(
                    location: reader.table.location, message: "\(reader.name("fields")) is missing")
            }
            var schemas: [(name: String, schema: ConfigSchema)] = []
            for name in fields.table.keys {
                guard let field = try fields.table(name) else { continue }
                schemas.append((name, try parse(field, depth: depth + 1)))
            }
            kind = .table(schemas)
        default:
            throw reader.error("type", "unknown type \"\(kindName)\"; the types are \(kinds.joined(separator: ", "))")
        }
        let secret = try reader.boolean("secret") ?? false
        if secret, case .string = kind {} else if secret { throw reader.error("secret", "only a string can be secret") }
        let followed = try reader.boolean("followed") ?? false
        if case .file = kind {} else if followed { throw reader.error("followed", "only a file can be followed") }
        let required = try reader.boolean("required") ?? false
        if required && reader.table["default"] != nil { throw reader.error("default", "a required key has no default") }
        let schema = ConfigSchema(
            kind: kind, isSecret: secret, isFollowed: followed, isRequired: required,
            defaultValue: reader.table["default"],
            minimum: try bound(reader, "min", kind), maximum: try bound(reader, "max", kind),
            allowed: try reader.array("enum") ?? [], pattern: try reader.string("pattern"))
        if let pattern = schema.pattern {
            var message: UnsafePointer<CChar>?
            let found = pattern.utf8CString.withUnsafeBufferPointer { bytes in
                moonraft_pattern_test(bytes.baseAddress, bytes.count - 1, "", 0, 10_000, &message)
            }
            if found < 0 { throw reader.error("pattern", message.map { String(cString: $0) } ?? "malformed pattern") }
        }
        if let value = schema.defaultValue {
            var sink = ConfigValues(directory: "", isOnMember: false)
            _ = try schema.read(value, name: reader.name("default"), into: &sink)
        }
        return schema
    }

    private static func inner(
        _ reader: TOMLReader, _ key: String, _ depth: Int
    ) throws(ConfigurationError) -> ConfigSchema {
        guard let table = try reader.table(key) else {
            throw ConfigurationError(location: reader.table.location, message: "\(reader.name(key)) is missing")
        }
        return try parse(table, depth: depth + 1)
    }

    private static func bound(_ reader: TOMLReader, _ key: String, _ kind: Kind) throws(ConfigurationError) -> Double? {
        guard let value = reader.table[key] else { return nil }
        switch kind {
        case .duration: return try reader.duration(key).map { Double($0) / 1e9 }
        case .size:
            if let number = value.integer { return Double(number) }
            return try reader.size(key).map(Double.init)
        case .float:
            if let number = value.float { return number }
            return try reader.integer(key).map(Double.init)
        case .boolean, .time, .file, .table: throw reader.error(key, "\(kind.name) has no bounds")
        default: return try reader.integer(key).map(Double.init)
        }
    }
}

extension ConfigSchema {
    /// Whether the value at `path` below this one is a secret. The path has no indices of arrays.
    package func isSecret(at path: ArraySlice<String>) -> Bool {
        switch kind {
        case .array(let items): return items.isSecret(at: path)
        case .map(let values): return values.isSecret(at: path.dropFirst())
        case .table(let fields):
            guard let name = path.first else { return false }
            return fields.first { $0.name == name }?.schema.isSecret(at: path.dropFirst()) ?? true
        default: return isSecret
        }
    }
}

// Checks the values of a binding against the schema and converts them for Lua.

extension ConfigSchema {
    /// Checks a value and converts it for Lua.
    package func read(
        _ value: TOMLValue, name: String, into values: inout ConfigValues
    ) throws(ConfigurationError) -> LuaValue {
        func fail(_ message: String) -> ConfigurationError {
            ConfigurationError(location: value.location, message: "\(name): \(message)")
        }
        func expected(_ what: String) -> ConfigurationError { fail("expected \(what), found \(value.typeName)") }
        switch kind {
        case .string:
            if isSecret { return try secret(value, name: name, into: &values) }
            guard let text = value.string else {
                throw allowed.isEmpty ? expected("a string") : fail(notAllowed(value.typeName))
            }
            try check(Double(text.utf8.count), "bytes", fail)
            try checkText(text, fail)
            if !allowed.isEmpty && !allowed.contains(where: { $0.string == text }) {
                throw fail(notAllowed("\"\(text)\""))
            }
            return .text(text)
        case .integer:
            guard let number = value.integer else { throw expected("an integer") }
            try check(Double(number), nil, fail)
            if !allowed.isEmpty && !allowed.contains(where: { $0.integer == number }) {
                throw fail(notAllowed("\(number)"))
            }
            return .integer(Int64(number))
        case .float:
            guard let number = value.float ?? value.integer.map(Double.init) else { throw expected("a number") }
            guard number.isFinite else { throw fail("must be finite") }
            try check(number, nil, fail)
            return .number(number)
        case .boolean:
            guard let flag = value.boolean else { throw expected("true or false") }
            return .boolean(flag)
        case .duration:
            guard let text = value.string else { throw expected("a duration as a string, such as \"10s\"") }
            let seconds: Double
            do { seconds = try SettingText.duration(text).inSeconds } catch {
                throw fail(error.message)
            }
            try check(seconds, "seconds", fail)
            return .number(seconds)
        case .time:
            guard let text = value.string, let seconds = Timestamp.parse(text) else {
                throw fail("expected a time in the form of RFC 3339, such as \"2030-01-01T00:00:00Z\"")
            }
            return .number(seconds)
        case .size:
            guard let text = value.string else { throw expected("a size as a string, such as \"64KiB\"") }
            let bytes: Int
            do { bytes = try SettingText.size(text) } catch { throw fail(error.message) }
            try check(Double(bytes), "bytes", fail)
            return .integer(Int64(bytes))
        case .file:
            guard let text = value.string, !text.utf8.contains(0) else { throw expected("the path of a file") }
            return try values.addFile(text, isFollowed: isFollowed, fail)
        case .array(let items):
            guard let array = value.array else { throw expected("an array") }
            try check(Double(array.count), "items", fail)
            var result: [LuaValue] = []
            for (index, item) in array.enumerated() {
                result.append(try items.read(item, name: "\(name)[\(index + 1)]", into: &values))
            }
            return .array(result)
        case .map(let inner):
            guard let table = value.table else { throw expected("a table") }
            try check(Double(table.keys.count), "entries", fail)
            var result: [LuaValue.Pair] = []
            for key in table.keys {
                guard let item = table[key] else { continue }
                result.append(LuaValue.Pair(key, try inner.read(item, name: "\(name).\(key)", into: &values)))
            }
            return .map(result)
        case .table(let fields):
            guard let table = value.table else { throw expected("a table") }
            return try Self.read(
                fields: fields, reader: TOMLReader(table, path: name), location: value.location, into: &values)
        }
    }

    /// Reads a table with these fields. Fills in defaults, and rejects missing required fields and unknown ones.
    package static func read(
        fields: [(name: String, schema: ConfigSchema)], reader: TOMLReader?, location: TOMLLocation,
        into values: inout ConfigValues
    ) throws(ConfigurationError) -> LuaValue {
        try reader?.allow(fields.map(\.name))
        var result: [LuaValue.Pair] = []
        for (name, schema) in fields {
            let fullName = reader?.name(name) ?? "plugin.config.\(name)"
            if let value = reader?.table[name] {
                result.append(LuaValue.Pair(name, try schema.read(value, name: fullName, into: &values)))
            } else if let value = schema.defaultValue {
                result.append(LuaValue.Pair(name, try schema.read(value, name: fullName, into: &values)))
            } else if schema.isRequired {
                throw ConfigurationError(location: location, message: "\(fullName) is missing")
            }
        }
        return .map(result)
    }

    private func secret(
        _ value: TOMLValue, name: String, into values: inout ConfigValues
    ) throws(ConfigurationError) -> LuaValue {
        func fail(_ message: String) -> ConfigurationError {
            ConfigurationError(location: value.location, message: "\(name): \(message)")
        }
        let bytes: [UInt8]?
        if let text = value.string {
            bytes = Array(text.utf8)
        } else if let table = value.table {
            let reader = TOMLReader(table, path: name)
            try reader.allow(["file", "env"])
            if let path = try reader.string("file"), table.keys.count == 1 {
                bytes = try values.readSecretFile(path, fail)
            } else if let variable = try reader.string("env"), table.keys.count == 1 {
                bytes = try values.readSecretVariable(variable, fail)
            } else {
                throw fail("a secret is a string, { file = \"…\" } or { env = \"…\" }")
            }
        } else {
            throw fail("expected a secret (string, { file = \"…\" } or { env = \"…\" }), found \(value.typeName)")
        }
        guard let bytes else { return values.addPlaceholder() }
        try check(Double(bytes.count), "bytes", fail)
        return values.addSecret(bytes)
    }

    private func check(
        _ measure: Double, _ unit: String?, _ fail: (String) -> ConfigurationError
    ) throws(ConfigurationError) {
        func shown(_ value: Double) -> String {
            (Int64(exactly: value).map { "\($0)" } ?? "\(value)") + (unit.map { " \($0)" } ?? "")
        }
        if let minimum, measure < minimum { throw fail("must be at least \(shown(minimum)), is \(shown(measure))") }
        if let maximum, measure > maximum { throw fail("must be at most \(shown(maximum)), is \(shown(measure))") }
    }

    private func checkText(_ text: String, _ fail: (String) -> ConfigurationError) throws(ConfigurationError) {
        guard let pattern else { return }
        var message: UnsafePointer<CChar>?
        let found = pattern.utf8CString.withUnsafeBufferPointer { p in
            text.utf8CString.withUnsafeBufferPointer { t in
                moonraft_pattern_test(p.baseAddress, p.count - 1, t.baseAddress, t.count - 1, 1_000_000, &message)
            }
        }
        if found == 1 { return }
        // A long string may be a token that was pasted in place of its hash, and this message reaches logs.
        let shown = text.utf8.count > 24 ? "a string of \(text.utf8.count) bytes" : "\"\(text)\""
        throw fail("\(shown) does not match the pattern \(pattern)")
    }

    private func notAllowed(_ found: String) -> String {
        let names = allowed.map { $0.string.map { "\"\($0)\"" } ?? $0.integer.map { "\($0)" } ?? "?" }
        return "must be one of \(names.joined(separator: ", ")), is \(found)"
    }
}
