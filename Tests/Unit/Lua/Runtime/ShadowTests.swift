// Property: a shadow evaluates the requests of the plugin that it follows and changes nothing, and each difference is
// counted and logged once. Method: two versions of a small plugin on one loop.

import MoonraftRPC
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct ShadowTests {
    private let store = FakeStore()

    /// Binds `old` as "live" and `new` as "next", both with the hooks that their tables have.
    private func chain(
        _ fixture: PluginFixture, old: String, new: String, hooks: String = "\"admit_validate\"",
        newHooks: String? = nil, capabilities: String = "", binding: String = ""
    ) throws -> HookChain {
        let manifest = "capabilities = [\(capabilities)]\n"
        try fixture.package("live", manifest: "hooks = [\(hooks)]\n" + manifest, lua: "return { \(old) }")
        try fixture.package("next", manifest: "hooks = [\(newHooks ?? hooks)]\n" + manifest, lua: "return { \(new) }")
        return HookChain(
            try fixture.load(
                "[[plugin]]\nname = \"live\"\n\(binding)\n[[plugin]]\nname = \"next\"\nshadow_of = \"live\"\n"),
            storeView: store)
    }

    private func differences(_ chain: HookChain, _ hook: PluginHook = .admitValidate) -> UInt64 {
        chain.set.plugins[1].shared.hookStatistics[Int(hook.rawValue) - 1].differences
    }

    private func reasons(_ fixture: PluginFixture) -> [String] {
        fixture.log.all.filter { $0.message == "decision differs" }.compactMap { $0.fields.last?.value }
    }

    @Test func onlyTheOldVersionDecides() throws {
        let fixture = try PluginFixture()
        let chain = try chain(
            fixture, old: "admit_validate = function(req) return #req.key < 6, 'long' end",
            new: "admit_validate = function(req) return #req.key < 4, 'too long' end")
        #expect(chain.validate(put("/a"), alice) == .allow)
        #expect(differences(chain) == 0)
        #expect(chain.validate(put("/abc"), alice) == .allow)
        #expect(differences(chain) == 1)
        #expect(reasons(fixture) == ["live accepts, next rejects (too long)"])
        // Both reject. The wording does not count.
        #expect(chain.validate(put("/abcdef"), alice) == .deny(code: .invalidArgument, text: "plugin live: long"))
        #expect(differences(chain) == 1)
    }

    @Test func aShadowSeesTheRequestBeforeItIsChanged() throws {
        let fixture = try PluginFixture()
        let chain = try chain(
            fixture, old: "admit_mutate = function(req) req:op(1):set_value(req.value .. '1') end",
            new: "admit_mutate = function(req) req:op(1):set_value(req.value .. (req.key == '/b' and '2' or '1')) end",
            hooks: "\"admit_mutate\"")
        for (key, count) in [("/a", UInt64(0)), ("/b", 1)] {
            var request = put(key, "v")
            #expect(chain.mutate(&request, alice).changed)
            #expect(request.ops[0].value == Array("v1".utf8))
            #expect(differences(chain, .admitMutate) == count)
        }
        #expect(
            reasons(fixture) == [#"live has put "/b" of 2 bytes, next has put "/b" of 2 bytes, but with other content"#]
        )
    }

    /// A new version can have more hooks or fewer.
    @Test func aMissingHookAgrees() throws {
        let fixture = try PluginFixture()
        let chain = try chain(
            fixture, old: "admit_validate = function(req) return req.key ~= '/v' end",
            new: "authz = function(req) return req.key ~= '/z' end", newHooks: "\"authz\"")
        #expect(chain.authorize(put("/z"), alice) == .allow)
        #expect(differences(chain, .authz) == 1)
        #expect(!chain.validate(put("/v"), alice).isAllowed)
        #expect(differences(chain) == 1)
        #expect(chain.authorize(put("/a"), alice) == .allow && chain.validate(put("/a"), alice) == .allow)
        #expect(reasons(fixture).count == 2)
    }

    /// If one version reads the store, both start again after the read index, and neither counts anything twice.
    @Test func bothWaitForTheReadIndex() throws {
        let fixture = try PluginFixture()
        let reading = "admit_validate = function(req) store.incr('n') return kv.get('/x') == nil end"
        let counting = "admit_validate = function(req) store.incr('n') return false end"
        for (old, new) in [(reading, counting), (counting, reading)] {
            let chain = try chain(fixture, old: old, new: new, capabilities: "\"kv.read\", \"store\"")
            chain.beginRequest(hasReadIndex: false)
            #expect(chain.validate(put("/a"), alice) == .wait(for: .readIndex))
            #expect(chain.records.isEmpty)
            chain.beginRequest()
            _ = chain.validate(put("/a"), alice)
            #expect(chain.records.count == 2 && differences(chain) == 1)
            for plugin in chain.set.plugins {
                #expect(plugin.shared.store.get(Array("n".utf8), now: fixture.clock.now) == .integer(1))
            }
        }
    }

    /// A hook that asks for a lease waits and runs again. The other version must not count twice then.
    @Test func bothWaitForALease() throws {
        let fixture = try PluginFixture()
        let past = EvaluatingStore.empty()
        let asking = "admit_validate = function(req) store.incr('n') return lease.get(7) ~= nil end"
        let counting = "admit_validate = function(req) store.incr('n') return true end"
        for (old, new) in [(asking, counting), (counting, asking)] {
            let set = try self.chain(fixture, old: old, new: new, capabilities: "\"kv.read\", \"store\"").set
            let loop = HookChain(set, storeView: past)
            loop.beginRequest()
            #expect(loop.validate(put("/a"), alice) == .wait(for: .lease))
            let state = loop.state
            loop.suspend()
            #expect(state.replay?.wantedLease == 7)
            state.replay?.supply(.absent)
            loop.turn(to: state)
            #expect(loop.validate(put("/a"), alice).isAllowed == (old == counting))
            #expect(loop.records.count == 2 && differences(loop) == 1)
            for plugin in set.plugins {
                #expect(plugin.shared.store.get(Array("n".utf8), now: fixture.clock.now) == .integer(1))
            }
        }
    }

    @Test func aShadowFollowsTheBinding() throws {
        let fixture = try PluginFixture()
        let chain = try chain(
            fixture, old: "admit_validate = function() end", new: "admit_validate = function() return false end",
            binding: "order = 7\n[plugin.match]\nprefixes = [\"/a/\"]")
        _ = chain.validate(put("/b/k"), alice)
        #expect(differences(chain) == 0)
        _ = chain.validate(put("/a/k"), alice)
        #expect(differences(chain) == 1)
        #expect(chain.set.fingerprints.count == 1, "a shadow on one member is no difference between members")
        let page = chain.set.hostMetricFamilies().first { $0.name == "moonraft_plugin_shadow_differences_total" }
        #expect(page?.samples.map(\.value) == [1])
    }

    @Test func loginsAreCompared() throws {
        let fixture = try PluginFixture()
        let chain = try chain(
            fixture, old: "authn = function(cred) return { user = 'alice', roles = { 'a', 'b' } } end",
            new: "authn = function(cred) return { user = cred:metadata('x') or 'alice', roles = { 'b', 'a' } } end",
            hooks: "\"authn\"")
        func user(_ metadata: [(name: String, value: String)]) -> String? {
            var request = AuthnRequest(.token(Array("t\(metadata.count)".utf8)))
            request.metadata = metadata
            guard case .identity(let identity) = chain.authenticate(request) else { return nil }
            return identity.user
        }
        #expect(user([]) == "alice" && differences(chain, .authn) == 0)
        #expect(user([("x", "bob")]) == "alice" && differences(chain, .authn) == 1)
    }

    @Test func wrongBindingsSayWhatIsWrong() throws {
        let fixture = try PluginFixture()
        for (name, hook) in [("p", "authz"), ("e", "on_event")] {
            try fixture.package(name, manifest: "hooks = [\"\(hook)\"]\n", lua: "return { \(hook) = function() end }")
        }
        let old = "[[plugin]]\nname = \"p\"\n"
        let new = "[[plugin]]\nname = \"p\"\nid = \"q\"\n"
        for (binding, part) in [
            (new + "shadow_of = \"r\"", "no plugin has the id \"r\""),
            (new + "shadow_of = \"p\"\nmode = \"enforce\"", "never count"),
            (new + "shadow_of = \"p\"\norder = 3", "remove this key"),
            (new + "mode = \"shadow\"", "set shadow_of"),
            (new + "shadow_of = \"e\"\n[[plugin]]\nname = \"e\"", "nothing to compare"),
        ] {
            #expect(fixture.loadError(old + binding).contains(part), "\(binding)")
        }
    }
}
