// Property: regular expressions match as docs/plugins/develop.md says, and their work and memory count against the
// budget. Method: scripts that check themselves, and ordinary patterns under small budgets.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct RegexTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture() }

    @Test func resultsAreThoseOfTheStringFunctions() throws {
        try fixture.check(
            #"""
            local function all(...) return json.encode{ ... } end
            local re = regex.compile([[([a-z]+)(?::(\d+))?]])
            eq(re:test('-db-'), true) eq(re:test('--'), false)
            eq(all(re:match('-db:80')), '["db","80"]') eq(all(re:match('db')), '["db",false]') eq(re:match('-'), nil)
            eq(all(re:find('a b:1', 2)), '[3,5,"b","1"]') eq(re:find('a b', -1), 3) eq(re:find('a', 3), nil)
            eq(regex.match([[\d+]], 'a12b'), '12') eq(regex.match('a.b', 'a\0b'), 'a\0b')
            for _, case in ipairs {
              { 'b*', '[%0]' }, { '', '-' }, { '(a)(b)', '%2%%%1' }, { 'b', '%1%1', 1 }, { '^a', 7 },
              { '[ab]', { a = 'x' } }, { '(.)c', string.upper }, { 'b', function() end },
            } do
              eq(all(regex.compile(case[1]):gsub('abcab', case[2], case[3])), all(('abcab'):gsub(table.unpack(case))))
            end
            eq(re:gsub('db', '<%2>'), '<>') eq(regex.compile('', 'u'):gsub('éü', '-'), '-é-ü-')
            """#)
    }

    @Test func eachFlagChangesWhatMatches() throws {
        try fixture.check(
            #"""
            for flag, case in pairs {
              i = { 'a', 'A' }, m = { '^b$', 'a\nb\n' }, s = { 'a.b', 'a\nb' }, x = { 'a b', 'ab' }, u = { '^.$', 'é' },
            } do
              eq(regex.test(case[1], case[2]), false) eq(regex.test(case[1], case[2], flag), true)
            end
            eq(regex.test('^admin$', 'admin\n'), false)
            eq(regex.test([[\d]], '٣', 'u'), false) eq(regex.test([[^\p{L}$]], 'é', 'u'), true)
            """#)
    }

    @Test func badInputGetsAMessage() throws {
        try fixture.check(
            #"""
            local function problem(...) local re, why = regex.compile(...) eq(re, nil) return why end
            eq(problem('(a'), 'missing closing parenthesis at byte 3')
            assert(regex.compile(('a'):rep(4096)))
            eq(problem(('a'):rep(4097)), 'the pattern is longer than 4096 bytes')
            eq(select('#', regex.match(('(a)'):rep(128), ('a'):rep(128))), 128)
            eq(problem(('(a)'):rep(129)), 'the pattern captures more than 128 groups')
            problem(('(?:'):rep(65) .. (')'):rep(65)) problem('\xff', 'u') problem('(*UTF)a') problem([[\C]], 'u')
            eq(problem('x(*atomic:a)'), 'groups of the form (*name:...) are not supported')
            assert(regex.test([[\(*a]], 'a') and regex.test('[(*a]', 'a'))
            fails('bad regex: missing closing', regex.test, '(a', 'a')
            fails('the flags are', regex.compile, 'a', 'g')
            fails('not UTF-8', regex.test, 'a', 'a\xff', 'u') eq(regex.test('a', 'a\xff'), true)
            local re = regex.compile('a', 'u')
            fails('cannot be matched', re.find, re, 'éa', 2)
            fails('with a colon', re.test, 'a') fails('with a colon', re.test, a, 'a')
            fails('larger than 1 MiB', re.test, re, ('a'):rep(1 << 20) .. 'a')
            fails('larger than 1 MiB', re.gsub, re, 'aa', ('b'):rep(600000))
            fails("invalid use of '%'", re.gsub, re, 'a', '%2') fails("invalid use of '%'", re.gsub, re, 'a', '%')
            """#)
    }

    /// No single position of the text takes many steps, so PCRE2's own limit would not end this search.
    @Test func theWorkOfAllPositionsIsChargedAndPcallDoesNotHideIt() throws {
        let head = "local re, text = regex.compile('a(?:b|c)d'), ('ab'):rep(2000) .. 'd'"
        #expect(try fixture.stop("assert(re:test(text))", head: head, budget: "instructions = 20000") == "ok")
        #expect(
            try fixture.stop("pcall(re.test, re, text)", head: head, budget: "instructions = 2000") == "instructions")
    }

    @Test(arguments: [
        "regex.test('^[a-z]*$', text)", "regex.test('b', text)", "regex.compile(('a'):rep(300))",
        "regex.compile('a'):gsub(text:sub(1, 200), '')", "regex.compile('[一-龥]', 'iu')",
    ])
    func workIsCharged(_ call: String) throws {
        let head = "local text = ('a'):rep(100000)"
        #expect(try fixture.stop(call, head: head, budget: "instructions = 20000") == "ok")
        #expect(try fixture.stop(call, head: head, budget: "instructions = 1000") == "instructions")
    }

    @Test func backtrackingIsBoundedByTheMemoryLimit() throws {
        let body = "assert(regex.test('^(a|b)*$', ('ab'):rep(1000)))"
        #expect(try fixture.stop(body, budget: "memory = \"16MiB\"") == "ok")
        #expect(try fixture.stop(body, budget: "memory = \"512KiB\"") == "memory")
    }

    @Test func compiledPatternsUseTheMemoryOfTheVMUntilTheyAreGarbage() throws {
        let budget = "memory = \"512KiB\"\ninstructions = 10000000"
        let first = "local first, pattern, kept = regex.compile('^a+$'), ('b'):rep(500), {}"
        let loop = "for i = 1, 500 do kept[KEY] = regex.compile(pattern) end assert(first:test('aa'))"
        #expect(try fixture.stop(loop.replacing("KEY", with: "1"), head: first, budget: budget) == "ok")
        #expect(try fixture.stop(loop.replacing("KEY", with: "i"), head: first, budget: budget) == "memory")
    }

    @Test func testFilesHaveTheLibraries() throws {
        let test = """
            test('libraries', function(t)
              t.truthy(regex.compile('a'):test('a'))
              t.equal(yaml.decode('a: [1]'), { a = { 1 } })
              t.equal(protobuf.get('\\8\\7', 1, 'int32'), 7)
              t.equal(kubernetes.object('{"apiVersion": "v1", "kind": "Pod"}').kind, 'Pod')
            end)
            """
        try fixture.package(
            "p", manifest: "hooks = [\"authz\"]", lua: "return { authz = function() end }",
            files: ["tests/a_test.lua": test])
        #expect(try PluginTestRunner.run(path: fixture.root + "/plugins/p").cases.map(\.failure) == [nil])
    }
}
