// Property: the row of a hook is all that the manifest, the sandbox and the test runner need. Method: each test goes through
// the table, so it covers a new row too.

import CMoonraftLua
import MoonraftPluginTools
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct HookTableTests {
    /// Those that the host calls with plain values.
    private static let plainHooks = HookSet.events.subtracting([.audit, .onEvent]).hooks

    @Test func theSandboxHasTheSameNumbers() {
        let phases: [PluginHook: Int] = [
            .initialize: MOONRAFT_PHASE_INIT, .authn: MOONRAFT_PHASE_AUTHN, .authz: MOONRAFT_PHASE_AUTHZ,
            .admitValidate: MOONRAFT_PHASE_ADMIT_VALIDATE, .audit: MOONRAFT_PHASE_AUDIT,
            .onEvent: MOONRAFT_PHASE_ON_EVENT, .procedure: MOONRAFT_PHASE_PROCEDURE, .timer: MOONRAFT_PHASE_TIMER,
            .job: MOONRAFT_PHASE_JOB,
        ]
        for (hook, phase) in phases { #expect(Int(hook.rawValue) == phase, "\(hook.name)") }
    }

    /// `HookChain` finds them by their distance from the first.
    @Test func requestHooksAreAdjacent() {
        let numbers = PluginHook.requestHooks.map(\.rawValue)
        #expect(numbers == Array(PluginHook.authn.rawValue..<PluginHook.authn.rawValue + Int32(numbers.count)))
    }

    @Test(arguments: plainHooks)
    func theHostPassesArgumentsAndNamesTheHook(_ hook: PluginHook) throws {
        let fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "hooks = [\"\(hook.name)\"]\ncapabilities = [\"file.append\"]",
            lua:
                "return { \(hook.name) = function(...) if ... then return false, table.concat({ ... }) end sink.open{} end }"
        )
        let hooks = try EventHooks(try fixture.load("[[plugin]]\nname = \"p\""))
        #expect(hooks.run(hook, [.text("a"), .integer(2)]) == "a2")
        #expect(hooks.run(hook)?.hasSuffix("cannot be called in \(hook.name); it is legal in: init") == true)
    }

    @Test(arguments: plainHooks)
    func aTestOfAPluginCanCallTheHook(_ hook: PluginHook) throws {
        let fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "hooks = [\"\(hook.name)\"]",
            lua: "return { \(hook.name) = function() return false, 'no' end }",
            files: [
                "tests/a_test.lua":
                    "test('a', function() t.equal(t.plugin():\(hook.name)(), { ok = false, error = 'no' }) end)"
            ])
        #expect(try PluginTestRunner.run(path: fixture.root + "/plugins/p").cases.map(\.failure) == [nil])
    }
}
