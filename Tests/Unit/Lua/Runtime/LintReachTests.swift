// Property: the search for errors reads all of Lua's syntax, counts lines correctly, and knows what each hook gets.
// Method: correct code of each kind, followed by one error that must still be found.

import MoonraftText
import Testing

@testable import MoonraftPluginRuntime

@Suite struct LintReachTests {
    private func errors(_ code: String, hook: String = "authz(req, id)") throws -> [String] {
        let manifest = """
            name = "p"
            version = "1"
            api = "1"
            hooks = ["\(hook.prefix { $0 != "(" })"]
            capabilities = ["kv.read", "metrics"]
            metrics.g.type = "gauge"
            metrics.h.type = "histogram"
            """
        let lua = "local M = {} function M.\(hook) \(code)\nend return M"
        let package = try PluginPackage(
            name: "p", files: [("plugin.toml", Array(manifest.utf8)), ("init.lua", Array(lua.utf8))])
        return PluginLint.errors(package, try PluginManifest(package)).map { "\($0.line): \($0.message)" }
    }

    @Test(arguments: [
        "local n = 1 + 2 - 3 * 4 / 5 // 6 % 7 ^ 8 & 9 | 1 ~ 2 << 3 >> 4",
        "local b = 1 < 2 or 1 <= 2 and 1 > 2 or not (1 >= -2) or ~1 == #'a' .. 'b'",
        "local n = 0x1p-2 + 1E+3 + 3.5e-1", "local s = 'a\\'' .. \"b\\\"\" .. 'c\\\nd'",
        "local s = [==[ ]] ]=] io\n]==]", "--[[ io\nio ]] --[=[ ]]\n]=] -- io",
        "local t = { 1; [2] = 3, a = { b = 4 }, }",
        "if req.write then elseif id.user then else end", "while false do break end; do return; end",
        "for i = 1, 9, 2 do print(i) end for k, v in pairs{} do print(k, v) end", "repeat local z = 1 until z",
        "goto on ::on::", "local a <const>, b = 1, 2 b = a",
        "local t = {} function t.f(...) end function t:g() print(self) end",
        "local function f(n) return f(n) end f'x' f{}", "do local req = {} print(req.anything) end",
        "local x = req x = {} print(x.anything)", "print(json.null, plugin.id, plugin.vm, os.date(), utf8.len(''))",
        "metric.g:inc() metric.g:set(1) metric.h:observe(1)",
    ])
    func theSearchGoesOnAfter(_ code: String) throws {
        let line = code.count { $0 == "\n" } + 2
        #expect(try errors(code + "\nprint(io)") == ["\(line): plugins do not have io"])
    }

    @Test(arguments: [
        ("authz(req)", "do local inner = 1 end print(inner)", "inner is not defined"),
        ("authz(req)", "for index = 1, 2 do end print(index)", "index is not defined"),
        ("authz(req)", "function helper() end", "helper is global"),
        ("authz(req)", "return req.write and 'putt' == req.rpc", "req.rpc is never \"putt\""),
        ("authz(req)", "return req:op(1).target == 'age'", "op.target is never \"age\""),
        ("authz(req)", "req:op(1):set_key('a')", "op:set_key cannot be called here; it may be called in admit_mutate"),
        ("authz(req)", "print(kv.get('a').size)", "there is no field \"size\""),
        ("authz(req)", "metric.g:observe(1)", "g is a gauge"), ("authz(req)", "metric.h:inc()", "h is a histogram"),
        ("authz(req, id)", "print(id.key)", "id has no field \"key\""),
        ("authn(cred)", "return cred.kind == 'basic'", "cred.kind is never \"basic\""),
        ("authn(cred)", "cred.token:upper()", "secret has no method \"upper\""),
        ("authn(cred)", "cred.password:verify_bcrypt('h')", "secret:verify_bcrypt needs the capability \"bcrypt\""),
        ("authn(cred, peer)", "print(peer.user)", "peer has no field \"user\""),
        ("audit(rec)", "return rec:has_role('a') and rec.stage == 'begun'", "rec.stage is never \"begun\""),
        ("admit_mutate(req)", "return nil, 'no', 'quota'", "\"quota\" is not a code"),
        ("on_event(batch)", "print(batch[1].size)", "there is no field \"size\""),
    ])
    func eachHookHasItsOwnErrors(_ hook: String, _ code: String, _ start: String) throws {
        let found = try errors(code, hook: hook)
        #expect(found.count == 1 && found.allSatisfy { $0.hasPrefix("1: " + start) }, "\(found)")
    }

    @Test func onlyCloseNamesAreSuggested() {
        let known = ["get", "range", "revision"]
        let names = ["ge", "got", "gxx", "rangy", "rxngy", "rxxgy", "rev", "getter"]
        let expected = ["", "get", "", "range", "range", "", "revision", "get"]
        #expect(names.map { suggestion($0, known) } == expected.map { $0.isEmpty ? "" : "; did you mean \($0)?" })
    }
}
