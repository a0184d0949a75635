import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct RequestFieldTests {
    @Test func eachFieldHasItsOwnValueAndNoneIsLeftForTheNextRequest() throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(
            hook: "admit_validate",
            body: """
                if a.rpc == 'delete_range' then
                  eq(a.revision, 1) eq(a.lease, 2) eq(a.ttl, 3) eq(a.lease_keys, 0) eq(a.name, 'n')
                else
                  eq(a.revision, 0) eq(a.lease, 0) eq(a.ttl, 0) eq(a.lease_keys, nil) eq(a.name, nil)
                end
                eq(a.write, true) eq(b.user, 'alice')
                """, head: PluginFixture.checks)
        var full = PluginRequest(rpc: .deleteRange, ops: [PluginOp(kind: .deleteRange, key: [1])])
        full.revision = 1
        full.lease = 2
        full.ttl = 3
        full.leaseKeys = 0
        full.name = "n"
        #expect(loop.validate(full, alice) == .allow)
        #expect(loop.validate(put("/a"), alice) == .allow)
    }
}
