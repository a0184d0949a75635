// Property: `plugin test` runs the tests that a filter selects, and knows which lines they have run. Method: a small package.

import MoonraftPluginTools
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct TestSelectionTests {
    private static let code = """
        local M = {}
        -- A comment has no code.
        function M.admit_validate(req)
          if req.key == "/bad" then
            return false, "bad"
          elseif req.key == "/never" then
            local function inner()
              return 1.5
            end

            return inner() > 1
          end
        end
        return M
        """

    private func run(filter: String? = nil, module: String = "return function()\n  return 1\nend") throws
        -> PluginTestReport
    {
        let fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "hooks = [\"admit_validate\"]", lua: Self.code,
            files: [
                "lua/one.lua": module,
                "tests/hook_test.lua": """
                test("allows good keys", function(t) t.allowed(t.plugin{}:admit_validate{ rpc = "put", key = "/a" }) end)
                test("rejects bad keys", function(t) t.denied(t.plugin{}:admit_validate{ rpc = "put", key = "/bad" }) end)
                """,
                "tests/module_test.lua": #"test("is one", function(t) t.equal(require("p.one")(), 1) end)"#,
            ])
        return try PluginTestRunner.run(path: fixture.root + "/plugins/p", filter: filter, measuresCoverage: true)
    }

    @Test(arguments: [
        ("bad", ["rejects bad keys"]), ("keys", ["allows good keys", "rejects bad keys"]), ("module_", ["is one"]),
        ("none", []),
    ])
    func aFilterSelectsByNameOrFile(_ filter: String, _ names: [String]) throws {
        #expect(try run(filter: filter).cases.map(\.name) == names)
    }

    @Test func theCoverageHasTheLinesThatNoTestHasRun() throws {
        let report = try run()
        #expect(report.succeeded)
        #expect(
            report.text.contains(
                """
                file         lines    run  coverage  not run
                init.lua         8      6       75%  8-11
                lua/one.lua      1      1      100%
                total            9      7       77%
                """), "\(report.text)")
    }

    @Test func aFileThatNoTestLoadsCountsToo() throws {
        let text = try run(filter: "good").text
        #expect(text.contains("62%  5, 8-11\n") && text.contains(" 0%  2\n"), "\(text)")
    }

    /// Lua stores lines as differences, and as absolute numbers after long gaps and many instructions.
    @Test func theLinesOfALongFileAreExact() throws {
        let gap = String(repeating: "\n", count: 300)
        let many = String(repeating: "n = n + 0\n", count: 300)
        let module = "local n = 1\(gap)\(many)return function(...)\nif ... then\nn = 2\nend\nreturn n\nend"
        let lines = try #require(try run(module: module).coverage.last).lines
        #expect(lines.count == 304 && lines.filter { !$0.hasRun }.map(\.number) == [603])
    }
}
