// Property: `print` and the fields of log lines show any value readably and within bounds, and never a secret or the value of a
// key. Method: one value at a time, printed by a hook.

import MoonraftPluginTools
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct PrintTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture() }

    /// The last line that a script has logged. `a` is the request, and `b` the caller.
    private func printed(_ script: String, _ request: PluginRequest = put("/a")) throws -> String {
        try fixture.check(script, request)
        return try #require(fixture.log.all.last).line
    }

    @Test(arguments: [
        ("print('a', 1, 2.5, nil, true, print, json.null)", "a\t1\t2.5\tnil\ttrue\t<function>\tjson.null"),
        (
            "print{ 1, 'two', b = {}, a = { false }, ['x y'] = 1, [7] = 0 }",
            #"{ 1, "two", [7] = 0, a = { false }, b = {}, ["x y"] = 1 }"#
        ),
        ("print{ [0] = 'a', [2] = 'b' }", #"{ [0] = "a", [2] = "b" }"#),
        (#"print{ '{"a":1}', '\0\27\xff é' }"#, #"{ '{"a":1}', "\x00\x1b\xff é" }"#),
        ("local t = {} t.t = t print(t)", "{ t = <cycle> }"),
        ("local t = { 1 } print{ t, t }", "{ { 1 }, { 1 } }"),
        ("local t = {} for _ = 1, 1000 do t = { t } end print(t)", "{ { { { { { { { {…} } } } } } } } }"),
        ("print{ setmetatable({}, { __tostring = function() return table.concat{ 'o', 'wn' } end }) }", "{ own }"),
        ("print(plugin)", #"{ id = "p", member = "default", name = "p", version = "1.0.0", vm = "request" }"#),
        ("print(a:op(1))", #"op{ key = "/a", kind = "put", value_size = 1, write = true }"#),
        (
            "print(a)",
            #"req{ ops = { op{ key = "/a", kind = "put", value_size = 1, write = true } }, rpc = "put", write = true }"#
        ),
        ("print(b)", #"id{ peer = "127.0.0.1:5", roles = { "writer" }, source = "plugin", user = "alice" }"#),
        (
            "log.info({ 1 }, { doc = { a = 1 }, f = print, t = 1700000000.123456 })",
            "{ 1 } doc={ a = 1 } f=<function> t=1700000000.123456"
        ),
    ])
    func valuesAreReadable(_ script: String, _ text: String) throws { #expect(try printed(script) == text) }

    @Test func aCompareWithZeroShowsItsNumber() throws {
        var compare = PluginOp(kind: .compare, key: Array("/a".utf8))
        compare.target = .create
        #expect(
            try printed("print(a:op(1))", PluginRequest(rpc: .txn, ops: [compare]))
                == #"op{ key = "/a", kind = "compare", number = 0, result = "=", target = "create" }"#)
    }

    @Test func aLongStringLeavesRoomForTheOtherFields() throws {
        let start = String(repeating: "x", count: 256)
        #expect(try printed("print{ a = ('x'):rep(5000), b = 1 }") == "{ a = \"\(start)\"… (5000 bytes), b = 1 }")
    }

    @Test(arguments: [
        "local t = {} for i = 1, 20000 do t[i] = i end",
        "local t = {} for _ = 1, 50 do t = { t, t, t, t, t, t, t, t } end",
    ])
    func aHugeTableCostsOnlyWhatItsLineShows(_ table: String) throws {
        #expect((1000...1026).contains(try printed(table + " print(t)").utf8.count))
    }

    @Test func printingIsChargedToTheBudget() throws {
        let table = "local t = {} for i = 1, 300 do t[i] = i end"
        #expect(try fixture.stop("for _ = 1, 100 do print(1) end", head: table, budget: "instructions = 20000") == "ok")
        #expect(
            try fixture.stop("for _ = 1, 100 do print(t) end", head: table, budget: "instructions = 20000")
                == "instructions")
    }

    @Test func anObjectOfAnEarlierCallHasOnlyItsName() throws {
        try fixture.package(
            "p", manifest: #"hooks = ["admit_validate", "shutdown"]"#,
            lua:
                "local kept return { admit_validate = function(req) kept = req end, shutdown = function() print{ kept } end }"
        )
        let loop = HookChain(try fixture.load("[[plugin]]\nname = \"p\""))
        _ = loop.validate(put("/a"), alice)
        loop.shutdown()
        #expect(fixture.log.all.last?.line == "{ <req> }")
    }

    @Test(arguments: [#"{"pin":"1234"}"#, "line one\nline two", "\u{1}\u{2}\u{3}\u{4}\u{5}\u{6}\u{7}\u{8}"])
    func theValueOfARequestIsRemovedWhateverEscapesItWouldNeed(_ value: String) throws {
        #expect(try printed("log.info('m', { t = { a.value } })", put("/a", value)).contains(/^m t=\{ .<value>. \}$/))
    }

    @Test func thePartsOfASecretValueAreRemoved() throws {
        fixture.environment.secrets = SecretPrefixes(["/secret/"])
        let text = try printed("print(json.decode(a.value), a)", put("/secret/a", #"{"pin":987654,"word":"hunter2"}"#))
        #expect(!text.contains("9876") && !text.contains("hunt") && text.contains("/secret/a"), "\(text)")
    }

    @Test func theNameOfAFieldHasNoPartOfASecretValue() throws {
        fixture.environment.secrets = SecretPrefixes(["/secret/"])
        #expect(
            try printed("log.info('m', json.decode(a.value))", put("/secret/a", #"{"hunter2":1}"#)) == "m <value>=1")
    }

    @Test func aCredentialShowsNeitherPasswordNorToken() throws {
        try fixture.package(
            "p", manifest: "hooks = [\"authn\"]", lua: "return { authn = function(cred) print(cred) end }",
            files: [
                "tests/a_test.lua": """
                test("both", function(t)
                  local p = t.plugin{}
                  p:authn{ user = "ann", password = "hunter2" }
                  p:authn{ token = "hunter2" }
                end)
                """
            ])
        #expect(
            try PluginTestRunner.run(path: fixture.root + "/plugins/p").cases.first?.output == [
                #"cred{ kind = "password", password = <secret>, user = "ann" }"#,
                #"cred{ kind = "token", token = <secret> }"#,
            ])
    }
}
