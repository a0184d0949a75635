// Property: req:require sets exactly the condition that the script writes, and a wrong one is an error of the hook. Method:
// hooks with one precondition each, evaluated by the store of the plugin tests.

import MoonraftRPC
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct PreconditionFunctionTests {
    private let fixture: PluginFixture
    private let store = FakeStore()

    init() throws { fixture = try PluginFixture() }

    /// What a client is told about a put of /t/new after the hook has run `lua`; nil if the put is applied.
    private func rejection(_ lua: String, lease: Int64 = 0, mode: String = "enforce") throws -> Decision? {
        try fixture.package(
            "p", manifest: "hooks = [\"admit_validate\"]", lua: "return { admit_validate = function(req) \(lua) end }")
        let loop = HookChain(try fixture.load("[[plugin]]\nname = \"p\"\nmode = \"\(mode)\""), storeView: store)
        loop.beginRequest()
        var request = put("/t/new")
        request.ops[0].lease = lease
        let decision = loop.validate(request, alice)
        guard case .allow = decision else { return decision }
        guard let preconditions = loop.state.preconditions else { return nil }
        let outcome = preconditions.failed(store.unmet(preconditions, by: request), request, alice)
        if !outcome.warnings.isEmpty { return .allow(warnings: outcome.warnings) }
        return outcome.denial.map(Decision.deny)
    }

    @Test(arguments: [(7, true), (8, false), (9, false), (0, false)] as [(Int64, Bool)])
    func aKeyNeedsAShortLease(_ lease: Int64, _ isAllowed: Bool) throws {
        store.leases = [
            7: PluginLease(ttl: 60, remaining: 5, keyCount: 0, keys: []),
            8: PluginLease(ttl: 61, remaining: 5, keyCount: 0, keys: []),
        ]
        let rejection = try rejection("req:require{ prefix = '/t/', max_ttl = 60, text = 'no' }", lease: lease)
        #expect((rejection == nil) == isAllowed)
    }

    @Test(arguments: [
        ("prefix = '/t/', max_keys = 3", true), ("prefix = '/t/', max_keys = 2", false),
        ("key = '/t/', range_end = '/t0', max_keys = 2", false), ("prefix = '', max_keys = 3", false),
        ("prefix = '/t/', max_bytes = 1000", true), ("prefix = '/t/', max_bytes = 10", false),
        ("prefix = '/t/', min_keys = 9", true), ("max_deleted = 0", true), ("prefix = '/t/', max_ttl = 60", false),
        ("key = '/t/a', exists = true", true), ("key = '/t/a', exists = false", false),
        ("prefix = '/x/', exists = false", true), ("prefix = '/x/', exists = true", false),
        ("key = '/t/a', value = 'one'", true), ("key = '/t/a', value = 'two'", false),
        ("key = '/t/a', value = 'two', result = '!='", true), ("key = '/t/b', create_revision = 3", true),
        ("key = '/t/b', mod_revision = 3, result = '>'", false), ("key = '/none', mod_revision = 0", true),
        ("prefix = '/t/', version = 1", true), ("prefix = '/t/', lease = 7", false),
        ("prefix = '/t/', oldest = '/t/a'", true), ("prefix = '/t/', oldest = '/t/b'", false),
        ("any = { { key = '/none', exists = true }, { key = '/t/a', exists = true } }", true),
        ("any = { { key = '/none', exists = true }, { key = '/t/a', exists = false } }", false),
    ])
    func aConditionMeansWhatItSays(_ condition: String, _ holds: Bool) throws {
        store.put(Array("/t/a".utf8), Array("one".utf8))
        store.put(Array("/t/b".utf8), Array("two".utf8))
        store.put(Array("/z".utf8), [])
        let expected = holds ? nil : Decision.deny(code: .failedPrecondition, text: "plugin p: no")
        #expect(try rejection("req:require{ \(condition), text = 'no' }") == expected)
    }

    @Test func theClientGetsTextAndCode() throws {
        let full = "req:require{ prefix = '/t/', max_keys = 0, text = 'full', code = 'resource_exhausted' }"
        #expect(try rejection(full) == .deny(code: .resourceExhausted, text: "plugin p: full"))
        #expect(try rejection(full, mode: "warn") == .allow(warnings: ["p: full"]))
        #expect(try rejection(full, mode: "audit") == nil)
        // The first one that fails decides.
        #expect(
            try rejection("req:require{ prefix = '/t/', max_keys = 9, text = 'a' } \(full)")
                == .deny(code: .resourceExhausted, text: "plugin p: full"))
    }

    @Test func equalPreconditionsCountOnce() throws {
        let many = "for i = 1, 1000 do req:require{ key = '/a', exists = false, text = 'no' } end"
        #expect(try rejection(many) == nil)
        let different = "for i = 1, 257 do req:require{ key = '/a' .. i, exists = false, text = 'no' } end"
        let text = Self.failed + ": a request has at most 256 requirements"
        #expect(try rejection(different) == .deny(code: .failedPrecondition, text: text))
    }

    private static let failed = "plugin p: policy could not be evaluated"

    @Test(arguments: [
        "'x'", "{}", "{ text = 'no' }", "{ key = '/a', text = 'no' }", "{ exists = true, text = 'no' }",
        "{ key = '/a', exists = true }", "{ key = '/a', exists = 1, text = 'no' }",
        "{ key = '/a', exists = true, value = 'x', text = 'no' }", "{ key = '/a', exist = true, text = 'no' }",
        "{ key = '/a', version = 'x', text = 'no' }", "{ prefix = '/a', max_keys = -1, text = 'no' }",
        "{ key = '/a', exists = true, result = '=', text = 'no' }",
        "{ key = '/a', value = 'x', result = '==', text = 'no' }",
        "{ any = {}, text = 'no' }", "{ any = { { key = '/a', exists = true } }, key = '/a', text = 'no' }",
        "{ key = '/a', exists = true, text = 'no', code = 'permission_denied' }",
    ])
    func aWrongPreconditionIsAnErrorOfTheHook(_ precondition: String) throws {
        #expect(
            try rejection("req:require(\(precondition))") == .deny(code: .failedPrecondition, text: Self.failed),
            "\(precondition)")
    }
}
