import CMoonraftLua
import MoonraftText

/// The modules that a VM may require. It must outlive the VM.
///
/// Unchecked: guarded by immutability. `init` writes the C sources behind the pointer, and `deinit` frees them.
package final class LuaSources: @unchecked Sendable {
    package let pointer: OpaquePointer

    /// The modules that are part of the program.
    static var bundled: [String] {
        var names: [String] = []
        while let name = moonraft_bundled_module(names.count.int32) { names.append(String(cString: name)) }
        return names
    }

    package init(_ package: PluginPackage, _ libraries: [PluginLibrary]) {
        guard let pointer = moonraft_sources_create() else { preconditionFailure("out of memory for plugin sources") }
        self.pointer = pointer
        for (owner, modules) in libraries.map({ ($0.package, $0.modules) }) + [(package, package.modules)] {
            for (module, file) in modules {
                file.lua.withUnsafeBufferPointer {
                    moonraft_sources_add(pointer, module, owner.chunk(file), $0.baseAddress, $0.count)
                }
            }
        }
    }

    deinit { moonraft_sources_destroy(pointer) }
}

/// Writes Lua values as TOML and JSON, for `declare` and for the bindings and tokens of tests.
package enum LuaText {
    /// Inline TOML, or nil if TOML has no such value. The schema decides whether an empty table is an array.
    package static func toml(_ value: LuaValue, _ schema: ConfigSchema? = nil) -> String? {
        switch value {
        case .null, .jsonNull, .handle: return nil
        case .boolean(let value): return value ? "true" : "false"
        case .integer(let value): return "\(value)"
        case .number(let value):
            guard value.isFinite else { return nil }
            return "\(value)"
        case .string(let bytes):
            guard let text = String(validating: bytes, as: UTF8.self) else { return nil }
            return text.quotedForJSON
        case .array(let items):
            var inner: ConfigSchema?
            if case .array(let schema)? = schema?.kind { inner = schema }
            var parts: [String] = []
            for item in items {
                guard let part = toml(item, inner) else { return nil }
                parts.append(part)
            }
            return "[\(parts.joined(separator: ", "))]"
        case .map(let pairs):
            if pairs.isEmpty, case .array? = schema?.kind { return "[]" }
            var parts: [String] = []
            for pair in pairs.sorted(by: { $0.key.described < $1.key.described }) {
                var inner: ConfigSchema?
                switch schema?.kind {
                case .table(let fields)?: inner = fields.first { $0.name == pair.key.string }?.schema
                case .map(let values)?: inner = values
                default: break
                }
                guard let part = toml(pair.value, inner) else { return nil }
                parts.append("\(pair.key.described.quotedForJSON) = \(part)")
            }
            return "{ \(parts.joined(separator: ", ")) }"
        }
    }

    package static func json(_ value: LuaValue) -> String {
        switch value {
        case .null, .jsonNull, .handle: "null"
        case .boolean(let value): value ? "true" : "false"
        case .integer(let value): "\(value)"
        case .number(let value): value.isFinite ? "\(value)" : "null"
        case .string(let bytes): String(decoding: bytes, as: UTF8.self).quotedForJSON
        case .array(let items): "[\(items.map(json).joined(separator: ","))]"
        case .map(let pairs):
            "{\(pairs.map { "\($0.key.described.quotedForJSON):\(json($0.value))" }.joined(separator: ","))}"
        }
    }
}
