// Property: a reload installs the whole new set or nothing; the committed editor types match the code; the offline
// commands and the test runner report what is there; the bundled plugins pass their own tests.

import Foundation
import MoonraftModuleFixture
import Testing

@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct SetTests {
    private static var repository: String {
        URL(fileURLWithPath: #filePath).resolvingSymlinksInPath().appending(path: "../../../../..").standardized.path
    }

    @Test func reloadIsAtomic() throws {
        let fixture = try PluginFixture()
        let manifest =
            "hooks = [\"admit_validate\"]\ncapabilities = [\"store\", \"metrics\"]\n[metrics.n_total]\ntype = \"counter\"\n"
        func lua(_ version: Int) -> String {
            "return { admit_validate = function() metric.n_total:inc() return false, 'v\(version) ' .. store.incr('n') end }"
        }
        try fixture.package("p", manifest: manifest, lua: lua(1))
        try fixture.package("q", manifest: "hooks = [\"health\"]", lua: "return { health = function() end }")
        let toml = "[[plugin]]\nname = \"p\"\n[[plugin]]\nname = \"q\""
        let holder = PluginSetHolder(try fixture.load(toml))
        func ask() -> Decision { HookChain(holder.current).validate(put("/a"), alice) }
        func denied(_ text: String) -> Decision { .deny(code: .invalidArgument, text: "plugin p: " + text) }
        #expect(ask() == denied("v1 1"))
        // The second plugin is broken, so the first one also keeps its old version.
        try fixture.write("plugins/p/init.lua", lua(2))
        try fixture.write("plugins/q/init.lua", "return { health = 1 }")
        let old = holder.current
        #expect(throws: PluginError.self) {
            _ = holder.replace(old, by: try fixture.load(toml, previous: old))
        }
        #expect(holder.current === old && holder.generation == 1)
        #expect(ask() == denied("v1 2"))
        try fixture.write("plugins/q/init.lua", "return { health = function() end }")
        #expect(holder.replace(old, by: try fixture.load(toml, previous: old)))
        #expect(holder.generation == 2)
        // A set that was built on an earlier one comes too late.
        #expect(!holder.replace(old, by: try fixture.load(toml, previous: old)))
        // The store, series and counters of a plugin with the same id are kept.
        #expect(ask() == denied("v2 3"))
        #expect(holder.current.metricFamilies().first?.samples.first?.value == 3)
        let statistics = try #require(holder.current.plugins.first).shared.hookStatistics
        #expect(statistics.reduce(0) { $0 + $1.calls } == 3 && statistics.reduce(0) { $0 + $1.denies } == 3)
        // Loops of the old set keep running until their owner replaces them.
        #expect(HookChain(old).validate(put("/a"), alice) == denied("v1 4"))
    }

    @Test func emptySetSelectsNothing() {
        let set = PluginSet(environment: PluginEnvironment(configurationDirectory: "", sinkDirectory: ""))
        #expect(set.isEmpty && RPCKind.allCases.allSatisfy { set.selects($0).isEmpty })
        let loop = HookChain(set)
        #expect(loop.authorize(put("/a"), alice) == .allow && loop.records.isEmpty)
    }

    @Test func samePackageTwice() throws {
        let fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "hooks = [\"init\", \"admit_validate\"]\n[config.text]\ntype = \"string\"\nrequired = true",
            lua:
                "local text\nreturn { init = function(c) text = c.text end, admit_validate = function() return false, text .. plugin.id .. plugin.vm end }"
        )
        let set = try fixture.load(
            """
            [[plugin]]
            name = "p"
            id = "one"
            order = 1
            match = { prefixes = ["/1"] }
            config = { text = "a" }
            [[plugin]]
            name = "p"
            id = "two"
            order = 2
            config = { text = "b" }
            """)
        let loop = HookChain(set)
        #expect(loop.validate(put("/1"), alice) == .deny(code: .invalidArgument, text: "plugin one: aonerequest"))
        #expect(loop.validate(put("/2"), alice) == .deny(code: .invalidArgument, text: "plugin two: btworequest"))
    }

    /// Compares a generated file with the committed one, or writes it if `make docs` runs.
    private func compare(_ path: String, _ generate: (String) -> String?) throws {
        let path = "\(Self.repository)/\(path)"
        let committed = try String(contentsOfFile: path, encoding: .utf8)
        let generated = try #require(generate(committed), "a list is missing in \(path)")
        if ProcessInfo.processInfo.environment["UPDATE_REFERENCE"] != nil {
            return try generated.write(toFile: path, atomically: true, encoding: .utf8)
        }
        #expect(committed == generated, "run make docs, which writes \(path)")
    }

    @Test func committedEditorTypesAreTheGeneratedOnes() throws {
        try compare("plugins/types/moonraft.lua") { _ in LuaTypes.generate(testedExtensions) }
    }

    @Test func committedPluginListsAreTheGeneratedOnes() throws {
        try compare("docs/plugins/hooks.md", ReferenceLists.withHooks)
        try compare("docs/generated/fields.md", ReferenceLists.withFields)
        try compare("docs/plugins/develop.md", ReferenceLists.withLimits)
        try compare("docs/generated/client-patterns.md", ReferenceLists.withPatterns)
        try compare("docs/generated/functions.md") { _ in ReferenceLists.functions }
    }

    /// The objects of hooks have the fields that editors are told of, and no others are documented.
    @Test func everyDeclaredFieldExists() throws {
        let fixture = try PluginFixture()
        let types = LuaTypes.generate(testedExtensions)
        func fields(_ object: String) -> String {
            let start = types.range(of: "---@class moonraft.\(object)\n")?.upperBound ?? types.endIndex
            let lines = types[start...].split(separator: "\n").prefix { $0.hasPrefix("---@field ") }
            return lines.map { "'\($0.split(separator: " ")[1])'" }.joined(separator: ", ")
        }
        #expect(fields("req").contains("'lease_keys'"))
        let loop = try fixture.loop(
            hook: "admit_validate",
            body: """
                for _, name in ipairs{ \(fields("req")) } do local _ = a[name] end
                for _, name in ipairs{ \(fields("op")) } do local _ = a:op(1)[name] end
                for _, name in ipairs{ \(fields("id")) } do local _ = b[name] end
                """)
        #expect(loop.validate(put("/a"), alice) == .allow)
        let authn = try fixture.loop(
            hook: "authn",
            body: """
                for _, name in ipairs{ \(fields("cred")) } do local _ = a[name] end
                for _, name in ipairs{ \(fields("peer")) } do local _ = b[name] end
                """)
        guard case .pass = authn.authenticate(AuthnRequest(.token([1]))) else {
            Issue.record("\(fixture.log.all.map(\.fields))")
            return
        }
        try fixture.package(
            "p", manifest: "hooks = [\"audit\"]",
            lua:
                "return { audit = function(rec) for _, name in ipairs{ \(fields("rec")) } do local _ = rec[name] end end }"
        )
        let events = try EventHooks(try fixture.load("[[plugin]]\nname = \"p\""))
        let record = AuditRecord(
            stage: .decided, id: "r", microseconds: 1, clusterID: 1, memberID: 1, request: put("/a"), identity: alice)
        #expect(events.audit([record]) == [.written], "\(fixture.log.all.map(\.fields))")
    }

    /// Every hook has its place in docs/plugins/hooks.md.
    @Test func hooksAreDocumented() throws {
        let text = try String(contentsOfFile: Self.repository + "/docs/plugins/hooks.md", encoding: .utf8)
        for hook in PluginHook.ofEntryTable { #expect(text.contains("`\(hook.name)(")) }
    }

    @Test(arguments: ["auth", "key-validation", "json-schema", "audit-log", "change-feed", "metrics", "index"])
    func bundledPlugins(_ name: String) throws {
        let path = "\(Self.repository)/plugins/\(name)"
        let report = try PluginTestRunner.run(path: path, extensions: testedExtensions)
        #expect(report.succeeded, "\(report.failures.map { "\($0.name): \($0.failure ?? "")" })")
        #expect(try PluginReports.check(path: path, extensions: testedExtensions).contains(": ok\n"))
        #expect(try PluginReports.digest(path: path).hasPrefix("sha256:"))
    }

    @Test func runnerReports() throws {
        let fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "hooks = [\"admit_validate\"]",
            lua: "return { admit_validate = function(req) return req.key ~= '/no', 'nope' end }",
            files: [
                "tests/a_test.lua": """
                test("passes", function(t)
                  local p = t.plugin{}
                  t.allowed(p:admit_validate({ rpc = "put", key = "/a" }))
                  t.denied(p:admit_validate({ rpc = "put", key = "/no" }), "invalid_argument", "nope")
                  t.equal(t.fixture("x.txt"), "hello") t.golden("x.txt", "hello") t.raises(function() t.golden("x.txt", "hallo") end, "got hallo, expected hello")
                  t.raises(function() t.equal({ a = { 1 } }, { a = { 2 } }) end, "expected { a = { 2 } }")
                  t.contains(t.load_error{ budget = { memory = "1KiB" } }, "budget")
                end)
                test("fails", function(t)
                  t.allowed(t.plugin{}:admit_validate({ rpc = "put", key = "/no" }))
                end)
                test("loops", function(t) t.plugin{}:admit_validate({ rpc = "nonsense" }) end)
                """,
                "tests/b_test.lua": "local x = ",
                "tests/fixtures/x.txt": "hello",
            ])
        let report = try PluginTestRunner.run(path: fixture.root + "/plugins/p")
        #expect(report.cases.map { $0.failure == nil } == [true, false, false, false])
        #expect(report.cases[1].failure == "p/tests/a_test.lua:10: denied: plugin p: nope [nope]")
        #expect(report.cases[2].failure == "p/tests/a_test.lua:12: the request needs rpc, the name of a call")
        #expect(report.cases[3].failure?.hasPrefix("p/tests/b_test.lua:1:") == true)
        #expect(report.text.contains("4 tests, 3 failed") && report.maxima.first?.value.calls == 3)
        #expect((report.maxima.first?.value.instructions ?? 0) > 3)
        #expect(!report.succeeded)
        #expect(throws: PluginError.self) { try PluginReports.check(path: fixture.root + "/plugins/p") }
    }

    @Test func aTestFileCanConvertTimes() throws {
        let fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "hooks = [\"authz\"]\n", lua: "return { authz = function() end }",
            files: [
                "tests/a_test.lua": """
                local noon = time.parse("2026-01-05T12:00:00Z")
                test("times", function(t)
                  t.equal(time.rfc3339(noon), "2026-01-05T12:00:00.000000Z")
                  t.equal(time.date("UTC", noon).hour, 12)
                  t.raises(time.now, "not available in tests")
                  t.raises(time.rfc3339, "no clock")
                  t.truthy(json and base64 and hex and hash and glob and prefix)
                end)
                """
            ])
        let report = try PluginTestRunner.run(path: fixture.root + "/plugins/p")
        #expect(report.succeeded, "\(report.text)")
    }
}
