// Property: a hook whose decisions are remembered decides like one that always runs, for every request and caller, and
// rules by prefix and size need hardly any runs. Method: one policy bound with and without `hook.pure`, random requests.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct PureHookTests {
    /// Asks about everything that can be remembered.
    private static let policy = """
        return {
          init = function() PURE end,
          admit_validate = function(req, id)
            if id:matches({ "root" }, { "admin" }) then return true end
            if id.user == "bob" and #req > 1 then return false, "one at a time" end
            for _, op in req:ops() do
              if op:touches("/b/") and not id:has_role("writer") then return false, "not you" end
              if op.kind == "put" then
                if not op:within("/") then return false, "no folder" end
                if op:exceeds(4, 6) == "value" then return false, "too large" end
                if op:exceeds(4) and op.lease ~= 0 then return false, "no lease" end
                if op.prev_kv and op:within("/c/") then return false, "no look" end
                if op.key == "/a/x" then return false, "not this" end
              elseif op.range_end and op:touches("/a/") then
                return false, "no range"
              end
            end
            if req.lease_keys == 2 then return false, "a lease with two keys" end
          end,
        }
        """

    private func chain(_ pure: String, _ policy: String = policy) throws -> HookChain {
        let fixture = try PluginFixture()
        // Counts every instruction, so that a run can be distinguished from a cached result.
        fixture.environment.hookPeriod = 1
        try fixture.package(
            "p", manifest: "hooks = [\"init\", \"admit_validate\"]\ncapabilities = [\"store\"]",
            lua: policy.replacing("PURE", with: pure))
        return HookChain(try fixture.load("[[plugin]]\nname = \"p\""))
    }

    private func calls(_ chain: HookChain) -> UInt64 {
        chain.set.plugins[0].shared.hookStatistics[Int(PluginHook.admitValidate.rawValue) - 1].calls
    }

    @Test func decidesLikeAHookThatAlwaysRuns() throws {
        let always = try chain("")
        let pure = try chain("hook.pure('admit_validate')")
        let callers = [
            PluginIdentity(), alice, PluginIdentity(user: "bob"), PluginIdentity(user: "root"),
            PluginIdentity(user: "bob", roles: ["writer", "x"]), PluginIdentity(user: "eve", roles: ["writerx"]),
            PluginIdentity(user: "eve", roles: ["x", "admin"]), PluginIdentity(user: "bo", roles: ["b"]),
        ]
        let keys = ["/a/x", "/a/y", "/b/", "/b/1", "/c/1", "/c/long", "x", "/", "/a"]
        var random = SystemRandomNumberGenerator()
        var allowed = 0
        var cacheHits = 0
        for _ in 0..<6000 {
            var request = PluginRequest(rpc: .txn)
            for _ in 0..<Int.random(in: 0...2, using: &random) {
                var op = PluginOp(
                    kind: [.put, .put, .put, .deleteRange].randomElement(using: &random) ?? .put,
                    key: Array((keys.randomElement(using: &random) ?? "").utf8))
                if op.kind == .put {
                    op.value = [UInt8](repeating: 1, count: .random(in: 3...8, using: &random))
                    op.previousKV = Int.random(in: 0..<4, using: &random) == 0
                    op.lease = Int.random(in: 0..<4, using: &random) == 0 ? 7 : 0
                } else if Bool.random(using: &random) {
                    op.rangeEnd = [[0], Array("/a0".utf8), Array("/b/5".utf8)].randomElement(using: &random) ?? []
                }
                request.ops.append(op)
            }
            let caller = callers.randomElement(using: &random) ?? alice
            always.beginRequest()
            pure.beginRequest()
            let expected = always.validate(request, caller)
            #expect(pure.validate(request, caller) == expected, "\(request) by \(caller.user) \(caller.roles)")
            if expected == .allow {
                allowed += 1
                if pure.lastStatistics(0).instructions == 0 { cacheHits += 1 }
            }
        }
        #expect(calls(always) == 6000 && calls(pure) == 6000)
        #expect(allowed > 500 && cacheHits > 100)
    }

    @Test func rulesByPrefixAndSizeRunOnce() throws {
        let pure = try chain(
            "hook.pure('admit_validate')",
            """
            return {
              init = function() PURE end,
              admit_validate = function(req, id)
                for _, op in req:ops() do
                  if op:within("/a/") and op:exceeds(100, 100) then return false, "too large" end
                end
              end,
            }
            """)
        var runs = 0
        for number in 0..<1000 {
            pure.beginRequest()
            #expect(pure.validate(put("/a/\(number)", String(repeating: "x", count: number % 100)), alice) == .allow)
            if pure.lastStatistics(0).instructions > 0 { runs += 1 }
        }
        #expect(runs == 1)
        #expect(!pure.validate(put("/a/1", String(repeating: "x", count: 101)), alice).isAllowed)
        #expect(pure.validate(put("/b/1", String(repeating: "x", count: 101)), alice) == .allow)
    }

    /// What a hook does besides returning its result happens each time.
    @Test func effectsAreNotForgotten() throws {
        let pure = try chain(
            "hook.pure('admit_validate')",
            """
            return {
              init = function() PURE end,
              admit_validate = function(req) return store.incr("n") <= 5, "enough" end,
            }
            """)
        let decisions = (0..<7).map { _ in
            pure.beginRequest()
            return pure.validate(put("/a"), alice).isAllowed
        }
        #expect(decisions == [true, true, true, true, true, false, false])
        #expect(throws: PluginError.self) { try chain("hook.pure('admit_mutate')") }
    }
}
