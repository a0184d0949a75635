// Property: packages, manifests and bindings are accepted exactly up to their limits, and a binding
// replaces what it names. Method: the values on both sides of each limit.

import Foundation
import MoonraftCryptography
import MoonraftStateMachine
import MoonraftText
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct PackageLimitTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture() }

    private func letters(_ count: Int) -> String { String(repeating: "a", count: count) }

    private func problem(_ files: [(String, Int)]) -> String {
        errorText { try PluginPackage(name: "p", files: files.map { ($0.0, [UInt8](repeating: 32, count: $0.1)) }) }
    }

    private func manifest(_ text: String, head: String = "version = \"1\"\napi = \"1\"") throws -> PluginManifest {
        let toml = "name = \"p\"\nhooks = []\n\(head)\n\(text)"
        return try PluginManifest(
            try PluginPackage(name: "p", files: [("plugin.toml", Array(toml.utf8)), ("init.lua", [])]))
    }

    private func plugin(_ manifest: String = "", _ binding: String = "") throws -> LoadedPlugin {
        try #require(try fixture.loop(hook: "authz", body: "", manifest: manifest, binding: binding).set.plugins.first)
    }

    @Test func aPackageHasItsSizes() {
        func files(_ count: Int, _ bytes: Int, _ ending: String = "") -> [(String, Int)] {
            (0..<count).map { ("f\($0)\(ending)", bytes) }
        }
        #expect(problem(files(256, 0)) == "" && problem(files(257, 0)).hasSuffix("more than 256 files"))
        #expect(problem(files(1, 262_145)).hasSuffix("larger than 262144 bytes"))
        #expect(problem(files(16, 262_144)) == "")
        #expect(problem(files(16, 262_144) + [("x", 1)]).hasSuffix("larger than 4194304 bytes"))
        #expect(problem(files(4, 262_144, ".lua") + [("x", 1)]) == "")
        #expect(problem(files(4, 262_144, ".lua") + [("x.lua", 1)]).hasSuffix("1048576 bytes of Lua"))
        let compiled = errorText { try PluginPackage(name: "p", files: [("x.lua", [0x1B])]) }
        #expect(compiled.hasSuffix("precompiled Lua is rejected"))
    }

    @Test func aDirectoryHasTheSameLimits() throws {
        let path = fixture.root + "/p"
        for number in 0..<255 { try fixture.write("p/\(number % 2)/f\(number)", "") }
        try fixture.write("p/large", letters(262_144))
        #expect(try PluginPackage(directory: path + "/").files.count == 256)
        try fixture.write("p/large", letters(262_145))
        #expect(errorText { try PluginPackage(directory: path) }.hasSuffix("larger than 262144 bytes"))
        for name in ["large", "more"] { try fixture.write("p/\(name)", "") }
        #expect(errorText { try PluginPackage(directory: path) }.hasSuffix("more than 256 files"))
    }

    @Test func namesHaveTheirLengthsAndLetters() {
        for name in [
            letters(100), "AZ_az-09.x", "lua/\(letters(64)).lua", "lua/_z-9/0.lua", "lua/A/Date.lua", "a/b/c/d/e/f",
        ] {
            #expect(problem([(name, 0)]) == "", "\(name)")
        }
        for name in [letters(101), ".a", "-a", "a b", "lua/\(letters(65)).lua", "lua/a.b.lua", "lua/a.b/c.lua"] {
            #expect(problem([(name, 0)]).hasSuffix("not allowed"), "\(name)")
        }
        #expect(problem([("a", 0), ("A", 0)]).hasSuffix("differs only in case"))
        #expect([letters(64), "0", "9-z_"].allSatisfy(PluginName.isValid) && !PluginName.isValid("_a"))
    }

    @Test func theDigestIsThatOfTheSortedFilesWithTheirLengths() throws {
        let zeros = [UInt8](repeating: 0, count: 7)
        let parts: [[UInt8]] = [zeros, [1, 0x61], zeros, [2, 8, 9], zeros, [1, 0x62], zeros, [0]]
        let expected = Hex.encode(HashFunction.sha256.hash(Array(parts.joined())).bytes)
        #expect(try PluginPackage(name: "p", files: [("b", []), ("a", [8, 9])]).digest == "sha256:" + expected)
    }

    @Test func aManifestHasDefaultsAndAVersion() throws {
        let bare = try manifest("metrics.h.type = \"histogram\"")
        #expect(bare.priority == 1000 && !bare.isCritical && bare.summary == "" && bare.capabilities.isEmpty)
        #expect(bare.metrics.first?.maxSeries == 1000 && bare.metrics.first?.buckets.isEmpty == false)
        let cases = [(letters(64), "1", true), (letters(65), "1", false), ("", "1", false), ("1", "2", false)]
        for (version, api, isGood) in cases {
            let text = errorText { try manifest("", head: "version = \"\(version)\"\napi = \"\(api)\"") }
            #expect(text.isEmpty == isGood, "\(version) \(api)")
        }
    }

    @Test func declaredMetricsHaveLimits() {
        func list(_ count: Int, _ item: (Int) -> String) -> String { (1...count).map(item).joined(separator: ", ") }
        func gauge(_ name: String, _ more: String = "") -> String { "metrics.\(name) = { type = \"gauge\"\(more) }\n" }
        func histogram(_ count: Int) -> String {
            "metrics.h = { type = \"histogram\", buckets = [\(list(count) { "\($0 - 5)" })] }"
        }
        func labels(_ count: Int) -> String { gauge("g", ", labels = [\(list(count) { "\"l\($0)\"" })]") }
        func label(_ name: String) -> String { gauge("g", ", labels = [\"a\", \"\(name)\"]") }
        func many(_ count: Int) -> String { (1...count).map { gauge("g\($0)") }.joined() }
        let pairs: [(good: String, bad: String)] = [
            (gauge(letters(100)), gauge(letters(101))), (gauge("z_09"), gauge("_a")), (gauge("a"), gauge("aB")),
            (gauge("plugins"), gauge("plugin_a")), (labels(8), labels(9)), (label(letters(64)), label(letters(65))),
            (label("b"), label("a")), (label("less"), label("le")), (histogram(32), histogram(33)),
            (gauge("g", ", max_series = 1"), gauge("g", ", max_series = 0")), (many(64), many(65)),
            (gauge("g", ", max_series = 10000"), gauge("g", ", max_series = 10001")),
            (gauge("g"), gauge("g", ", buckets = [1]")),
        ]
        for (good, bad) in pairs {
            #expect(errorText { try manifest(good) } == "", "\(good)")
            #expect(errorText { try manifest(bad) }.contains("metrics"), "\(bad)")
        }
    }

    @Test func theBoundsOfAKeyBelongToItsValues() {
        let cases: [(schema: String, good: [String], bad: [String])] = [
            (#""integer", min = 2, max = 3"#, ["2", "3"], ["1", "4", "2.0"]),
            (#""integer", enum = [2, 4]"#, ["2", "4"], ["3"]),
            (#""float", min = 0.5, max = 2"#, ["0.5", "2"], ["0.4", "2.1", "nan"]),
            (#""string", min = 2, max = 3"#, [#""ä""#, #""abc""#], [#""a""#, #""ää""#]),
            (#""duration", min = "1s", max = "1m""#, [#""1000ms""#, #""60s""#], [#""999ms""#, #""61s""#]),
            (#""size", min = 1000, max = "1KiB""#, [#""1000B""#, #""1024B""#], [#""999B""#, #""1025B""#]),
            (#""array", items.type = "integer", min = 1, max = 2"#, ["[1]", "[1, 2]"], ["[]", "[1, 2, 3]"]),
            (#""map", values.type = "integer", min = 1, max = 1"#, ["{ a = 1 }"], ["{}", "{ a = 1, b = 2 }"]),
            (#""string", secret = true, min = 3"#, [#""abc""#], [#""ab""#, #"{ file = "a", env = "B" }"#]),
            (#""boolean", min = 0"#, [], ["true"]), (#""boolean", required = true"#, [], ["true"]),
        ]
        for (schema, good, bad) in cases {
            for value in good + bad {
                let text = errorText { try manifest("config.k = { type = \(schema), default = \(value) }") }
                #expect(text.isEmpty == good.contains(value), "\(schema): \(value): \(text)")
            }
        }
    }

    @Test func secretsAreFoundAtAnyDepth() throws {
        let text = """
            [config.k]
            type = "array"
            items.type = "map"
            items.values.type = "table"
            items.values.fields = { open = { type = "string" }, hidden = { type = "string", secret = true } }
            """
        let schema = try #require(try manifest(text).config.first).schema
        #expect(["open", "hidden", "unknown"].map { schema.isSecret(at: ["any", $0]) } == [false, true, true])
        try fixture.write("secret", " a\nb \r\n\n")
        let key = #"config.k = { type = "string", secret = true }"#
        #expect(try plugin(key, #"config.k = { file = "secret" }"#).secrets == [Array(" a\nb ".utf8)])
    }

    @Test func eachKeyOfABindingReplacesThatOfTheManifest() throws {
        let manifest = """
            priority = 5
            budget = { instructions = 1000, time = "900ms", memory = "2MiB" }
            [match]
            prefixes = ["/m"]
            rpcs = ["put"]
            users = ["m"]
            roles = ["mr"]
            stages = ["decided"]
            leader = true
            """
        let inherited = try plugin(manifest)
        let original = PluginMatch(
            prefixes: [Array("/m".utf8)], rpcs: RPCSet(.put), users: ["m"], roles: ["mr"], stages: [.decided],
            leader: true)
        #expect(inherited.match == original && inherited.order == 5)
        #expect(inherited.instructions == 1000 && inherited.nanoseconds == 900_000_000 && inherited.memory == 2 << 20)
        let own = try plugin(
            manifest,
            """
            order = 6
            budget = { instructions = 2000, time = "800ms", memory = "3MiB" }
            [plugin.match]
            prefixes = []
            rpcs = ["range", "delete_range"]
            users = ["b"]
            roles = ["br"]
            stages = ["completed"]
            leader = false
            """)
        let replaced = PluginMatch(
            prefixes: [], rpcs: RPCSet([.range, .deleteRange]), users: ["b"], roles: ["br"], stages: [.completed],
            leader: false)
        #expect(own.match == replaced && own.order == 6)
        #expect(own.instructions == 2000 && own.nanoseconds == 800_000_000 && own.memory == 3 << 20)
        // Revoking a lease deletes keys, but is a call of its own in the records.
        // Procedures, timers, jobs and expiries delete keys too.
        #expect(own.rpcs(.authz) == RPCSet([.range, .deleteRange, .leaseRevoke, .call]))
        #expect(own.rpcs(.audit) == RPCSet([.range, .deleteRange, .call, .timer, .job, .leaseRevoke, .leaseExpire]))
    }

    @Test func aBindingMayAskForTheLargestBudget() {
        fixture.environment.limits = PluginLimits()
        func prefixes(_ count: Int) -> String { "match.prefixes = \((0..<count).map { "/\($0)" })" }
        let pairs: [(good: String, bad: String)] = [
            ("budget.instructions = 20000000", "budget.instructions = 20000001"),
            ("budget.instructions = 100", "budget.instructions = 0"), (prefixes(256), prefixes(257)),
            (#"budget.time = "1s""#, #"budget.time = "1001ms""#), (#"budget.time = "1s""#, #"budget.time = "0s""#),
            (#"budget.memory = "512KiB""#, #"budget.memory = "524287B""#),
            (#"budget.memory = "256MiB""#, #"budget.memory = "268435457B""#),
        ]
        for (good, bad) in pairs {
            #expect(errorText { try plugin("", good) } == "", "\(good)")
            #expect(errorText { try plugin("", bad) }.hasPrefix("node.toml:3:"), "\(bad)")
        }
    }

    @Test func aNodeHasAtMost64Bindings() throws {
        _ = try plugin()
        func bindings(_ count: Int) -> String {
            (0..<count).map { "[[plugin]]\nname = \"p\"\nid = \"p\($0)\"\nmode = \"off\"\n" }.joined()
        }
        #expect(fixture.loadError(bindings(64)) == "loaded")
        #expect(fixture.loadError(bindings(65)).hasSuffix("more than 64 plugins are bound"))
    }

    @Test func eachHookHasItsShareOfTheBudget() throws {
        let plugin = try plugin("", "budget = { instructions = 1000, time = \"20ms\" }")
        let hooks: [PluginHook] = [.initialize, .shutdown, .onEvent, .authz, .audit]
        let budgets = hooks.map { plugin.budget($0, requestBytes: 10) }
        #expect(budgets.map { Int($0.instructions) } == [20_000, 20_000, 5_000, 1_080, 1_080])
        #expect(budgets.map { Int($0.nanoseconds / 1000) } == [1_000_000, 1_000_000, 20_000, 20_001, 20_001])
        #expect(PluginLimits().slowNanoseconds == 5_000_000)
    }

    @Test func aReloadKeepsWhatBelongsToTheSameIdAndDeclarations() throws {
        func load(_ metric: String, _ id: String, _ previous: PluginSet?) throws -> PluginSet {
            try fixture.package(
                "p", manifest: "hooks = [\"health\"]\ncapabilities = [\"state\"]\nmetrics.\(metric).type = \"gauge\"",
                lua: "return { health = function() end }")
            return try fixture.load("[[plugin]]\nname = \"p\"\nid = \"\(id)\"", previous: previous)
        }
        let first = try load("a", "x", nil)
        let old = try #require(first.plugins.first)
        for (metric, id) in [("a", "x"), ("b", "x"), ("a", "y")] {
            let new = try #require(try load(metric, id, first).plugins.first)
            #expect((new.shared === old.shared) == (id == "x") && (new.state === old.state) == (id == "x"))
            #expect((new.metrics === old.metrics) == (id == "x" && metric == "a"))
        }
    }

    @Test func allWaysToSelectHooksAgree() throws {
        let set = try fixture.loop(hook: "authz", body: "", binding: #"match.prefixes = ["/ab/", "x"]"#).set
        for key in ["/ab/", "/ab/c", "/ab", "/aa/", "-ab/", "/ab0", "x", "xy", "w"] {
            let isSelected = key.hasPrefix("/ab/") || key.hasPrefix("x")
            let bytes = Array(key.utf8)
            let none = UnsafeRawBufferPointer(start: nil, count: 0)
            #expect(set.selects(.put, key: bytes, rangeEnd: []).isEmpty == !isSelected, "\(key)")
            #expect(bytes.withUnsafeBytes { set.selectsAny(.put, key: $0, rangeEnd: none) } == isSelected, "\(key)")
        }
        #expect(try plugin("", #"match.prefixes = ["/a", ""]"#).matches(alice))
        #expect(try !plugin("", #"match.users = [""]"#).matches(PluginIdentity()))
    }

    /// The ranges in which the entry of a revocation expects no new key of its lease; a zero byte stands for all keys.
    @Test func aRevocationWithoutARecordDependsOnTheKeysThatWouldNeedOne() throws {
        let only = "level = 'none', rules = {{ level = 'keys', prefixes = { '/p/' } }}"
        let except = "rules = {{ level = 'none', prefixes = { '/p/h/' } }}"
        let otherUser = "level = 'none', rules = {{ level = 'keys', prefixes = { '/p/' }, users = { 'bob' } }}"
        let cases: [(options: String, binding: String, key: String, ranges: [String])] = [
            (only, "", "/a", ["/p/"]), (only, "", "/p/a", []), (only, #"mode = "warn""#, "/a", []),
            (except, "", "/p/h/a", ["\0"]), (except, "", "/a", []), (otherUser, "", "/a", []), ("", "", "/a", []),
            (except, #"match.prefixes = ["/p/"]"#, "/a", ["/p/"]),
            (except, #"match.prefixes = ["/p/"]"#, "/p/h/a", ["\0"]),
        ]
        let store = FakeStore()
        defer { withExtendedLifetime(store) {} }
        for (options, binding, key, ranges) in cases {
            let (hooks, _) = try fixture.events(
                "sink.open{ path = 'a' }:records{ \(options) }", ["audit": "hook.records"], binding: binding)
            let chain = HookChain(hooks.set, storeView: store)
            let keys = LeaseKeys.List(count: 1, keys: [Array(key.utf8)])
            chain.beginRequest()
            chain.track(
                LeaseKeys(attached: keys, guarded: keys, revision: 1), endedBy: PluginRequest(rpc: .leaseRevoke), alice)
            let found = (chain.state.reads?.reads ?? []).map { String(decoding: $0.key, as: UTF8.self) }
            #expect(found == ranges, "\(options) \(binding) \(key)")
        }
    }

    @Test func aRecordIsRequiredOnlyByAClosedPluginThatIsEnforced() throws {
        let cases: [(String, PluginSet.AuditNeed, PluginSet.AuditNeed)] = [
            ("", .required, .required), (#"mode = "warn""#, .bestEffort, .bestEffort),
            (#"match.stages = ["decided"]"#, .required, .none), (#"match.rpcs = ["range"]"#, .none, .none),
            (#"match = { stages = ["completed"], users = ["alice"] }"#, .none, .required),
            (#"match.roles = ["other"]"#, .none, .none), (#"match.prefixes = ["/b"]"#, .none, .none),
            ("mode = \"audit\"\nmatch.prefixes = [\"/a\"]", .bestEffort, .bestEffort),
        ]
        for (binding, decided, completed) in cases {
            let (hooks, sinks) = try fixture.events(
                "out = sink.open{ path = 'a' }", ["audit": "function(rec) out:write(rec.stage) end"], binding: binding)
            #expect(hooks.set.auditNeeds(put("/a"), alice) == (decided, completed), "\(binding)")
            if !binding.contains("match.") { #expect(hooks.set.holdsRequestsForRecords == (decided == .required)) }
            _ = hooks.audit([.of(put("/a")), .of(put("/a")) { $0.stage = .completed }])
            let stages = [("decided", decided), ("completed", completed)].filter { $0.1 != .none }.map(\.0)
            #expect(sinks.lines.lines == stages, "\(binding)")
        }
    }

    @Test func bindingsMayHaveTheLineEndsOfWindows() throws {
        let tables = try BindingText.tables("[[plugin]]\r\nname = \"a\"\r\n[[plugin]]\r\nname = \"b\"\r\n", file: "f")
        #expect(tables.map(\.binding.id) == ["a", "b"])
    }

    @Test func aSkippedHookDoesNotInheritTheAnnotationsOfAnotherRequest() throws {
        let loop = try fixture.loop(
            hook: "admit_validate", body: "a:annotate('key', a.key) error('x')",
            manifest: "failure.admit_validate = \"open\"")
        for number in 1...6 {
            loop.beginRequest()
            _ = loop.validate(put("/\(number)"), alice)
        }
        #expect(loop.records.map(\.verdict) == [.skipped])
        #expect(loop.records.last?.detail?.annotations.map(\.value) == [])
    }
}
