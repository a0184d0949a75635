// Property: all work of a script is charged to its budget, in Lua and in library functions, and a script cannot catch the
// end of its budget. Results have a maximum size, and nothing outside the sandbox can be reached. Method: small scripts that
// fit in the default budget but not in a tiny one. After each, a harmless call on the same loop must work.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct SandboxTests {
    /// Data for the scripts below: 128 and 64 KiB of text, a list, the list as JSON, a table with names, a long set.
    private static let head = """
        local s, u, t, set = ('x'):rep(1 << 17), ('x'):rep(1 << 16), {}, '[' .. ('a'):rep(1000) .. ']'
        for i = 1, 1500 do t[i] = 'v' end
        local text, named = json.encode(t), {}
        for i = 1, 1500 do named['k' .. i] = i end
        """

    private static let spent = Decision.deny(
        code: .failedPrecondition, text: "plugin p: policy could not be evaluated")
    private static let reachedTheEnd = Decision.deny(code: .invalidArgument, text: "plugin p: reached the end")

    /// Runs the script under a budget that is enough, then under one that is not.
    private func expectStop(_ name: String, _ script: String, enough: String, tiny: String, reason: String) throws {
        for (budget, wanted) in [(enough, Self.reachedTheEnd), (tiny, Self.spent)] {
            let fixture = try PluginFixture()
            let loop = try fixture.loop(
                hook: "admit_validate",
                body: "if b.user == 'alice' then \(script) end return false, 'reached the end'",
                binding: "[plugin.budget]\n" + budget, head: Self.head)
            #expect(loop.validate(put("/k"), alice) == wanted, "\(name)")
            if wanted == Self.spent {
                // The line of the script follows.
                let text = loop.records.last?.detail?.text ?? ""
                #expect(text.hasPrefix(reason) && text.contains("p/init.lua:"), "\(name): \(text)")
            }
            #expect(loop.validate(put("/k"), PluginIdentity(user: "bob")) == Self.reachedTheEnd, "\(name)")
        }
    }

    @Test(arguments: ["string.format('%d', 'a')", "utf8.len(nil)", "string.upper(nil)"])
    func errorsOfLibrariesNameTheLine(_ call: String) throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(hook: "admit_validate", body: "local x = \(call)")
        #expect(loop.validate(put("/k"), alice) == Self.spent)
        let text = loop.records.last?.detail?.text ?? ""
        #expect(text.contains("p/init.lua:3: bad argument"), "\(text)")
    }

    /// Each costs more than 1,000 instructions and less than the default budget, most of it in one call.
    static let dear: [(name: String, script: String)] = [
        ("a loop", "for i = 1, 2000 do end"),
        ("a loop in pcall", "pcall(function() for i = 1, 2000 do end end)"),
        ("many calls", "local function f(n) return n == 0 and 0 or 1 + f(n - 1) end f(1000)"),
        ("a search", "s:find('y', 1, true)"),
        ("a pattern", "s:find('%d')"),
        ("a pattern that goes back", "('x'):rep(60):find('x-x-y')"),
        ("a greedy pattern", "('x'):rep(60):match('x*x*y')"),
        ("a balanced match", "('x'):rep(300):find('%bxy')"),
        ("an earlier capture", "('x'):rep(300):find('(x+)%1y')"),
        ("a long set", "('b'):rep(200):find(set)"),
        ("a long set at a frontier", "('b'):rep(200):find('%f' .. set)"),
        ("gmatch", "for _ in s:gmatch('%d') do end"),
        ("gsub", "u:gsub('%d', '')"),
        ("a function of gsub", "pcall(string.gsub, 'x', 'x', function() for i = 1, 2000 do end end)"),
        ("rep", "s:rep(2)"),
        ("upper", "s:upper()"),
        ("reverse", "s:reverse()"),
        ("format", "('%s'):format(s)"),
        ("pack", "string.pack('s4', s)"),
        ("utf8.len", "utf8.len(u)"),
        ("utf8.codes", "utf8.codes(u)"),
        ("concat", "table.concat(t)"),
        ("insert", "table.insert(t, 1, 'v')"),
        ("remove", "table.insert(t, table.remove(t, 1))"),
        ("move", "table.move(t, 1, 1500, 2)"),
        ("unpack", "for i = 1, 4 do select('#', table.unpack(t)) end"),
        ("sort", "table.sort(t)"),
        ("a sort that fails at once", "t[1500] = {} pcall(table.sort, t)"),
        ("sort with a function of the library", "table.sort({ u:byte(1, 500) }, math.ult)"),
        ("insert into a proxy", "table.insert(setmetatable({}, { __len = function() return 2000 end }), 1, 'v')"),
        ("concat of a proxy", "table.concat(setmetatable({}, { __index = t }), '', 1, 1500)"),
        ("tonumber", "tonumber(s)"),
        ("string.unpack", "string.unpack('c131072', s)"),
        ("utf8.offset", "utf8.offset(u, 60000)"),
        ("utf8.codepoint", "utf8.codepoint(u, 1, 7000)"),
        ("a comparator", "pcall(table.sort, {1, 2}, function() for i = 1, 2000 do end end)"),
        ("a metamethod", "local _ = setmetatable({}, { __index = function() for i = 1, 2000 do end end }).x"),
        ("json.encode", "json.encode(t)"),
        ("json.decode", "json.decode(text)"),
        ("json.shape", "pcall(json.shape, { a = ('string|'):rep(2000) .. 'null' })"),
        ("glob.match", "glob.match('*y', s)"),
        ("a long set in a glob", "glob.match('*' .. set, ('b'):rep(500))"),
        ("prefix.of", "for i = 1, 3 do prefix.of(t, 'w') end"),
        ("base64.encode", "base64.encode(s)"),
        ("hex.encode", "hex.encode(s)"),
        ("hash.crc32", "hash.crc32(s)"),
        ("hash.sha256", "hash.sha256(s)"),
        ("os.date", "os.date(('%Y'):rep(128))"),
        ("functions of the host", "for i = 1, 100 do time.rfc3339(0) end"),
        ("a large argument for the host", "pcall(hash.sha256, named)"),
    ]

    @Test func everythingIsCharged() throws {
        for (name, script) in Self.dear {
            try expectStop(
                name, script, enough: "instructions = 200000", tiny: "instructions = 1000",
                reason: "instructions: the instruction budget is spent")
        }
    }

    /// Each works for some milliseconds in few instructions, so only the clock can stop it.
    static let slow: [(name: String, script: String)] = [
        ("a loop", "for i = 1, 3e6 do end"),
        ("long strings compared", "local a, b = s .. 'a', s .. 'b' for i = 1, 5000 do local _ = a < b end"),
        ("long strings joined", "for i = 1, 3000 do local _ = s .. i end"),
        ("long strings as numbers", "local n = (' '):rep(1 << 17) .. '1' for i = 1, 300 do pcall(math.floor, n) end"),
        ("collections", "local m = {} for i = 1, 3e5 do m[i % 20000] = { i } end"),
        (
            "an emptied table",
            "local m = {} for i = 1, 1e4 do m['k' .. i] = i end"
                + " for k in pairs(m) do m[k] = nil end for i = 1, 2000 do next(m) end"
        ),
    ]

    @Test func theClockEndsWhatInstructionsDoNotShow() throws {
        for (name, script) in Self.slow {
            try expectStop(
                name, script, enough: "instructions = 20000000",
                tiny: "instructions = 20000000\ntime = \"1ms\"", reason: "time: the time budget is spent")
        }
    }

    @Test(arguments: [
        "io", "debug", "package", "coroutine", "load", "loadstring", "loadfile", "dofile", "xpcall", "string.dump",
        "os.execute",
        "os.getenv", "os.exit", "os.remove", "os.rename", "os.tmpname", "os.setlocale", "kv", "store", "metric", "sink",
        "jwt",
        "bcrypt", "test", "host", "rawequal.x",
    ])
    func isAbsent(_ name: String) throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(
            hook: "admit_validate",
            body: "local ok, v = pcall(function() return \(name) end) return false, tostring(ok and v or nil)")
        #expect(loop.validate(put("/k"), alice) == .deny(code: .invalidArgument, text: "plugin p: nil"))
    }

    /// Each script returns true if the sandbox held.
    @Test(arguments: [
        "return not pcall(function() x = 1 end)",
        "return not pcall(function() string.find = nil end)",
        "return not pcall(function() _G.string = nil end)",
        "return getmetatable('') == false and getmetatable(a) == false and getmetatable(_G) == false",
        "return not pcall(setmetatable, {}, {__gc = print}) and not pcall(setmetatable, {}, {__close = print}) and not pcall(setmetatable, {}, {__mode = 'k'})",
        "return (''):rep(1 << 16) == '' and not pcall(string.rep, 'x', (1 << 20) + 1)",
        "return not pcall(string.byte, ('x'):rep(9000), 1, -1) and not pcall(table.unpack, {}, 1, 9000)",
        "return not pcall(string.find, 'x', ('('):rep(33)) and not pcall(string.find, ('x'):rep(200), ('x?'):rep(200))",
        "return not pcall(string.find, ('x'):rep((256 << 10) + 1), '%d') and utf8.len(('x'):rep(1 << 17)) == 1 << 17",
        "local t = {} for _ = 1, 1000 do t = {t} end return not pcall(json.encode, t) and not json.decode(('['):rep(1001) .. (']'):rep(1001))",
        "local t = {} t.t = t return not pcall(json.encode, t)",
        "return not pcall(error, setmetatable({}, {__tostring = function() return 'x' end}))",
        "return not pcall(collectgarbage, 'stop') and type(collectgarbage('count')) == 'number'",
        "return not pcall(require, 'p.x') and not pcall(require, '../x') and not pcall(require, 'io')",
        "return require('string') == string and require('_G') == _G and not require('os').exit and not pcall(require, 'json')",
        "return not pcall(function() require('table').insert = nil end) and not pcall(require, 'moonraft.formats.json')",
        "return tostring(a) == '<req>' and not pcall(function() return a.nonsense end)",
        "return not pcall(function() a.key = 'x' end)",
        "return ('x').dump == nil and not pcall(function() return '1' + 1 end)",
        "rawset(_G, 'y', 1) return y == 1 and rawset(string, 'find', 2) and ('abc'):find('b') == 2",
    ])
    func holds(_ script: String) throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(hook: "admit_validate", body: script)
        #expect(loop.validate(put("/k"), alice) == .allow, "\(script): \(loop.records.last?.detail?.text ?? "")")
    }

    @Test func keptObjectsDie() throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(
            hook: "admit_validate",
            body: """
                if not kept then kept, op, id = a, a:op(1), b return end
                return false, tostring(select(2, pcall(function() return kept.nonsense end)))
                """, head: "local kept, op, id")
        #expect(loop.validate(put("/k"), alice) == .allow)
        // Between calls a script cannot use them. In another hook of the same VM their kind is checked.
        let authn = try fixture.loop(
            hook: "authn", body: "kept = a return nil", head: "local kept")
        _ = authn.authenticate(AuthnRequest(.token([1])))
    }

    /// The view keeps each key that a script sets, outside the VM's memory.
    @Test func setKeysAreBounded() throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(
            hook: "admit_mutate",
            body: """
                local key, n = ('k'):rep(1 << 20), 0
                while pcall(function() a:op(1):set_key(key) end) do n = n + 1 end
                a:warn(tostring(n))
                """, binding: "[plugin.budget]\ninstructions = 20000000")
        var request = put("/k")
        #expect(loop.mutate(&request, alice).decision == .allow(warnings: ["p: 8"]))
        #expect(request.ops[0].key.count == 1 << 20)
    }

    @Test func bytecodeIsRejected() throws {
        let fixture = try PluginFixture()
        try fixture.package("p", manifest: "hooks = [\"health\"]", lua: "\u{1B}Lua")
        #expect(fixture.loadError("[[plugin]]\nname = \"p\"").contains("precompiled Lua is rejected"))
    }

    /// Compares the matcher with Lua's documented behaviour, on cases with known results.
    @Test func patternsBehave() throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(
            hook: "admit_validate",
            body: """
                local function eq(x, y) if x ~= y then error(tostring(x) .. ' is not ' .. tostring(y), 2) end end
                eq(('hello world'):find('wor'), 7) eq(select(2, ('hello world'):find('wor')), 9)
                eq(('hello'):find('l+'), 3) eq(('hello'):match('(h)(.)'), 'h') eq(('key = value'):match('^(%w+)%s*=%s*(%w+)$'), 'key')
                eq(('  trim  '):match('^%s*(.-)%s*$'), 'trim') eq(('x'):match('()'), 1) eq(('abc'):match('.-'), '')
                eq(('2024-01-31'):gsub('(%d+)-(%d+)-(%d+)', '%3/%2/%1'), '31/01/2024')
                eq(('hello'):gsub('', '-'), '-h-e-l-l-o-') eq(('abc'):gsub('%w', '%0%0'), 'aabbcc')
                eq(('abc'):gsub('b', {b = 'X'}), 'aXc') eq(('abc'):gsub('b', function() return nil end), 'abc')
                eq(select(2, ('aaa'):gsub('a', 'b', 2)), 2) eq(('THE (quick) fox'):find('%((%a+)%)'), 5)
                eq(('f(a(b)c)d'):match('%b()'), '(a(b)c)') eq(('THE fox'):gsub('%f[%a]%a+', 'w'), 'w w')
                eq(('aa bb'):match('(%a)%1 (%a)%2'), 'a') eq(('[x]'):match('[]]'), ']') eq(('a-z'):match('[a%-z]+'), 'a-z')
                eq(('^x'):match('[%^x]+'), '^x') eq(('x^'):match('[^^]+'), 'x') eq(('a.b'):find('.', 1, true), 2)
                eq(('abc'):find('b', -2), 2) eq(('abc'):find('', 10), nil) eq(('abc'):find('', 4), 4)
                local t = {} for k, v in ('a=1, b=2'):gmatch('(%w+)=(%w+)') do t[k] = v end eq(t.a, '1') eq(t.b, '2')
                local n = 0 for w in ('one two  three'):gmatch('%a+') do n = n + 1 end eq(n, 3)
                local m = 0 for _ in ('abc'):gmatch('') do m = m + 1 end eq(m, 4)
                eq(pcall(string.find, 'x', '[a'), false) eq(pcall(string.find, 'x', '%'), false) eq(pcall(string.gsub, 'x', 'x', '%2'), false)
                eq(('x'):rep(3, ','), 'x,x,x') eq(('%d'):format(3), '3') eq(('abc'):byte(-1), 99) eq(#{('abc'):byte(1, -1)}, 3)
                eq(('ab'):rep(3, '--'), 'ab--ab--ab') eq(('ab'):rep(1, '--'), 'ab') eq((''):rep(3, 'x'), 'xx') eq(#('abc'):rep(1000), 3000)
                eq(os.date('!%Y-%m-%d', 0), '1970-01-01') eq(os.date('!%Y'), '2023') eq(os.time(), 1700000000) eq(type(os.clock()), 'number')
                local s = {5, 2, 9, 1} table.sort(s) eq(table.concat(s, ','), '1,2,5,9')
                table.sort(s, function(x, y) return x > y end) eq(table.concat(s), '9521')
                table.insert(s, 1, 7) eq(table.remove(s), 1) eq(table.remove(s, 1), 7) eq(#s, 3) eq(select('#', table.unpack(s)), 3)
                local same = {1, 2, 3} table.move(same, 1, 3, 2, same) eq(table.concat(same), '1123')
                eq(pcall(json.encode, {1, nil, 3, x = 4}), false) eq(json.is_array({1, nil, 3, x = 4}), false) eq(json.encode({1, 2}), '[1,2]')
                eq(pcall(utf8.codepoint, 'x', 1, 9000), false)
                eq(pcall(string.gsub, ('x'):rep(200000), '.+', ('%0'):rep(20)), false)
                eq(table.concat(table.move({1, 2, 3}, 1, 3, 2)), '1123') eq(table.pack(1, nil).n, 2) eq(table.remove({}), nil)
                """)
        #expect(loop.validate(put("/k"), alice) == .allow, "\(loop.records.last?.detail?.text ?? "")")
    }
}
