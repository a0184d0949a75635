/// What is known about a value without running the code.
indirect enum LuaShape: Sendable {
    case unknown
    /// Any string.
    case string
    /// This string.
    case literal(String)
    /// A string that has one of these values; named as in the code.
    case choice(String, [String])
    /// `false` or `nil`.
    case rejection
    /// A library or a group of host functions.
    case module(String)
    /// A function of a module, or a global one without a module.
    case function(String, String)
    /// A function of this file, in a local variable.
    case helper(String)
    /// An object that a hook receives, or a handle: `req`, `op`, `secret`.
    case object(String)
    /// `metric`, which has the declared metrics, and one of them.
    case metrics
    case metric(MetricDeclaration)
    /// A table with these fields.
    case fields([(name: String, shape: LuaShape)])
    case list(LuaShape)
    /// What `for` gets from `ipairs` and `req:ops()`: a number, then the items.
    case items(LuaShape)

    /// A value of the plugin's configuration.
    init(_ schema: ConfigSchema) {
        if schema.isSecret {
            self = .object("secret")
            return
        }
        switch schema.kind {
        case .string:
            let allowed = schema.allowed.compactMap(\.string)
            self = allowed.isEmpty ? .string : .choice("the value", allowed)
        case .file: self = .object("file")
        case .table(let fields): self = .fields(fields.map { ($0.name, LuaShape($0.schema)) })
        case .array(let items): self = .list(LuaShape(items))
        case .integer, .float, .boolean, .duration, .time, .size, .map: self = .unknown
        }
    }
}

/// An error in the Lua code of a package.
package struct LuaLintError: Sendable, Equatable, CustomStringConvertible {
    /// Path below the package.
    package let file: String
    package let line: Int
    package let message: String
    /// The name that is missing, if a portable library may use it in code that never runs here.
    var unavailable: String?
    /// Whether it is about a pattern or a prefix, which may match nothing without raising an error.
    var isMistake = false

    package var description: String { "\(file):\(line): \(message)" }
}
