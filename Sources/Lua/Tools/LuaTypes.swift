import MoonraftBase
import MoonraftPluginRuntime

/// The LuaCATS file that gives editors completion and types, generated from the definitions of the host functions.
package enum LuaTypes {
    /// The text of `plugins/types/moonraft.lua`.
    package static func generate(_ extensions: PluginExtensions) -> String {
        var out = header + "\n" + sinkOptions(extensions.sinkKinds)
        var modules: [String: [HostFunction.Definition]] = [:]
        var order: [String] = []
        for function in HostFunction.allCases {
            let definition = function.definition
            if !definition.isPublic || definition.isDriver && definition.module == "host" { continue }
            if modules[definition.module] == nil { order.append(definition.module) }
            modules[definition.module, default: []].append(definition)
        }
        for module in order {
            let functions = modules[module] ?? []
            if module.hasPrefix(":") {
                out += methods(String(module.dropFirst()), functions)
            } else {
                if !module.isEmpty { out += "---@class \(module)lib\n\(extra[module] ?? "")\(module) = {}\n\n" }
                for function in functions {
                    out += declaration(function, prefix: module.isEmpty ? "" : "\(module).")
                }
            }
        }
        return out + methods("peer", [])
    }

    private static func sinkOptions(_ kinds: [any SinkKind.Type]) -> String {
        let common = "name: string?, chain: boolean?, chain_key: moonraft.secret?"
        let all = (["file", "stdout"] + kinds.map { $0.name }).map { "moonraft.\($0)_options" }
        return kinds.map { "---@alias moonraft.\($0.name)_options {\($0.optionTypes), \(common)}\n" }.joined()
            + "---@alias moonraft.sink_options \(all.joined(separator: "|"))\n\n"
    }

    private static func declaration(_ function: HostFunction.Definition, prefix: String) -> String {
        var out = "---\(function.summary)\n"
        var notes: [String] = []
        if function.phases != .everything && !function.isDriver { notes.append("May be called \(function.places).") }
        if let capability = function.capability { notes.append("Needs the capability `\(capability.rawValue)`.") }
        if !notes.isEmpty { out += "---\n---\(notes.joined(separator: " "))\n" }
        for parameter in function.parameters { out += "---@param \(parameter.name) \(parameter.type)\n" }
        for type in function.returns { out += "---@return \(type)\n" }
        let names = function.parameters.map { $0.name.replacing("?", with: "") }
        return out + "function \(prefix)\(function.name)(\(names.joined(separator: ", "))) end\n\n"
    }

    private static func methods(_ kind: String, _ functions: [HostFunction.Definition]) -> String {
        var out = "---@class moonraft.\(kind)\n\(fields[kind] ?? "")local \(kind) = {}\n\n"
        for method in natives[kind] ?? [] { out += method }
        for function in functions { out += declaration(function, prefix: "\(kind):") }
        return out
    }

    private static let extra = ["json": "---@field null lightuserdata the null value\n"]

    private static let operationFields = """
        ---@field kind moonraft.kind
        ---@field key string
        ---@field range_end string?
        ---@field value string?
        ---@field value_size integer?

        """

    private static let identityFields = """
        ---@field user string?
        ---@field roles string[]
        ---@field peer string?
        ---@field source "none"|"plugin"|"core"|"timer"|"member"

        """

    private static func lines(_ fields: [RequestField]) -> String {
        fields.map { "---@field \($0.name) \($0.luaType)\n" }.joined()
    }

    private static let fields: [String: String] = [
        "req": lines(RequestField.all) + operationFields,
        "op": operationFields + """
            ---@field lease integer?
            ---@field path string
            ---@field write boolean
            ---@field prev_kv boolean
            ---@field ignore_value boolean
            ---@field ignore_lease boolean
            ---@field keys_only boolean
            ---@field skipped boolean
            ---@field count_only boolean
            ---@field serializable boolean
            ---@field limit integer?
            ---@field revision integer?
            ---@field target string?
            ---@field result string?
            ---@field number integer?
            ---@field ttl integer?
            ---@field author string?

            """,
        "id": identityFields + "---@field claims table<string, any>\n",
        "rec": lines(RequestField.all.filter(\.isInRecords)) + operationFields + identityFields
            + RecordField.all.map { "---@field \($0.name) \($0.luaType)\n" }.joined(),
        "cred": """
        ---@field kind "password"|"token"|"session"|"certificate"
        ---@field user string?
        ---@field password moonraft.secret?
        ---@field token moonraft.secret?

        """,
        "peer": """
        ---@field address string?

        """,
    ]

    private static let operations = [
        "---Op `i`, from 1.\n---@param i integer\n---@return moonraft.op?\nfunction SELF:op(i) end\n\n",
        "---All ops: `for i, op in SELF:ops() do`.\n---@return fun(): integer, moonraft.op\nfunction SELF:ops() end\n\n",
    ]
    private static let roles = [
        "---@param name string\n---@return boolean\nfunction SELF:has_role(name) end\n\n",
        "---Whether the caller is one of the users (`*`: any with a name; the empty string: one without) or has one of the roles; with neither list, always.\n---@param users string[]?\n---@param roles string[]?\n---@return boolean\nfunction SELF:matches(users, roles) end\n\n",
    ]

    private static let natives: [String: [String]] = [
        "req": operations.map { $0.replacing("SELF", with: "req") },
        "rec": (operations + roles).map { $0.replacing("SELF", with: "rec") },
        "id": roles.map { $0.replacing("SELF", with: "id") },
        "op": [
            "---Every key of the op lies below the prefix.\n---@param prefix string\n---@return boolean\nfunction op:within(prefix) end\n\n",
            "---Some key of the op's range may lie below the prefix.\n---@param prefix string\n---@return boolean\nfunction op:touches(prefix) end\n\n",
            "---Whether the key or the value has more bytes; without a limit, never.\n---@param key_bytes integer?\n---@param value_bytes integer?\n---@return \"key\"|\"value\"|nil\nfunction op:exceeds(key_bytes, value_bytes) end\n\n",
        ],
    ]

    private static func names(_ names: [String]) -> String { names.map { "\"\($0)\"" }.joined(separator: "|") }

    private static func alias(_ table: TableType) -> String {
        "---@alias \(table.name) {\(table.fields.map { "\($0.name): \($0.luaType)" }.joined(separator: ", "))}"
    }

    /// A field of the entry table.
    private static func field(_ hook: PluginHook) -> String {
        let definition = hook.definition
        let parameters = definition.parameters.map { "\($0): \($1)" }.joined(separator: ", ")
        let function = "fun(\(parameters))" + (definition.returns.isEmpty ? "" : ": \(definition.returns)")
        return definition.kind == .script
            ? "---@field \(hook.name)s? table<string, \(function)>" : "---@field \(hook.name)? \(function)"
    }

    /// A test gives tables for the objects of the host, and may leave out the caller.
    private static func testMethod(_ hook: PluginHook) -> String {
        let parameters = hook.definition.parameters.map { name, type in
            let suffix = type.hasSuffix("[]") ? "[]" : ["moonraft.id", "moonraft.peer"].contains(type) ? "?" : ""
            return ", \(name): " + (type.hasPrefix("moonraft.") ? "table" + suffix : type)
        }
        return "---@field \(hook.name) fun(self: self\(parameters.joined())): table"
    }

    private static let header = """
        ---@meta
        -- Types of the Moonraft plugin API, version 1, for editors. See docs/generated/functions.md.

        ---@class moonraft.hooks
        \(PluginHook.allCases.map(field).joined(separator: "\n"))

        ---@alias moonraft.code \(names(RPCCode.ofAdmissionHooks.map(\.luaName)))
        ---@alias moonraft.procedure_code \(names(RPCCode.ofProcedures.map(\.luaName)))
        ---@alias moonraft.rpc \(names(RPCKind.allCases.map { "\($0.name)" }))
        ---@alias moonraft.kind \(names(PluginOp.Kind.allCases.map { "\($0.name)" }))
        ---@alias moonraft.identity {user: string, roles: string[]?, claims: table<string, any>?, expires: number?, cache: number?, session: string?, external: boolean?, bearer: boolean?, unprivileged: boolean?}
        \(TableType.all.map(alias).joined(separator: "\n"))
        ---@alias moonraft.read_options {tracked: boolean?, revision: integer?}
        ---@alias moonraft.range {key: string?, range_end: string?, prefix: string?, limit: integer?, keys_only: boolean?, tracked: boolean?, revision: integer?}
        ---@alias moonraft.condition {key: string?, range_end: string?, prefix: string?, exists: boolean?, value: string?, version: integer?, create_revision: integer?, mod_revision: integer?, lease: integer?, result: "="|"!="|">"|"<"|nil, max_keys: integer?, min_keys: integer?, oldest: string?, max_bytes: integer?, max_deleted: integer?, max_ttl: integer?}
        ---@alias moonraft.requirement moonraft.condition|{any: moonraft.condition[]?, text: string, code: moonraft.code?}
        ---@alias moonraft.order \(names(PluginOrder.allCases.map(\.rawValue)))
        ---@alias moonraft.lease {ttl: integer, remaining: integer, key_count: integer, keys: string[]?, owner: string?}
        ---@alias moonraft.date {year: integer, month: integer, day: integer, hour: integer, min: integer, sec: integer, wday: integer, yday: integer, isdst: boolean, weekday: "monday"|"tuesday"|"wednesday"|"thursday"|"friday"|"saturday"|"sunday", offset: integer}
        ---@alias moonraft.protobuf_type "int32"|"int64"|"uint32"|"uint64"|"sint32"|"sint64"|"bool"|"enum"|"fixed32"|"sfixed32"|"float"|"fixed64"|"sfixed64"|"double"|"string"|"bytes"|"message"
        ---@alias moonraft.provider_options {query: table?, headers: table?, bearer: string|moonraft.secret|nil, form: table?, text: boolean?}
        ---@alias moonraft.jwt_options {issuer: string?, audience: string?, leeway: number?, require: string[]?, max_age: number?}
        ---@alias moonraft.file_options {path: string, max_bytes: integer?, max_age: number?, max_files: integer?, mode: string?, group: string?, sync: "always"|"batch"|"interval"|"never"?, chain: boolean?, chain_key: moonraft.secret?, sign_key: moonraft.secret?, checkpoint: number?}
        ---@alias moonraft.stdout_options {stdout: true, chain: boolean?, chain_key: moonraft.secret?}
        ---@alias moonraft.line_options {id: string?, type: string?, source: string?, subject: string?, time: number?, severity: string?}
        ---@alias moonraft.metric_rule {value: "operations"|"written_bytes"|"seconds", labels: ("prefix"|"kind"|"result"|"rpc"|"stage")[]?, prefixes: string[]?, except: moonraft.rpc[]?}
        ---@alias moonraft.format_record {id: string, time: string, microseconds: integer, json: string, event: string}
        ---@alias moonraft.response {status: integer, body: string}
        ---@alias moonraft.verdict "accepted"|"retry"|"rejected"|"abandoned"
        ---@alias moonraft.level "none"|"metadata"|"keys"|"keys+hash"|"full"
        ---@alias moonraft.record_rule {level: moonraft.level, rpcs: moonraft.rpc[]?, prefixes: string[]?, users: string[]?, roles: string[]?, denied: boolean?}
        ---@alias moonraft.record_options {level: moonraft.level?, rules: moonraft.record_rule[]?, hash_key: moonraft.secret?, key_hash: string[]?, extra: table?, max_bytes: integer?}
        ---@alias moonraft.decision {id: string, version: string, hook: string, verdict: string, text: string, us: integer}

        ---@class moonraft.keys

        ---@class moonraft.format
        ---@field encode fun(records: moonraft.format_record[]): string, table<string, string|moonraft.secret>?
        ---@field judge? fun(response: moonraft.response, records: moonraft.format_record[]): moonraft.verdict|moonraft.verdict[]|nil, string|table<integer, string>|nil

        ---@class moonraft.test
        ---@field plugin fun(options: table?): moonraft.plugin_under_test
        ---@field load_error fun(options: table?): string?
        ---@field keyset fun(keys: {kid: string, alg: string}[]): string
        ---@field jwt fun(options: {kid: string?, alg: string?, claims: table, header: table?}): string
        ---@field fixture fun(name: string): string
        ---@field golden fun(name: string, text: string)
        ---@field allowed fun(d: table, msg: string?)
        ---@field denied fun(d: table, code: string?, text: string?)
        ---@field equal fun(a: any, b: any, msg: string?)
        ---@field truthy fun(v: any, msg: string?)
        ---@field falsy fun(v: any, msg: string?)
        ---@field contains fun(s: string, part: string, msg: string?)
        ---@field matches fun(s: string, pattern: string, msg: string?)
        ---@field raises fun(fn: function, part: string?)
        ---@field fail fun(msg: string?)

        ---@class moonraft.plugin_under_test
        \(PluginHook.testable.map(testMethod).joined(separator: "\n"))
        ---@field metric fun(self: self, name: string, ...: string): number?, number?
        ---@field sink fun(self: self, path: string): string[]
        ---@field encode fun(self: self, name: string): string, table<string, string>
        ---@field judge fun(self: self, name: string, response: moonraft.response): moonraft.verdict[]?, table<integer, string>?
        ---@field stub fun(self: self, provider: string, path: string, body: any, status: integer?)
        ---@field calls fun(self: self, provider: string): {method: string, path: string, query: string, headers: table<string, string>, body: string}[]
        ---@field fail_sink fun(self: self, path: string, text: string?)
        ---@field logs fun(self: self): {level: string, message: string, fields: table<string, string>}[]
        ---@field write fun(self: self, req: table, id: table?): table
        ---@field call fun(self: self, name: string, args: any, id: table?): table
        ---@field timer fun(self: self, name: string): table
        ---@field job fun(self: self, name: string, args: any): table
        ---@field kv_get fun(self: self, key: string): string?
        ---@field kv_put fun(self: self, key: string, value: string, lease: integer?)
        ---@field kv_delete fun(self: self, key: string)
        ---@field advance fun(self: self, seconds: number, options?: {missed: boolean}): table[]

        ---The binding that runs.
        ---@type moonraft.plugin
        plugin = {}

        ---The metrics that the manifest declares. Needs the capability `metrics`.
        ---@type table<string, moonraft.metric>
        metric = {}

        """
}
