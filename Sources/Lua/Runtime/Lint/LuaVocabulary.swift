import CMoonraftLua
import MoonraftBase
import MoonraftText

/// The names that a plugin's code can use, and what is known about them.
struct LuaVocabulary {
    private let capabilities: Set<PluginCapability>
    private let metrics: [MetricDeclaration]
    private let isLibrary: Bool
    private let packageName: String
    private let modules: [String]
    private let libraryNames: [String]
    private let hooks: HookSet
    /// Where the plugin says what it may do.
    private let declaration: String
    let config: LuaShape

    init(_ manifest: PluginManifest, _ package: PluginPackage) {
        // The plugin that requires a library decides what it may do.
        capabilities = manifest.isLibrary ? Set(PluginCapability.allCases) : manifest.capabilities
        isLibrary = manifest.isLibrary
        libraryNames = manifest.libraries
        metrics = manifest.metrics
        hooks = manifest.hooks.subtracting([.scripts, manifest.ruleHooks])
        declaration = package.isOneFile ? "declare" : PluginManifest.fileName
        packageName = package.name
        modules = package.modules.map(\.module)
        config = .fields(manifest.config.map { ($0.name, LuaShape($0.schema)) })
    }

    // MARK: - Names

    private static let globals = [
        "_ENV", "_G", "_VERSION", "assert", "collectgarbage", "error", "getmetatable", "ipairs", "next", "pairs",
        "pcall",
        "print", "rawequal", "rawget", "rawlen", "rawset", "require", "select", "setmetatable", "tonumber", "tostring",
        "type",
    ]
    /// The parts of Lua's standard libraries that scripts can use.
    static let libraries: [String: [String]] = [
        "string": [
            "byte", "char", "find", "format", "gmatch", "gsub", "len", "lower", "match", "pack", "packsize", "rep",
            "reverse", "sub", "unpack", "upper",
        ],
        "table": ["concat", "insert", "move", "pack", "remove", "sort", "unpack"],
        "math": [
            "abs", "acos", "asin", "atan", "ceil", "cos", "deg", "exp", "floor", "fmod", "huge", "log", "max",
            "maxinteger", "min", "mininteger", "modf", "pi", "rad", "random", "randomseed", "sin", "sqrt", "tan",
            "tointeger", "type", "ult",
        ],
        "utf8": ["char", "charpattern", "codepoint", "codes", "len", "offset"],
        "os": ["clock", "date", "time"],
    ]
    private static let functions = Dictionary(
        grouping: HostFunction.allCases.map(\.definition).filter { $0.isPublic && !$0.isDriver }, by: \.module)

    private static let eventTypes = [
        "put", "delete", "gap", "compact", "lease_grant", "lease_revoke", "lease_expire", "leader", "member", "alarm",
        "slow_disk", "slow_apply", "plugin", "record", "overflow",
    ]

    /// What the lint can know about a value of a type for editors.
    private static func shape(ofType type: String, named name: String = "") -> LuaShape {
        if type.hasSuffix("?") { return shape(ofType: String(type.dropLast()), named: name) }
        if type.hasSuffix("[]") { return .list(shape(ofType: String(type.dropLast(2)), named: name)) }
        if name == "event.type" { return .choice(name, eventTypes) }
        if type == "string" { return .string }
        let kind = String(type.trimmingPrefix("moonraft."))
        if let table = TableType.all.first(where: { $0.name == type }) {
            return .fields(table.fields.map { ($0.name, shape(ofType: $0.luaType, named: "\(kind).\($0.name)")) })
        }
        return fields(kind).isEmpty && functions[":" + kind] == nil ? .unknown : .object(kind)
    }

    private static let choices: [String: [String]] = [
        "rpc": RPCKind.allCases.map { "\($0.name)" }, "kind": PluginOp.Kind.allCases.map { "\($0.name)" },
        "target": ["version", "create", "mod", "value", "lease"], "result": ["=", "!=", ">", "<"],
        "stage": ["decided", "completed"],
    ]
    /// The last two are LuaJIT's.
    private static let types = [
        "nil", "boolean", "number", "string", "table", "function", "userdata", "thread", "cdata", "ctype",
    ]
    private static let strings: Set<String> = [
        "key", "range_end", "value", "path", "user", "peer", "message", "address",
    ]

    /// The fields of an object that are implemented in C.
    private static func fields(_ kind: String) -> [String] {
        var names: [String] = []
        RecordField.declaration
        while let name = moonraft_object_field(kind, Int32(names.count)) { names.append(String(cString: name)) }
        return names
    }

    /// Methods written in C, with what they return.
    private static func methods(_ kind: String) -> [(name: String, shape: LuaShape)] {
        let ops: [(name: String, shape: LuaShape)] = [("op", .object("op")), ("ops", .items(.object("op")))]
        let roles: [(name: String, shape: LuaShape)] = [("has_role", .unknown), ("matches", .unknown)]
        let native: [(name: String, shape: LuaShape)] =
            switch kind {
            case "req": ops
            case "rec": ops + roles
            case "id": roles
            case "op": [("within", .unknown), ("touches", .unknown), ("exceeds", .unknown)]
            default: []
            }
        return native + (functions[":" + kind] ?? []).map { ($0.name, .unknown) }
    }

    /// The arguments of a hook.
    func arguments(of hook: PluginHook) -> [LuaShape] {
        hook == .initialize ? [config] : hook.definition.parameters.map { Self.shape(ofType: $0.value) }
    }

    // MARK: - Name resolution

    typealias Meaning = (shape: LuaShape, problem: String?)

    /// A name that is not a local variable.
    func global(_ name: String, locals: [String]) -> Meaning {
        if name == "metric" {
            // A library uses the metrics of the plugin that requires it.
            if isLibrary { return (.unknown, nil) }
            return (.metrics, capabilities.contains(.metrics) ? nil : needs(.metrics, "metric"))
        }
        if name == "plugin" { return (Self.shape(ofType: TableType.plugin.name), nil) }
        if Self.libraries[name] != nil || Self.functions[name] != nil { return (.module(name), nil) }
        if Self.globals.contains(name) || name == "declare" { return (.function("", name), nil) }
        if LuaDialects.removed.contains(name) { return (.unknown, "plugins do not have \(name)") }
        let known =
            Self.globals + Array(Self.libraries.keys) + Self.functions.keys.filter { !$0.hasPrefix(":") } + locals
        return (.unknown, "\(name) is not defined" + suggestion(name, known.sorted()))
    }

    /// Whether a global belongs to the plugin API, and not to Lua.
    static func isOfHost(_ name: String) -> Bool {
        name == "metric" || name == "plugin" || (functions[name] != nil && libraries[name] == nil)
    }

    private func needs(_ capability: PluginCapability, _ name: String) -> String {
        if capability == .providers {
            return "\(name) needs the provider's name in \(declaration): providers = [\"NAME\"]"
        }
        if capability == .kvWrite {
            return "\(name) needs writes in \(declaration): the prefixes that the plugin may write"
        }
        return "\(name) needs the capability \"\(capability.rawValue)\"; add it to capabilities in \(declaration)"
    }

    /// `owner.name`
    ///
    /// - Parameters:
    ///   - hook: the hook that runs this code, if that is certain.
    ///   - isCalled: whether arguments follow.
    func member(_ name: String, of owner: LuaShape, hook: HookSet?, isCalled: Bool) -> Meaning {
        switch owner {
        case .module(let module): return function(name, of: module, hook: hook, isCalled: isCalled)
        case .metrics:
            if let metric = metrics.first(where: { $0.name == name }) { return (.metric(metric), nil) }
            let near = suggestion(name, metrics.map(\.name)) { "metric.\($0)" }
            return (.unknown, "the manifest declares no metric \"\(name)\"" + near)
        case .fields(let fields):
            if let field = fields.first(where: { $0.name == name }) { return (field.shape, nil) }
            return (.unknown, "there is no field \"\(name)\"" + suggestion(name, fields.map(\.name)))
        case .object(let kind):
            let fields = Self.fields(kind)
            if fields.contains(name) { return (Self.field(name, of: kind), nil) }
            let methods = Self.methods(kind).map(\.name)
            if methods.contains(name) {
                return (.unknown, isCalled ? "call the method with a colon: \(kind):\(name)(…)" : nil)
            }
            return (.unknown, "\(kind) has no field \"\(name)\"" + suggestion(name, fields + methods))
        default: return (.unknown, nil)
        }
    }

    private static func field(_ name: String, of kind: String) -> LuaShape {
        if kind == "cred" {
            if name == "kind" { return .choice("cred.kind", ["password", "token", "session", "certificate"]) }
            return name == "user" ? .string : .object("secret")
        }
        if let values = choices[name] { return .choice("\(kind).\(name)", values) }
        return strings.contains(name) ? .string : .unknown
    }

    private func function(_ name: String, of module: String, hook: HookSet?, isCalled: Bool) -> Meaning {
        let full = "\(module).\(name)"
        if let library = Self.libraries[module], library.contains(name) { return (.function(module, name), nil) }
        if full == "json.null" { return (.unknown, nil) }
        guard let function = Self.functions[module]?.first(where: { $0.name == name }) else {
            let known = (Self.libraries[module] ?? []) + (Self.functions[module] ?? []).map(\.name)
            return (.unknown, "there is no \(full)" + suggestion(name, known) { "\(module).\($0)" })
        }
        var problem: String?
        if let capability = function.capability, !capabilities.permits(capability) {
            problem = needs(capability, full)
        } else if let hook, function.phases.isDisjoint(with: hook), isCalled || module != "hook" {
            // `M.audit = hook.records` calls nothing.
            problem = "\(full) cannot be called here; it may be called \(function.places)"
        }
        return (.function(module, name), problem)
    }

    /// `owner:name(…)`
    func method(_ name: String, of owner: LuaShape, hook: HookSet?) -> Meaning {
        switch owner {
        case .string, .literal, .choice:
            let known = Self.libraries["string"] ?? []
            return (
                .unknown, known.contains(name) ? nil : "strings have no method \"\(name)\"" + suggestion(name, known)
            )
        case .metric(let metric):
            let known = (Self.functions[":metric"] ?? []).map(\.name)
            guard known.contains(name) else {
                return (.unknown, "a metric has no method \"\(name)\"" + suggestion(name, known))
            }
            let fitting: [String] =
                switch metric.kind {
                case .counter: ["inc", "from_records"]
                case .gauge: ["inc", "set"]
                case .histogram: ["observe", "from_records"]
                }
            if fitting.contains(name) { return (.unknown, nil) }
            return (.unknown, "\(metric.name) is a \(metric.kind.rawValue), which has no \(name); use \(fitting[0])")
        case .object(let kind):
            if let function = Self.functions[":" + kind]?.first(where: { $0.name == name }) {
                if let capability = function.capability, !capabilities.permits(capability) {
                    return (.unknown, needs(capability, "\(kind):\(name)"))
                }
                guard let hook, function.phases.isDisjoint(with: hook) else { return (.unknown, nil) }
                return (.unknown, "\(kind):\(name) cannot be called here; it may be called \(function.places)")
            }
            let methods = Self.methods(kind)
            if let method = methods.first(where: { $0.name == name }) { return (method.shape, nil) }
            if Self.fields(kind).contains(name) { return (.unknown, "\(kind).\(name) is a field; write it with a dot") }
            return (.unknown, "\(kind) has no method \"\(name)\"" + suggestion(name, methods.map(\.name)))
        default: return (.unknown, nil)
        }
    }

    /// A change of a metric with the wrong number of labels.
    func labels(of owner: LuaShape, _ method: String, arguments: Int) -> String? {
        guard case .metric(let metric) = owner, method != "from_records" else { return nil }
        if max(0, arguments - 1) == metric.labels.count { return nil }
        if metric.labels.isEmpty { return "\(metric.name) has no labels" }
        return "\(metric.name) needs its labels after the value: \(metric.labels.joined(separator: ", "))"
    }

    /// The result of a call, where it matters.
    func result(of function: LuaShape, _ arguments: [LuaShape]) -> LuaShape {
        guard case .function(let module, let name) = function else { return .unknown }
        guard module.isEmpty else {
            return Self.functions[module]?.first { $0.name == name }?.returns.first.map { Self.shape(ofType: $0) }
                ?? .unknown
        }
        if name == "require", case .literal(let library) = arguments.first, Self.libraries[library] != nil {
            return .module(library)
        }
        if name == "type" { return .choice("type()", Self.types) }
        if name == "ipairs" || name == "pairs", case .list(let item) = arguments.first { return .items(item) }
        return .unknown
    }

    /// Hooks that the code and the manifest do not agree on.
    func disagreement(_ functions: [(name: String, line: Int)], lastLine: Int) -> [(line: Int, problem: String)] {
        var found: [(line: Int, problem: String)] = []
        for function in functions {
            guard let hook = PluginHook(name: function.name) else {
                let near = suggestion(function.name, PluginHook.ofEntryTable.map(\.name))
                found.append((function.line, "\"\(function.name)\" is not a hook" + near))
                continue
            }
            if !hooks.contains(hook) {
                found.append(
                    (function.line, "the manifest does not list the hook \"\(function.name)\"; add it to hooks"))
            }
        }
        for hook in hooks.hooks where !functions.contains(where: { $0.name == hook.name }) {
            found.append((lastLine, "the manifest lists the hook \"\(hook.name)\", which is not here"))
        }
        return found
    }

    // MARK: - Values

    /// A comparison that is never true.
    func comparison(_ left: LuaShape, _ right: LuaShape) -> String? {
        guard case .choice(let name, let values) = left else {
            if case .choice = right { return comparison(right, left) }
            return nil
        }
        guard case .literal(let text) = right, !values.contains(text) else { return nil }
        let near = suggestion(text, values) { "\"\($0)\"" }
        // Only the known types of events have a name in the code that emits them.
        if name == "event.type" && near.isEmpty { return nil }
        return "\(name) is never \"\(text)\"" + near
    }

    /// A rejection with an unknown code.
    ///
    /// - Parameter isHook: whether the value certainly goes to the host.
    func returned(_ values: [LuaShape], isHook: Bool) -> String? {
        guard values.count == 3, case .rejection = values[0], case .literal(let code) = values[2] else { return nil }
        let codes = (isHook ? RPCCode.ofAdmissionHooks : RPCCode.ofProcedures).map(\.luaName)
        if codes.contains(code) { return nil }
        let near = suggestion(code, codes) { "\"\($0)\"" }
        if near.isEmpty && !isHook { return nil }
        let all = codes.map { "\"\($0)\"" }.joined(separator: ", ")
        return "\"\(code)\" is not a code for a rejection" + (near.isEmpty ? "; there are \(all)" : near)
    }

    /// Whether a name cannot mean a module of this package, not even with a wrong or missing prefix.
    func isForeign(module: String) -> Bool {
        !module.hasPrefix(packageName + ".") && !modules.contains { $0.hasSuffix("." + module) }
            && suggestion(module, modules).isEmpty
    }

    func required(_ module: String) -> String? {
        let modules = modules + LuaSources.bundled + Self.libraries.keys.sorted() + ["_G"]
        if modules.contains(module) || libraryNames.contains(String(module.prefix { $0 != "." })) { return nil }
        return "the package has no module \"\(module)\"" + suggestion(module, modules) { "\"\($0)\"" }
    }
}

/// Names that exist in Lua 5.1 to 5.5, LuaJIT or OpenResty, but not in the sandbox. Portable libraries use them in code
/// that a plugin need not reach.
enum LuaDialects {
    /// Libraries and functions that the sandbox leaves out on purpose.
    static let removed: Set<String> = [
        "io", "debug", "package", "coroutine", "load", "loadfile", "loadstring", "dofile", "xpcall",
    ]

    private static let others: Set<String> = [
        "arg", "bit", "bit32", "gcinfo", "getfenv", "jit", "module", "newproxy", "ngx", "setfenv", "unpack", "warn",
        "math.atan2", "math.cosh", "math.frexp", "math.ldexp", "math.log10", "math.mod", "math.pow", "math.sinh",
        "math.tanh", "os.difftime", "os.execute", "os.exit", "os.getenv", "os.remove", "os.rename", "os.setlocale",
        "os.tmpname", "string.dump", "string.gfind", "table.clear", "table.create", "table.foreach", "table.foreachi",
        "table.getn", "table.maxn", "table.new", "table.setn",
    ]

    static func have(_ name: String) -> Bool { removed.contains(name) || others.contains(name) }
}

/// What is known about the arguments of the functions that a file keeps in local variables.
///
/// A function that only this file calls, and always in the same way, is analyzed with these arguments. So errors are
/// found in the helpers of a hook, too.
struct LuaHelpers {
    private struct Helper {
        var arguments: [LuaShape]?
        /// Calls and definitions that were understood. If the name occurs elsewhere, anything may be passed.
        var uses = 0
    }

    private var helpers: [String: Helper] = [:]

    mutating func defined(_ name: String) { helpers[name, default: Helper()].uses += 1 }

    mutating func called(_ name: String, _ arguments: [LuaShape]) {
        var helper = helpers[name] ?? Helper()
        helper.uses += 1
        if let known = helper.arguments {
            helper.arguments = zip(known, arguments).map { "\($0)" == "\($1)" ? $0 : .unknown }
        } else {
            helper.arguments = arguments
        }
        helpers[name] = helper
    }

    /// The arguments, if every use of the name is known.
    func arguments(of name: String, in source: LuaSource) -> [LuaShape] {
        guard let helper = helpers[name], let arguments = helper.arguments else { return [] }
        return source.uses[name] == helper.uses ? arguments : []
    }
}
