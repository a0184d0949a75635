// Property: errors in the code of a plugin are found before it runs, with file, line and a suggestion, and correct code
// has none. Method: one error at a time, and all bundled plugins.

import Foundation
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools
@testable import MoonraftTestBasics

@Suite struct LintTests {
    private static let manifest = """
        capabilities = ["kv.read", "metrics"]
        [config.limit]
        type = "integer"
        default = 5
        [config.rules]
        type = "array"
        default = []
        items = { type = "table", fields = { prefix = { type = "string" } } }
        [metrics.seen_total]
        type = "counter"
        [metrics.size]
        type = "gauge"
        labels = ["prefix", "kind"]

        """

    /// The errors in a hook's line, which is line 5 of the file.
    private func errors(_ line: String, hook: String = "admit_validate(req, id)") throws -> [String] {
        let fixture = try PluginFixture()
        let lua = """
            local rules = require("p.rules")
            local M, conf = {}, nil
            function M.init(c) conf = c end
            function M.\(hook)
            \(line)
            end
            return M
            """
        let manifest = "hooks = [\"init\", \"\(hook.prefix { $0 != "(" })\"]\n" + Self.manifest
        try fixture.package("p", manifest: manifest, lua: lua, files: ["lua/rules.lua": "return {}"])
        let package = try PluginPackage(directory: fixture.root + "/plugins/p")
        let found = PluginLint.errors(package, try PluginManifest(package))
        for error in found { #expect(error.file == "init.lua" && error.line == 5) }
        return found.map(\.message)
    }

    @Test(arguments: [
        ("kv.gett('x')", "there is no kv.gett; did you mean kv.get?"),
        ("yaml.decod('x')", "there is no yaml.decod; did you mean yaml.decode?"),
        ("local re = regex.compile('a') re:tests('x')", "regex has no method \"tests\"; did you mean test?"),
        ("return kubernetes.object('x').label", "there is no field \"label\"; did you mean labels?"),
        ("string.startswith('a', 'b')", "there is no string.startswith"),
        ("local x = io.open('x')", "plugins do not have io"),
        ("if reqest then return end", "reqest is not defined; did you mean req?"),
        ("count = 1", "count is global, and globals are read-only; declare it local"),
        ("store.get('x')", "store.get needs the capability \"store\"; add it to capabilities in plugin.toml"),
        (
            "sink.open{ path = 'x' }",
            "sink.open needs the capability \"file.append\"; add it to capabilities in plugin.toml"
        ),
        ("hook.skip('authz')", "hook.skip cannot be called here; it may be called in init"),
        ("metric.sen_total:inc()", "the manifest declares no metric \"sen_total\"; did you mean metric.seen_total?"),
        ("metric.seen_total:incr()", "a metric has no method \"incr\"; did you mean inc?"),
        ("metric.seen_total:set(1)", "seen_total is a counter, which has no set; use inc"),
        ("metric.seen_total:inc(1, 'a')", "seen_total has no labels"),
        ("metric.size:set(1, 'a')", "size needs its labels after the value: prefix, kind"),
        ("if req.keey == 'a' then return end", "req has no field \"keey\"; did you mean key?"),
        ("for _, op in req.ops() do end", "call the method with a colon: req:ops(…)"),
        ("for _, op in req:ops() do local k = op:key() end", "op.key is a field; write it with a dot"),
        (
            "for _, op in req:ops() do if op.kind == 'delete' then return end end",
            "op.kind is never \"delete\"; did you mean \"delete_range\"?"
        ),
        ("return req.rpc ~= 'delete_rnge'", "req.rpc is never \"delete_rnge\"; did you mean \"delete_range\"?"),
        ("if id:has_rol('x') then end", "id has no method \"has_rol\"; did you mean has_role?"),
        ("if req.key:startswith('/a') then end", "strings have no method \"startswith\""),
        (
            "return false, 'no', 'resource_exhausted_'",
            "\"resource_exhausted_\" is not a code for a rejection; did you mean \"resource_exhausted\"?"
        ),
        (
            "return false, 'no', 'quota'",
            "\"quota\" is not a code for a rejection; there are \"invalid_argument\", \"resource_exhausted\", \"failed_precondition\""
        ),
        ("return #req.value < conf.limt", "there is no field \"limt\"; did you mean limit?"),
        (
            "for _, rule in ipairs(conf.rules) do local p = rule.prefx end",
            "there is no field \"prefx\"; did you mean prefix?"
        ),
        (
            "req:require{ prefix = '/a/', max_key = 1, text = 'x' }",
            "req:require has no field \"max_key\"; did you mean max_keys?"
        ),
        ("req:require({ prefix = '/a/', max_keys = 1 })", "the requirement needs text, which the client gets"),
        (
            "req:require{ any = { { max_deleted = 1 }, { key = 'a' } }, text = 'x' }",
            "a condition has exactly one test, such as exists, value, mod_revision or max_keys"
        ),
        (
            "req:require{ key = 'a', exists = true, text = 'x', code = 'failed_preconditon' }",
            "\"failed_preconditon\" is not a code for a rejection; did you mean \"failed_precondition\"?"
        ),
        ("local r = require('p.rulse')", "the package has no module \"p.rulse\"; did you mean \"p.rules\"?"),
        ("if type(req.value) == 'sting' then end", "type() is never \"sting\"; did you mean \"string\"?"),
    ])
    func errorsAreFound(_ line: String, _ text: String) throws { #expect(try errors(line) == [text]) }

    /// The types for editors list the fields of a condition, too.
    @Test func allFieldsOfConditionsAreKnown() throws {
        let line = try #require(
            LuaTypes.generate(PluginExtensions()).split(separator: "\n").first { $0.contains("moonraft.condition {") })
        let fields = line.split(separator: "{")[1].split(separator: ",").map {
            String($0.prefix { $0 != ":" }).trimmingCharacters(in: .whitespaces)
        }
        #expect(Set(fields) == Set(PreconditionFunctions.rangeFields + PreconditionFunctions.testFields))
    }

    /// Helpers of a hook get its arguments.
    @Test func helpersAreChecked() throws {
        let fixture = try PluginFixture()
        func errors(_ lua: String, hooks: String = "\"authz\", \"admit_validate\"") throws -> [String] {
            try fixture.package("p", manifest: "hooks = [\(hooks)]", lua: lua)
            let package = try PluginPackage(directory: fixture.root + "/plugins/p")
            return PluginLint.errors(package, try PluginManifest(package)).map(\.description)
        }
        let helpers = """
            local function inner(op) return op.vlue end
            local function check(req) for _, op in req:ops() do if inner(op) then return false end end return req.kye end

            """
        let found = [
            "init.lua:1: op has no field \"vlue\"; did you mean value?",
            "init.lua:2: req has no field \"kye\"; did you mean key?",
        ]
        #expect(
            try errors(helpers + "return { authz = check, admit_validate = function(req, id) return check(req) end }")
                == found)
        #expect(try errors(helpers + "local M = {} M.authz = check M.admit_validate = check return M") == found)
        // Other callers may pass anything.
        #expect(try errors(helpers + "local t = { check } return { authz = check, admit_validate = check }") == [])
        #expect(
            try errors("return { authz = function() end,\nadmit_valdate = function() end,\naudit = print }") == [
                "init.lua:2: \"admit_valdate\" is not a hook; did you mean admit_validate?",
                "init.lua:3: the manifest does not list the hook \"audit\"; add it to hooks",
                "init.lua:3: the manifest lists the hook \"admit_validate\", which is not here",
            ])
    }

    /// Lua's limits for a file are far apart from those of a thorough search.
    @Test func theSearchEnds() throws {
        let fixture = try PluginFixture()
        let lines = (0..<3000).map { "local function f\($0 % 150)(a) return g\($0)(a.b, \"x\") end" }
        let lua = "do " + lines.joined(separator: "\nend do ") + " end return { health = function() end }"
        try fixture.package("p", manifest: "hooks = [\"health\"]", lua: lua)
        let package = try PluginPackage(directory: fixture.root + "/plugins/p")
        #expect(PluginLint.errors(package, try PluginManifest(package)).count == 100)
    }

    @Test func eventsAreKnown() throws {
        let hook = "on_event(batch)"
        #expect(
            try errors("for _, e in ipairs(batch) do if e.type == 'deleted' then return end end", hook: hook)
                == ["event.type is never \"deleted\"; did you mean \"delete\"?"])
        #expect(
            try errors("for _, e in ipairs(batch) do local r = e.resaon end", hook: hook)
                == ["there is no field \"resaon\"; did you mean reason?"])
    }

    @Test(arguments: [
        "local t = {} t.x, t['y'] = 1, 2 if t.x == 'kv.gett' then return false, 'no', 'resource_exhausted' end",
        "local function f(...) return select('#', ...), 'a', 'b' end return f(1) == 1",
        "local problem conf.a, conf.b, problem = json.schema('true') return conf.a and conf.b and not problem",
        "goto done ::done:: local s <const> = [[ a == b ]] -- kv.gett\n",
        "metric.seen_total:inc() metric.size:set(1, 'a', req.kind) metric.size:inc(1, table.unpack{ 'a', 'b' })",
        "local n = 0x1F + 1e-3 + .5 while n > 1 do n = n // 2 break end repeat local z = n until z",
        "return (req.kind == 'put' or op == nil) and ('%d'):format(1) == '1'",
        "for i, op in req:ops() do if op.kind == 'put' and #op.value > conf.limit then return false, 'no' end end",
        "for _, rule in ipairs(conf.rules) do rule.length = #rule.prefix end return conf.rules[1].length == 2",
        "req:require{ any = { { max_deleted = 1 }, { key = 'a', exists = true } }, text = 'x' } local t = {} req:require(t)",
        "local function check(req) return req.anything == 'x' end return check{ anything = 'x' }",
        "local ok = pcall(function() return kv.get('x').value end) if not ok then return false end",
    ])
    func correctCodeHasNone(_ line: String) throws {
        let found = try errors(line)
        // One line uses a name that does not exist, on purpose.
        #expect(found == (line.contains("op == nil") ? ["op is not defined"] : []), "\(found)")
    }

    @Test func bundledPluginsHaveNone() throws {
        let directory = Repository.path("plugins")
        for name in try FileManager.default.contentsOfDirectory(atPath: directory)
        where !["types", "packs"].contains(name) {
            let package = try PluginPackage(directory: "\(directory)/\(name)")
            let found = PluginLint.errors(package, try PluginManifest(package))
            #expect(found.isEmpty, "\(name): \(found)")
        }
    }

    @Test func aSetLogsErrorsAndLoads() throws {
        let fixture = try PluginFixture()
        _ = try fixture.loop(hook: "admit_validate", body: "if a.key == '/x' then kv.gett() end")
        let line = fixture.log.all.first { $0.message == "error in plugin code" }
        #expect(line?.fields.first?.value.hasSuffix("p/init.lua:3") == true)
    }
}
