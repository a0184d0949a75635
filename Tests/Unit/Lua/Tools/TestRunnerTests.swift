// The runner of the tests of a plugin reports what is there.

import Foundation
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct TestRunnerTests {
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
