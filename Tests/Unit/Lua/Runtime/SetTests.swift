// Property: a reload installs the whole new set or nothing, and the objects of hooks have their declared fields.

import Foundation
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools
@testable import MoonraftTestBasics

@Suite struct SetTests {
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

    /// The objects of hooks have the fields that editors are told of, and no others are documented.
    @Test func everyDeclaredFieldExists() throws {
        let fixture = try PluginFixture()
        let types = LuaTypes.generate(PluginExtensions())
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
        let text = try Repository.text(of: "docs/plugins/hooks.md")
        for hook in PluginHook.ofEntryTable { #expect(text.contains("`\(hook.name)(")) }
    }
}
