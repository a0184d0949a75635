import MoonraftPluginTools
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

/// What manifests say about derived keys, and the order of hooks that follows from them.
struct DerivedDeclarationTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture() }

    /// Writes a plugin that derives a prefix, and returns its binding.
    private func deriving(_ name: String, _ prefix: String, from source: String, manifest: String = "") throws -> String
    {
        try fixture.package(
            name,
            manifest: """
                hooks = ["admit_mutate"]
                \(manifest)
                derived = [{ prefix = "\(prefix)", sources = ["\(source)"], job = "build" }]
                [jobs.build]
                """,
            lua: "local function f() kv.put('\(prefix)k', 1) end return { admit_mutate = f, jobs = { build = f } }")
        return "[[plugin]]\nname = \"\(name)\"\n"
    }

    /// The same for a plugin that only has `writes` and a match.
    private func writing(_ name: String, _ prefix: String, on source: String, priority: Int) throws -> String {
        try fixture.package(
            name,
            manifest: """
                hooks = ["admit_mutate"]
                writes = ["\(prefix)"]
                match.prefixes = ["\(source)"]
                priority = \(priority)
                """, lua: "return { admit_mutate = function() kv.put('\(prefix)k', 1) end }")
        return "[[plugin]]\nname = \"\(name)\"\n"
    }

    private func order(_ bindings: String...) throws -> [String] {
        let set = try fixture.load(bindings.joined())
        return set.chain(.admitMutate).map { set.plugins[$0].id }
    }

    private func push(_ text: String) throws -> [String] {
        let packages = try fixture.bindings(text).map {
            try PluginPackage(directory: "\(fixture.root)/plugins/\($0.name)")
        }
        return try SetCheck.run(text, packages: packages)
    }

    @Test func aBindingCannotHideWritesToTheSources() throws {
        let binding = try deriving("p", "/d/", from: "/s/")
        #expect(try fixture.load(binding + "match.prefixes = [\"/x/\"]").plugins[0].covers(put("/s/1").ops[0]))
        #expect(fixture.loadError(binding + "match.users = [\"ann\"]").contains("must see every write"))
        let untracked = try deriving("p", "/d/", from: "/s/", manifest: "reads = \"untracked\"")
        #expect(fixture.loadError(untracked).contains("tracked reads"))
    }

    @Test(arguments: [(0, false), (1, true), (256, true), (257, false)])
    func theLengthOfAPrefixIsLimited(bytes: Int, loads: Bool) throws {
        let binding = try deriving("p", String(repeating: "d", count: bytes), from: "/s/")
        #expect((fixture.loadError(binding) == "loaded") == loads)
    }

    @Test func theFingerprintFollowsCodeAndConfigurationOnly() throws {
        let binding = try deriving("p", "/d/", from: "/s/", manifest: "config.n.type = \"integer\"")
        func derived(_ more: String) throws -> [DerivedPrefix] { try fixture.load(binding + more).plugins[0].derived }
        let first = try derived("")
        #expect(try derived("order = 5") == first)
        #expect(try derived("config.n = 1") != first)
        try fixture.write("plugins/p/lua/more.lua", "return 1")
        #expect(try derived("") != first)
    }

    @Test func aDerivedPrefixHasOnePlugin() throws {
        let both = try deriving("a", "/d/x/", from: "/s/") + deriving("b", "/d/", from: "/s/")
        #expect(fixture.loadError(both).hasSuffix(#""a" writes below "/d/", which "b" derives"#))
        #expect(fixture.loadError(both + "mode = \"off\"") == "loaded")
    }

    @Test func aLaterPluginDoesNotPassTheIndex() throws {
        let index = try writing("index", "/index/", on: "/users/", priority: 1)
        let cascade = try writing("cascade", "/users/", on: "/teams/", priority: 2)
        #expect(try order(index, cascade) == ["cascade", "index"])
    }

    @Test func derivingHooksRunAfterAllButTheirFollowers() throws {
        let found = try order(
            deriving("a", "/a/", from: "/b/"), deriving("b", "/b/", from: "/s/"),
            writing("follower", "f/", on: "/a/", priority: 1), writing("history", "h/", on: "/", priority: 5000))
        #expect(found == ["history", "b", "a", "follower"])
    }

    @Test func aHookThatCanChangeTheSourcesIsToldThatItMissesTheDerivedWrites() throws {
        let warnings = try push(deriving("a", "/a/", from: "/s/") + writing("history", "h/", on: "/", priority: 5000))
        #expect(warnings == [#"because of a cycle in their order, "history" does not see the writes of "a""#])
    }

    @Test func derivedPrefixesCannotFormACycle() throws {
        let both = try deriving("a", "/a/", from: "/b/") + deriving("b", "/b/", from: "/a/")
        #expect(fixture.loadError(both).contains(#"cycle: "a" writes below "/a/", which "b" follows; "b" writes"#))
    }

    @Test func anotherCycleNeedsOrders() throws {
        let first = try writing("a", "/a/", on: "/b/", priority: 2)
        let second = try writing("b", "/b/", on: "/a/", priority: 1)
        #expect(fixture.loadError(first + second).contains("has a cycle"))
        #expect(errorText { try push(first + second) }.contains("has a cycle"))
        #expect(try push(first + "order = 1\n" + second + "order = 2\n").count == 1)
    }

    @Test func anotherPluginCannotChangeADerivedWrite() throws {
        _ = try deriving("p", "/d/", from: "/s/")
        try fixture.package(
            "stamp", manifest: "hooks = [\"admit_mutate\"]\nwrites = [\"/log/\"]",
            lua: "return { admit_mutate = function(req) for _, op in req:ops() do op:set_value('stamped') end end }")
        try fixture.write(
            "plugins/p/tests/stamp_test.lua",
            """
            test("stamp", function(t)
              local p = t.plugin{ with = { { name = "stamp" } } }
              t.allowed(p:write{ rpc = "put", key = "/s/1", value = "" })
              t.allowed(p:job("build"))
              t.equal({ p:kv_get("/s/1"), (p:kv_get("/d/k")) }, { "stamped", "1" })
            end)
            """)
        let report = try PluginTestRunner.run(path: fixture.root + "/plugins/p")
        #expect(report.succeeded, "\(report.failures)")
    }

    @Test func limitsOnClientsDropNoWritesOfExpiriesOrRebuilds() throws {
        _ = try deriving("p", "/d/", from: "/s/")
        _ = try writing("bin", "/bin/", on: "/s/", priority: 1)
        for (name, verdict) in [("closed", "false"), ("rate", "limit.take('', 1)")] {
            try fixture.package(
                name, manifest: "hooks = [\"admit_validate\"]\ncapabilities = [\"store\"]",
                lua: "return { admit_validate = function() return \(verdict) end }")
        }
        try fixture.write(
            "plugins/p/tests/limits_test.lua",
            """
            test("limits", function(t)
              for _, others in ipairs{ { { name = "closed" } }, { { name = "rate" }, { name = "bin" } } } do
                local p = t.plugin{ with = others, leases = { [7] = { ttl = 1, remaining = 1, keys = { "/s/1" } } },
                  kv = { ["/s/1"] = "" } }
                p:write{ rpc = "lease_grant", lease = 8, ttl = 1 }
                p:kv_put("/s/2", "", 8)
                local expiries = p:advance(2)
                t.equal({ expiries[1].missed, expiries[2].missed, p:kv_get("/d/k") }, { false, false, "1" })
                p:write{ rpc = "put", key = "/s/3", value = "" }
                t.denied(p:write{ rpc = "put", key = "/s/3", value = "" })
                t.allowed(p:job("build"))
              end
            end)
            """)
        let report = try PluginTestRunner.run(path: fixture.root + "/plugins/p")
        #expect(report.succeeded, "\(report.failures)")
    }
}
