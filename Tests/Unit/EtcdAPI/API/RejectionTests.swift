// The operator and the auditors hear of what users and roles reject.

import Foundation
import MoonraftBase
import MoonraftBlockingClient
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftPluginHost

private let auditor = """
    local out
    return {
      init = function() out = sink.open{ path = "audit", sync = "never" } end,
      audit = function(record)
        if record.stage == "completed" then
          return out:write(record.rpc .. " " .. record.code .. " " .. tostring(record.allowed))
        end
      end,
    }
    """

private func create(_ key: String) -> [UInt8] {
    Etcdserverpb_WatchRequest.with { $0.createRequest.key = Data(key.utf8) }.encoded
}

@Test func aWrongPasswordIsInTheLog() throws {
    try withNode(options: { $0.passwordCost = 4 }) { served in
        served.switchAuthenticationOn()
        _ = try served.logIn("guest")
        #expect(served.rejections.isEmpty)
        #expect(throws: RPCStatus.self) { try served.logIn("guest", "wrong") }
        #expect(eventually { served.rejections.map(\.user) == ["guest"] })
        #expect(served.rejections.first?.method == Method.authenticate.path)
    }
}

@Test func aWatchThatLosesItsPermissionIsInTheLog() throws {
    try withNode(options: { $0.passwordCost = 4 }) { served in
        served.switchAuthenticationOn()
        let root = try served.logIn("root")
        let guest = try served.logIn("guest")
        let stream = served.client.openStream(Method.watch.path, metadata: guest)
        stream.send(create("open"))
        #expect(try stream.next(Etcdserverpb_WatchResponse.self)?.canceled == false)
        let revocation = Etcdserverpb_AuthRoleRevokePermissionRequest.with {
            $0.role = "guest"
            $0.key = Data("open".utf8)
        }
        #expect(served.call(.roleRevokePermission, revocation.encoded, metadata: root) == .ok)
        #expect(try stream.next(Etcdserverpb_WatchResponse.self)?.canceled == true)
        #expect(eventually { served.rejections.map(\.key) == [Array("open".utf8)] })
        stream.cancel()
    }
}

@Test func rejectionsOfUsersAndRolesAreAudited() throws {
    try withNode(plugin: (["init", "audit"], auditor), options: { $0.passwordCost = 4 }) { served in
        served.switchAuthenticationOn()
        let guest = try served.logIn("guest")
        let known = served.lines("audit").count
        #expect(served.write("closed", as: guest) == .permissionDenied)
        #expect(eventually { served.lines("audit").dropFirst(known).last == "put 7 false" })
        let stream = served.client.openStream(Method.watch.path, metadata: guest)
        stream.send(create("closed"))
        #expect(try stream.next(Etcdserverpb_WatchResponse.self)?.canceled == true)
        #expect(eventually { served.lines("audit").last == "watch 7 false" })
        stream.cancel()
    }
}
