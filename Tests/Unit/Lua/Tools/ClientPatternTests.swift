// Property: the check names exactly the patterns that a plugin breaks, and says how. Method: one small plugin for each way
// to break a client. Tests/EndToEnd/plugins/test_client_patterns.py runs the bundled plugins and the recipes.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct ClientPatternTests {
    private static let withLease = ["lock", "lock-by-value", "campaign", "registration", "session", "patroni-leader"]

    /// The problem of each broken pattern, if this code runs for each `op`.
    private func problems(_ body: String) throws -> [String: String] {
        let fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "hooks = [\"admit_mutate\"]\ncapabilities = [\"store\"]\nwrites = [\"\"]",
            lua: "return { admit_mutate = function(req) for _, op in req:ops() do \(body) end end }")
        let environment = PluginEnvironment(configurationDirectory: "", sinkDirectory: "")
        let check = try PatternCheck(
            package: try fixture.load("[[plugin]]\nname = \"p\"").plugins[0].package.directory, tables: [], folder: "",
            environment: environment)
        var sample = PatternSample()
        sample.burst = 10
        var problems: [String: String] = [:]
        for pattern in ClientPattern.all { problems[pattern.name] = try check.run(pattern, sample).problem }
        return problems
    }

    @Test func aPluginThatDoesNothingBreaksNothing() throws {
        #expect(try problems("") == [:])
    }

    @Test func aRejectionInTheBranchThatDoesNotRunBreaksAClient() throws {
        let found = try problems("if op.kind == 'put' and op.path:find('^failure') then return false, 'no' end")
        let request = "txn(if value = own then put else txn(if create_revision = 0 then put))"
        #expect(found == ["patroni-leader": "step 6: \(request) is rejected: plugin p: no"])
    }

    @Test func anErrorOfAHookIsShown() throws {
        #expect(try problems("error('boom')")["plain"]?.contains("is rejected: plugin p fails: lua:") == true)
    }

    @Test func aChangedValueBreaksComparesAndUnchangedUpdates() throws {
        let found = try problems("if op.kind == 'put' then op:set_value(op.value .. ' ') end")
        #expect(Set(found.keys) == ["unchanged-update", "replace-by-value", "lock-by-value", "patroni-leader"])
        #expect(found["unchanged-update"]?.hasSuffix("each update without changes becomes a write") == true)
        #expect(found["lock-by-value"]?.hasSuffix("takes its failure branch, because the value was changed") == true)
    }

    @Test func aMovedKeyMakesASecondCreateSucceed() throws {
        let found = try problems("if op.kind == 'put' then op:set_key('/moved' .. op.key) end")
        #expect(found["create-by-version"]?.hasSuffix("succeeds, but must take its failure branch") == true)
        #expect(found["plain"] == "step 3: get misses the key, which is at \"/moved/sample\"")
    }

    @Test func anAddedWriteToTheKeyIsNoticed() throws {
        let found = try problems("if op.kind == 'delete_range' then kv.put(op.key, 'back') end")
        #expect(found["plain"] == "step 5: delete succeeds, but the key remains")
        #expect(found["guarded-delete"]?.hasSuffix("takes its failure branch, but the key changes") == true)
    }

    @Test func aLifetimeDoesNotReplaceTheLeaseOfALock() throws {
        let found = try problems(
            "if op.kind == 'put' then local had = op.lease; assert(op:set_ttl(600) == (had == 0)) end")
        #expect(Set(found.keys) == Set(ClientPattern.all.map(\.name)).subtracting(Self.withLease))
        #expect(found.values.allSatisfy { $0.contains("gives the key a lease") })
    }

    @Test func aLifetimeLeavesAPutAloneThatKeepsItsLease() throws {
        let loop = try PluginFixture().loop(hook: "admit_mutate", body: "assert(a:op(1):set_ttl(5) == false)")
        var request = put("/lock")
        request.ops[0].ignoreLease = true
        let before = request
        #expect(loop.mutate(&request, alice).decision == .allow && request == before)
    }

    @Test(arguments: [("", "removes"), ("op:set_ttl(600)", "replaces")])
    func aLeaseThatIsTakenAwayOnPurposeIsReported(then: String, verb: String) throws {
        let found = try problems("if op.kind == 'put' and op.lease ~= 0 then op:set_lease(0) \(then) end")
        #expect(Set(found.keys) == Set(Self.withLease))
        #expect(found.values.allSatisfy { $0.contains("\(verb) the client's lease") })
    }

    @Test func aLimitThatCountsReleasesKeepsLocksHeld() throws {
        let found = try problems("return limit.take('all', 1), 'slow down'")
        #expect(Set(found.keys) == Set(Self.withLease))
        #expect(found["lock"] == "step 5: after 10 other writes in a second, delete is rejected: plugin p: slow down")
    }
}
