// Property: what members compare and what a trial reports has each value in its own place. Method: one change at a
// time, and a different number of each kind of finding.

import MoonraftText
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct PolicyReportTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture() }

    @Test(arguments: [
        (#"match.rpcs = ["put"]"#, "match"), (#"match.users = ["a"]"#, "match"), (#"match.roles = ["a"]"#, "match"),
        (#"match.stages = ["decided"]"#, "match"), ("match.leader = true", "match"),
        ("budget.instructions = 5000", "limits"), (#"budget.time = "900ms""#, "limits"),
        (#"budget.memory = "2MiB""#, "limits"), ("allow_relax = true\nfailure.audit = \"open\"", "limits"),
    ])
    func membersNoticeEachKeyOfABinding(_ binding: String, _ aspect: String) throws {
        let here = try fixture.loop(hook: "authz", body: "").set.fingerprints
        let there = try fixture.loop(hook: "authz", body: "", binding: binding).set.fingerprints
        #expect(PluginComparison.differences(here: here, there: there) == ["p: \(aspect)"])
    }

    @Test func theTotalsOfATrialListTheMostFrequentReasonsFirst() throws {
        try fixture.package(
            "p", manifest: "hooks = [\"admit_mutate\"]",
            lua: """
                return { admit_mutate = function(req)
                  if req.key == 'r' then return false, 'no' elseif req.key == 'f' then error('x', 0) end
                  if req.key == 'c' then req:op(1):set_key('d') elseif req.key == 'w' then req:warn('old') end
                end }
                """)
        let trial = try PolicyTrial(
            path: fixture.root + "/plugins/p", bindings: [], directory: "", asksAuthz: false, store: .empty())
        for key in "rffcccwwwwa" { _ = trial.ask(RecordedRequest(put(String(key)), place: "")) }
        #expect(
            trial.totals.text == """
                11 requests: 1 would be refused, 2 would fail, 3 would be changed, 4 would cause warnings
                  4 x p: warned: old
                  3 x p: changed
                  2 x p: failed: lua: x
                  1 x p: refused: no

                """)
        let json = try JSONValue.parse(Array(trial.totals.json.utf8))
        let names = ["requests", "refused", "failed", "changed", "warned", "released", "unknown"]
        #expect(names.map { json[$0]?.number } == [11, 1, 2, 3, 4, 0, 0])
    }

    @Test func aTrialEvaluatesARequestAtItsOwnTime() throws {
        _ = try fixture.loop(hook: "authz", body: "return time.now() < 100, 'late'")
        for asksAuthz in [true, false] {
            let trial = try PolicyTrial(
                path: fixture.root + "/plugins/p", bindings: [], directory: "", asksAuthz: asksAuthz, store: .empty())
            let texts = [99.0, 100].map { time in
                var recorded = RecordedRequest(put("/a"), place: "")
                recorded.time = time
                return trial.ask(recorded)?.text
            }
            #expect(texts == [nil, asksAuthz ? "late" : nil])
        }
    }

    @Test func aRecordOfACallWithoutKeysReturnsWhole() throws {
        func read(_ text: String) throws -> RecordedRequest? {
            RecordedRequest(audit: try JSONValue.parse(Array(text.utf8)), place: "")
        }
        let text = """
            {"rpc":"lease_grant","name":"n","lease":"2","ttl":3,"at_revision":4,"revision":5,"peer":"h:1",
             "source":"core","allowed":true}
            """
        let found = try #require(try read(text))
        var expected = PluginRequest(rpc: .leaseGrant)
        expected.name = "n"
        expected.lease = 2
        expected.ttl = 3
        expected.revision = 4
        #expect(found.request == expected && found.revision == 5 && !found.wasRejected && !found.hidesKeys)
        #expect(found.identity.peer == "h:1" && found.identity.source == .core)
        #expect(try read(#"{"rpc":"authenticate"}"#) == nil)
        let hidden = #"{"rpc":"range","ops":[{"kind":"range","key":"a","range_end_hash":"00"}]}"#
        #expect(try read(hidden)?.hidesKeys == true)
    }

    @Test func aTrialOfASetFindsASinkThatTwoPluginsWant() throws {
        _ = try fixture.events("sink.open{ path = 'a' }", ["on_event": "function() end"])
        let one = "[[plugin]]\nname = \"p\"\n"
        let texts = [one, one + one + "id = \"q\""].map { toml in
            errorText {
                try StartCheck.run(
                    own: try fixture.bindings(toml), directory: fixture.root + "/plugins",
                    environment: fixture.environment, shared: nil)
            }
        }
        #expect(texts.first == "" && texts.last?.hasSuffix("another plugin has it open") == true)
    }
}
