// Users at the API: their passwords, their errors, and what the log and plugins know of them.

import Foundation
import MoonraftBase
import MoonraftBlockingClient
import MoonraftRPC
import MoonraftReplica
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

/// A hash covers 72 bytes at most and ends at a zero. The rest of such a password would protect nothing.
@Test func aPasswordMustFitIntoItsHash() throws {
    try withNode(options: { $0.passwordCost = 4 }) { served in
        func add(_ password: String) -> RPCStatus {
            let user = Etcdserverpb_AuthUserAddRequest.with {
                $0.name = "ann"
                $0.password = password
            }
            return served.call(.userAdd, user.encoded)
        }
        func change(_ password: String) -> RPCStatus {
            let change = Etcdserverpb_AuthUserChangePasswordRequest.with {
                $0.name = "ann"
                $0.password = password
            }
            return served.call(.userChangePassword, change.encoded)
        }
        let longest = String(repeating: "p", count: 72)
        let unusable = [longest + "p", "before\0after"]
        for password in unusable { #expect(add(password) == .unusablePassword) }
        #expect(add(longest) == .ok)
        for password in unusable { #expect(change(password) == .unusablePassword) }
    }
}

/// A client may send a hash in place of the password. Nobody could log in if the server stored any other text.
@Test func aHashFromTheClientMustBeOneOfBcrypt() throws {
    try withNode(options: { $0.passwordCost = 4 }) { served in
        func add(hash: String) -> RPCStatus {
            let user = Etcdserverpb_AuthUserAddRequest.with {
                $0.name = "ann"
                $0.hashedPassword = Data(hash.utf8).base64EncodedString()
            }
            return served.call(.userAdd, user.encoded)
        }
        let password = "U*U"
        let hash = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"
        for wrong in [password, String(hash.dropLast()), "$5" + hash.dropFirst(2)] {
            #expect(
                add(hash: wrong) == RPCStatus(.invalidArgument, "moonraft: the hashed password is not a bcrypt hash"))
        }
        #expect(add(hash: hash) == .ok)
        served.switchAuthenticationOn()
        _ = try served.logIn("ann", password)
        #expect(throws: RPCStatus.self) { try served.logIn("ann", hash) }
    }
}

/// As in etcd, the form of a request is checked before the permissions of its user.
@Test func anInvalidRequestGetsTheSameErrorFromEveryUser() throws {
    try withNode(options: { $0.passwordCost = 4 }) { served in
        served.switchAuthenticationOn()
        let put = Etcdserverpb_RequestOp.with { $0.requestPut.key = Data("closed".utf8) }
        let requests: [(MoonraftAPI.Method, [UInt8], String)] = [
            (.put, [], "etcdserver: key is not provided"),
            (.range, [], "etcdserver: key is not provided"),
            (.deleteRange, [], "etcdserver: key is not provided"),
            (
                .txn, Etcdserverpb_TxnRequest.with { $0.success = [put, put] }.encoded,
                "etcdserver: duplicate key given in txn request"
            ),
        ]
        for caller in [try served.logIn("root"), try served.logIn("guest")] {
            for (method, message, text) in requests {
                #expect(served.call(method, message, metadata: caller) == RPCStatus(.invalidArgument, text))
            }
        }
    }
}

@Test func aDeleteReturnsPairsOnlyToAUserWhoMayReadAllOfThem() throws {
    try withNode(options: { $0.passwordCost = 4 }) { served in
        served.switchAuthenticationOn()
        let permission = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
            $0.name = "guest"
            $0.perm.permType = .write
            $0.perm.key = Data("o".utf8)
            $0.perm.rangeEnd = Data("p".utf8)
        }
        let root = try served.logIn("root")
        #expect(served.call(.roleGrantPermission, permission.encoded, metadata: root) == .ok)
        let guest = try served.logIn("guest")
        func delete(to end: String, withPairs: Bool) -> RPCStatus {
            let delete = Etcdserverpb_DeleteRangeRequest.with {
                $0.key = Data("open".utf8)
                $0.rangeEnd = Data(end.utf8)
                $0.prevKv = withPairs
            }
            return served.call(.deleteRange, delete.encoded, metadata: guest)
        }
        #expect(delete(to: "p", withPairs: false) == .ok)
        #expect(delete(to: "", withPairs: true) == .ok)
        #expect(delete(to: "p", withPairs: true) == .permissionDenied)
    }
}

@Test func theLogNamesTheUserWhoMakesAChange() throws {
    try withNode(options: { $0.passwordCost = 4 }) { served in
        served.switchAuthenticationOn()
        let role = Etcdserverpb_AuthRoleAddRequest.with { $0.name = "new" }
        let root = try served.logIn("root")
        #expect(served.call(.roleAdd, role.encoded, metadata: root) == .ok)
        func isRoot(_ author: Requester?) -> Bool {
            guard case .client(let text) = author else { return false }
            return text.hasPrefix("127.0.0.1:") && text.hasSuffix(" as root")
        }
        #expect(eventually { isRoot(served.authorsOfUserChanges.last) })
        // The earlier changes were made while authentication was off.
        #expect(served.authorsOfUserChanges.count(where: isRoot) == 1)
    }
}

/// A connection remembers the identity of its last user. That must not keep old roles alive.
@Test func pluginsSeeTheRolesThatAUserHasNow() throws {
    let signer = """
        return { admit_mutate = function(req, id)
          for _, op in req:ops() do
            if op.kind == "put" then op:set_value(table.concat(id.roles, " ")) end
          end
        end }
        """
    try withNode(plugin: (["admit_mutate"], signer), options: { $0.passwordCost = 4 }) { served in
        served.switchAuthenticationOn()
        let root = try served.logIn("root")
        func rolesOfRoot() throws -> String {
            #expect(served.write("k", as: root) == .ok)
            let range = Etcdserverpb_RangeRequest.with { $0.key = Data("k".utf8) }
            let response = try served.client.unary(Method.range.path, range.encoded, metadata: root).get()
            let pair = try #require(try Etcdserverpb_RangeResponse(serializedBytes: response.message).kvs.first)
            return String(decoding: pair.value, as: UTF8.self)
        }
        #expect(try rolesOfRoot() == "root")
        let grant = Etcdserverpb_AuthUserGrantRoleRequest.with {
            $0.user = "root"
            $0.role = "guest"
        }
        #expect(served.call(.userGrantRole, grant.encoded, metadata: root) == .ok)
        #expect(try rolesOfRoot() == "guest root")
        let revocation = Etcdserverpb_AuthUserRevokeRoleRequest.with {
            $0.name = "root"
            $0.role = "guest"
        }
        #expect(served.call(.userRevokeRole, revocation.encoded, metadata: root) == .ok)
        #expect(try rolesOfRoot() == "root")
    }
}
