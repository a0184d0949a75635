// Who may make which call (docs/operating/security.md), and what ends when a right is taken away.

import Foundation
import MoonraftAPIOptions
import MoonraftBase
import MoonraftBlockingClient
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct PermissionTests {
    private func methods(_ isIncluded: (MoonraftAPI.Method) throws -> Bool) rethrows -> Set<MoonraftAPI.Method> {
        Set(try MoonraftAPI.Method.builtIn.filter(isIncluded))
    }

    private func grant(_ id: Int64) -> [UInt8] {
        Etcdserverpb_LeaseGrantRequest.with {
            $0.id = id
            $0.ttl = 600
        }.encoded
    }

    @Test func aUserWithoutKeyPermissionsMayMakeOnlyTheCallsOpenToAll() throws {
        try withUsers { served, _, _ throws in
            func allowed(_ name: String) throws -> Set<MoonraftAPI.Method> {
                let user = try #require(SignedInUser(Principal(name: AuthName(name)), served.node.auth))
                return methods { method in
                    let message: [UInt8] =
                        switch method {
                        case .txn: Encoded.txn(reading: "closed")
                        case .alarm: Encoded.alarm(.deactivate, .nospace, of: 1)
                        case .leaseGrant, .leaseRevoke, .compact: Encoded.id(1)
                        default: Encoded.name("closed")
                        }
                    return method.needsUser && message.withUnsafeBytes { user.rejection(method, $0) == nil }
                }
            }
            #expect(try allowed("root") == methods(\.needsUser))
            // Leases and locks are evaluated later, by their keys.
            let expected: Set<MoonraftAPI.Method> = [
                .status, .memberList, .leaseGrant, .leaseRevoke, .leaseKeepAlive, .leaseTimeToLive, .leaseLeases, .lock,
                .unlock, .campaign, .proclaim, .leader, .observe, .resign, .dryRun,
            ]
            #expect(try allowed("guest") == expected)
        }
    }

    @Test func onlyLoginsAndProbesNeedNoUser() {
        #expect(
            methods { !$0.needsUser } == [.authStatus, .authenticate, .healthCheck, .healthWatch])
    }

    @Test func withoutALeaderOnlyWhatNeedsNoneIsEvaluatedByTheKnownPermissions() {
        func served(_ range: [UInt8], _ txn: [UInt8]) -> Set<MoonraftAPI.Method> {
            methods { method in (method == .txn ? txn : range).withUnsafeBytes(method.isServedWithoutLeader) }
        }
        let always: Set<MoonraftAPI.Method> = [
            .status, .alarm, .memberList, .defragment, .snapshot, .hash, .hashKV, .pluginStatus, .pluginReload,
        ]
        #expect(served(Encoded.range("k"), Encoded.txn(reading: "k")) == always)
        #expect(served(Encoded.range("k"), Encoded.txn(putting: ["k"])) == always)
        let serializable = served(
            Encoded.range("k") { $0.serializable = true }, Encoded.txn(reading: "k", serializable: true))
        #expect(serializable == always.union([.range, .rangeStream, .txn]))
    }

    /// A command is checked again at apply, so it may pass on a member that is behind.
    @Test func onlyWritesAreCheckedAgainAtApply() {
        func commands(_ message: [UInt8]) -> [MoonraftAPI.Method: Command.Kind] {
            message.withUnsafeBytes { message in
                MoonraftAPI.Method.builtIn.reduce(into: [:]) { $0[$1] = $1.command(message) }
            }
        }
        var expected: [MoonraftAPI.Method: Command.Kind] = [
            .put: .put, .deleteRange: .deleteRange, .compact: .compact, .leaseGrant: .leaseGrant,
            .leaseRevoke: .leaseRevoke, .alarm: .alarm, .memberUpdate: .memberURLs, .authEnable: .authEnable,
            .authDisable: .authDisable, .userAdd: .userAdd, .userDelete: .userDelete,
            .userChangePassword: .userChangePassword, .userGrantRole: .userGrantRole, .userRevokeRole: .userRevokeRole,
            .roleAdd: .roleAdd, .roleDelete: .roleDelete, .roleGrantPermission: .roleGrantPermission,
            .roleRevokePermission: .roleRevokePermission,
        ]
        #expect(commands(Encoded.txn(reading: "k")) == expected)
        expected[.txn] = .txn
        #expect(commands(Encoded.txn(putting: ["k"])) == expected)
    }

    /// The replica has applied a revocation and later writes, but its turn has not published the users and roles yet.
    @Test func aReadIsDeniedByARevocationThatIsAppliedButNotPublished() throws {
        try withUsers(options: { $0.maxLoopRangeKeys = 1 }) { served, root, guest throws in
            for key in ["w1", "w2"] { #expect(served.write(key, as: root) == .ok) }
            let without = served.node.auth
            let permission = Encoded.permission("guest", .read, "w", to: "x")
            #expect(served.call(.roleGrantPermission, permission, metadata: root) == .ok)
            let one = Encoded.range("w1") { $0.serializable = true }
            let many = Encoded.range("w", to: "x")
            let reads: [(MoonraftAPI.Method, [UInt8])] = [
                (.range, one), (.range, many), (.rangeStream, one),
                (.txn, Encoded.txn(reading: "w1", serializable: true)),
            ]
            for (method, message) in reads { #expect(try served.outcome(method, message, as: guest) == .ok) }
            served.node.appliedAuth.update(without)
            for (method, message) in reads {
                #expect(try served.outcome(method, message, as: guest) == .permissionDenied, "\(method)")
                #expect(try served.outcome(method, message, as: root) == .ok, "\(method)")
            }
        }
    }

    @Test func aReadWithoutAUserIsDeniedOnceAuthenticationIsAppliedButNotPublished() throws {
        try withUsers { secured, _, _ in
            try withStillNode { still throws in
                still.node.appliedAuth.update(secured.node.auth)
                let read = Encoded.range("k") { $0.serializable = true }
                #expect(try still.outcome(.range, read) == RPCStatus(ApplyError.userNameEmpty))
            }
        }
    }

    @Test func aUserSeesItselfItsRolesAndTheAlarms() throws {
        try withUsers { served, root, guest in
            #expect(
                served.call(.roleGrantPermission, Encoded.permission("guest", .write, "w", to: "x"), metadata: root)
                    == .ok)
            let user: Etcdserverpb_AuthUserGetResponse = try served.ask(.userGet, Encoded.name("guest"), as: guest)
            #expect(user.roles == ["guest"] && user.header == served.header(1))
            let role: Etcdserverpb_AuthRoleGetResponse = try served.ask(.roleGet, Encoded.name("guest"), as: guest)
            let permissions = role.perm.map { "\($0.permType) \($0.key.asText) \($0.rangeEnd.asText)" }
            #expect(permissions == ["readwrite open ", "write w x"])
            for method in [MoonraftAPI.Method.userGet, .roleGet] {
                #expect(served.call(method, Encoded.name("root"), metadata: guest) == .permissionDenied)
            }
            #expect(served.call(.alarm, metadata: guest) == .ok)
            #expect(served.call(.userGet, Encoded.name("x"), metadata: root) == RPCStatus(ApplyError.userNotFound))
            #expect(served.call(.roleGet, Encoded.name("x"), metadata: root) == RPCStatus(ApplyError.roleNotFound))
            #expect(served.call(.roleAdd, Encoded.name("extra"), metadata: root) == .ok)
            let users: Etcdserverpb_AuthUserListResponse = try served.ask(.userList, as: root)
            let roles: Etcdserverpb_AuthRoleListResponse = try served.ask(.roleList, as: root)
            #expect(users.users == ["guest", "root"] && roles.roles == ["extra", "guest", "root"])
            let status: Etcdserverpb_AuthStatusResponse = try served.ask(.authStatus)
            #expect(status.enabled && status.authRevision == served.node.auth.revision)
            let without = served.call(.roleGrantPermission, Encoded.name("guest"), metadata: root)
            #expect(without == RPCStatus(ApplyError.permissionNotGiven))
        }
    }

    @Test func theKeysOfALeaseAreOnlyForThoseWhoHavePermissionToAllOfThem() throws {
        try withUsers { served, root, guest throws in
            #expect(served.call(.leaseGrant, grant(1), metadata: root) == .ok)
            let withKeys = Etcdserverpb_LeaseTimeToLiveRequest.with {
                $0.id = 1
                $0.keys = true
            }.encoded
            func outcomes() throws -> [RPCStatus] {
                let renewal = try served.open(.leaseKeepAlive, Encoded.id(1), as: guest)
                renewal.closeSend()
                return [
                    try renewal.end().status, served.call(.leaseTimeToLive, withKeys, metadata: guest),
                    served.call(.leaseLeases, metadata: guest),
                ]
            }
            #expect(served.call(.put, Encoded.put("open", lease: 1), metadata: root) == .ok)
            #expect(try outcomes() == [.ok, .ok, .ok])
            #expect(served.call(.put, Encoded.put("closed", lease: 1), metadata: root) == .ok)
            #expect(try outcomes() == [.permissionDenied, .permissionDenied, .permissionDenied])
            #expect(served.call(.leaseRevoke, Encoded.id(1), metadata: guest) == .permissionDenied)
            #expect(served.call(.leaseTimeToLive, Encoded.id(1), metadata: guest) == .ok)
            let rejected: [MoonraftAPI.Method] = [.leaseKeepAlive, .leaseTimeToLive, .leaseLeases, .leaseRevoke]
            #expect(served.rejections.map { "\($0.user) \($0.method)" } == rejected.map { "guest \($0.path)" })
            // Its owner may end a lease with any keys.
            #expect(served.call(.leaseGrant, grant(2), metadata: guest) == .ok)
            #expect(served.call(.put, Encoded.put("closed", lease: 2), metadata: root) == .ok)
            #expect(served.call(.leaseRevoke, Encoded.id(2), metadata: guest) == .ok)
        }
    }

    @Test func theLogSaysWhoWasDeniedWhatAndWhy() throws {
        try withUsers { served, _, guest throws in
            let keys = "no role of the user allows this on all these keys"
            let cases: [(MoonraftAPI.Method, [UInt8], CallHeaders, String)] = [
                (.put, Encoded.put("p", "secret"), guest, "guest p- \(keys)"),
                (.range, Encoded.range("a", to: "z"), guest, "guest a-z \(keys)"),
                (.rangeStream, Encoded.range("a", to: "z"), guest, "guest a-z \(keys)"),
                (.deleteRange, Encoded.range("a", to: "z"), guest, "guest a-z \(keys)"),
                (.txn, Encoded.txn(putting: ["t"]), guest, "guest t- \(keys)"),
                (.unlock, Encoded.name("l/1"), guest, "guest l/1- \(keys)"),
                (.defragment, [], guest, "guest - only a user with role root may do this"),
                (.put, Encoded.put("p"), [("token", "x")], " p- etcdserver: invalid auth token"),
            ]
            for (method, message, token, expected) in cases {
                #expect(try InProcessCall(served, method, message, from: "10.0.0.7", as: token).end() != .ok)
                let line = try #require(served.rejections.last)
                let range = "\(Data(line.key).asText)-\(Data(line.rangeEnd).asText)"
                #expect("\(line.user) \(range) \(line.rule)" == expected && line.client == "10.0.0.7:4711")
            }
            #expect(served.rejections.count == cases.count)
        }
    }

    @Test func waitingCallsEndWhenTheyLosePermissionForTheirKeys() throws {
        try withUsers { served, root, guest in
            #expect(served.call(.leader, Encoded.name("q"), metadata: guest) == .permissionDenied)
            #expect(try served.outcome(.observe, Encoded.name("q"), as: guest) == .permissionDenied)
            let all = Encoded.permission("guest", .readwrite, "q/", to: "q0")
            #expect(served.call(.roleGrantPermission, all, metadata: root) == .ok)
            #expect(served.write("q/0", as: root) == .ok && served.call(.leaseGrant, grant(1), metadata: guest) == .ok)
            let observer = try served.open(.observe, Encoded.name("q"), as: guest)
            #expect(try observer.take(V3electionpb_LeaderResponse.self).kv.key.asText == "q/0")
            let lock = try served.open(.lock, Encoded.campaign("q", lease: 1), as: guest)
            func isQueued() -> Bool {
                (try? served.ask(.range, Encoded.range("q/1"), as: root) as Etcdserverpb_RangeResponse)?.count == 1
            }
            #expect(eventually(isQueued))
            let reading = Encoded.permission("guest", .read, "q/", to: "q0")
            #expect(served.call(.roleGrantPermission, reading, metadata: root) == .ok)
            #expect(try lock.end().status == .permissionDenied)
            #expect(eventually { !isQueued() } && served.isWaiting(observer))
            #expect(served.call(.userRevokeRole, Encoded.names("guest", "guest"), metadata: root) == .ok)
            #expect(try observer.end().status == .permissionDenied)
        }
    }

    @Test func aWatchEndsWhenItNeedsAUserOrItsUserGetsAnotherPassword() throws {
        try withNode(options: { $0.passwordCost = 4 }) { served in
            func ended(_ stream: BlockingStream) throws -> String {
                let response: Etcdserverpb_WatchResponse = try stream.take()
                #expect(response.canceled && !response.created && response.watchID == 4)
                return response.cancelReason
            }
            let request = Encoded.watch("open") { $0.watchID = 4 }
            let early = try served.open(.watch, request)
            #expect(try early.take(Etcdserverpb_WatchResponse.self).created)
            served.switchAuthenticationOn()
            #expect(try ended(early) == RPCStatus(ApplyError.userNameEmpty).description)
            let root = try served.logIn("root")
            let guest = try served.logIn("guest")
            let watch = try served.open(.watch, request, as: guest)
            #expect(try !watch.take(Etcdserverpb_WatchResponse.self).canceled)
            #expect(served.call(.userChangePassword, Encoded.names("guest", "new"), metadata: root) == .ok)
            #expect(try ended(watch) == RPCStatus.invalidToken.description)
            #expect(try served.statistics().watchers == 0)
            #expect(served.write("open", as: guest) == .invalidToken)
            #expect(served.write("open", as: try served.logIn("guest", "new")) == .ok)
        }
    }
}
