// Property: every method of the API leaves an audit record, whether it is served or rejected. Method: the calls come from
// the API's own method table, so a new method fails here until it is recorded or named as an exception.

import MoonraftRPC
import MoonraftServer
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

private let auditor = (
    hooks: ["init", "audit"],
    lua: """
    local out
    return {
      init = function() out = sink.open{ path = "audit", sync = "never" } end,
      audit = function(r) return out:write(r.rpc .. " " .. (r.user or "-") .. " " .. r.stage) end,
    }
    """
)

@Suite struct AuditedCallTests {
    /// Health checks say nothing about the data, and a downgrade is always rejected. An identity provider records
    /// its own logins.
    private static let exceptions: Set<MoonraftAPI.Method> = [
        .healthCheck, .healthWatch, .downgrade,
    ]

    /// A request that gets as far as the checks of its caller. For most methods the empty one does.
    private func message(_ method: MoonraftAPI.Method) -> [UInt8] {
        switch method {
        case .watch: Encoded.watch("k")
        case .rangeStream: Encoded.range("k")
        case .leaseKeepAlive: Encoded.id(1)
        case .lock, .campaign: Encoded.campaign(method.name, lease: 9)
        case .unlock, .leader, .observe: Encoded.name("q")
        // A leader key with a lease.
        case .proclaim, .resign: [0x0A, 5, 0x12, 1, 0x71, 0x20, 9]
        default: []
        }
    }

    @Test(arguments: ["root", "-"])
    func everyMethodOfTheTableLeavesARecord(user: String) throws {
        try withUsers(plugin: auditor, modules: allModules, flags: allMethodsOn) { served, root, _ throws in
            // With authentication off, later records would name no user.
            let methods = served.modules.methods.filter { $0 != .authDisable } + [.authDisable]
            for method in methods where !Self.exceptions.contains(method) {
                let kind = try #require(method.auditKind, "\(method) has no name in audit records")
                let expected = "\(method == .observe && user == "root" ? "watch" : "\(kind.name)") "
                let caller = kind == .authenticate ? "-" : user
                let known = served.lines("audit").count
                let stream = try served.open(method, message(method), as: user == "root" ? root : [])
                let isRecorded = eventually {
                    served.lines("audit").dropFirst(known).contains { $0 == expected + caller + " completed" }
                }
                #expect(isRecorded, "\(method)")
                stream.cancel()
            }
        }
    }
}
