// Property: users and roles change by etcd's rules, with etcd's errors and auth revisions. Method: one scenario for each
// rule.

import MoonraftKVCodec
import Testing

@testable import MoonraftStateMachine

@Suite struct AuthRulesTests {
    @Test func enablingNeedsUserRootWithRoleRoot() {
        let machine = Machine()
        #expect(machine.apply(Command.authEnable()).error == .rootUserMissing)
        machine.apply(Command.userAdd("root", passwordHash: "h"))
        #expect(machine.apply(Command.authEnable()).error == .rootRoleMissing)
        #expect(!machine.state.auth.isEnabled)
        // The role needs no record.
        #expect(machine.apply(Command.userGrantRole("root", to: "root")).error == nil)
        #expect(machine.apply(Command.authEnable()).error == nil)
        #expect(machine.state.auth.isEnabled)
        #expect(machine.apply(Command.authEnable(caller: machine.root)).error == nil)
    }

    @Test func onlyChangesRaiseTheAuthRevision() {
        let machine = Machine()
        var revision: UInt64 = 1
        func expect(raise: UInt64, _ entry: [UInt8], _ error: ApplyError? = nil) {
            #expect(machine.apply(entry).error == error)
            revision += raise
            #expect(machine.state.auth.revision == revision)
        }
        expect(raise: 0, Command.authDisable())
        expect(raise: 1, Command.userAdd("root", passwordHash: "h"))
        expect(raise: 0, Command.userAdd("root", passwordHash: "h"), .userExists)
        expect(raise: 1, Command.roleAdd("r"))
        expect(raise: 1, Command.userGrantRole("r", to: "root"))
        expect(raise: 0, Command.userGrantRole("r", to: "root"))
        expect(raise: 1, Command.userGrantRole("root", to: "root"))
        expect(raise: 1, Command.roleGrantPermission(AuthPermission(.read, "a"), to: "r"))
        expect(raise: 1, Command.roleGrantPermission(AuthPermission(.read, "a"), to: "r"))
        expect(raise: 1, Command.roleRevokePermission(key: bytes("a"), from: "r"))
        expect(raise: 1, Command.userChangePassword("root", passwordHash: "i"))
        expect(raise: 1, Command.userRevokeRole("r", from: "root"))
        expect(raise: 1, Command.roleDelete("r"))
        expect(raise: 0, Command.authEnable())
        #expect(machine.state.auth.activeRevision == revision)
        expect(raise: 1, Command.authDisable(caller: machine.root))
        #expect(machine.state.auth.activeRevision == 0)
        expect(raise: 1, Command.userDelete("root"))
    }

    @Test func rootCannotBeLockedOutWhileAuthenticationIsOn() {
        let machine = Machine()
        machine.apply(Command.roleAdd("root"))
        machine.enableAuth()
        let attempts = [
            Command.userDelete("root", caller: machine.root), Command.roleDelete("root", caller: machine.root),
            Command.userRevokeRole("root", from: "root", caller: machine.root),
        ]
        for attempt in attempts { #expect(machine.apply(attempt).error == .invalidAuthManagement) }
        machine.apply(Command.authDisable(caller: machine.root))
        #expect(machine.apply(Command.userRevokeRole("root", from: "root")).error == nil)
        #expect(machine.apply(Command.roleDelete("root")).error == nil)
        #expect(machine.apply(Command.userDelete("root")).error == nil)
    }

    @Test func namesMustBeGivenFreeAndKnown() {
        let machine = Machine()
        let long = String(repeating: "n", count: 512)
        #expect(machine.apply(Command.userAdd("", passwordHash: "h")).error == .userNameEmpty)
        #expect(machine.apply(Command.userAdd(long, passwordHash: "h")).error == .nameTooLong)
        #expect(machine.apply(Command.roleAdd("")).error == .roleNameEmpty)
        #expect(machine.apply(Command.roleAdd(long)).error == .nameTooLong)
        machine.add(user: "u")
        #expect(machine.apply(Command.roleAdd("u")).error == .roleExists)
        #expect(machine.apply(Command.userDelete("x")).error == .userNotFound)
        #expect(machine.apply(Command.userChangePassword("x", passwordHash: "h")).error == .userNotFound)
        #expect(machine.apply(Command.userGrantRole("u", to: "x")).error == .userNotFound)
        #expect(machine.apply(Command.userGrantRole("x", to: "u")).error == .roleNotFound)
        #expect(machine.apply(Command.userRevokeRole("x", from: "u")).error == .roleNotGranted)
        #expect(machine.apply(Command.roleDelete("x")).error == .roleNotFound)
        #expect(machine.grant(AuthPermission(.read, "a"), to: "x").error == .roleNotFound)
        #expect(machine.apply(Command.roleRevokePermission(key: [1], from: "x")).error == .roleNotFound)
    }

    @Test func rolesOfAUserAreSortedAndADeletedRoleIsTakenFromAll() {
        let machine = Machine()
        for role in ["b", "c", "a"] { machine.apply(Command.roleAdd(role)) }
        machine.apply(Command.userAdd("u", passwordHash: "h"))
        machine.apply(Command.userAdd("v", passwordHash: "h"))
        for role in ["b", "root", "c", "a"] { machine.apply(Command.userGrantRole(role, to: "u")) }
        machine.apply(Command.userGrantRole("b", to: "v"))
        machine.grant(AuthPermission(.read, "k"), to: "b")
        #expect(machine.state.auth.users["u"]?.roles == ["a", "b", "c", "root"])
        #expect(machine.state.auth.permissions(of: "v")?.allows(.read, "k") == true)
        machine.apply(Command.roleDelete("b"))
        #expect(machine.state.auth.users["u"]?.roles == ["a", "c", "root"])
        #expect(machine.state.auth.users["v"]?.roles == [])
        #expect(machine.state.auth.permissions(of: "v")?.allows(.read, "k") == false)
    }

    @Test func aPermissionIsKnownByItsExactRange() {
        let machine = Machine()
        machine.apply(Command.roleAdd("r"))
        machine.grant(AuthPermission(.read, "b", "c"), to: "r")
        machine.grant(AuthPermission(.read, "b"), to: "r")
        machine.grant(AuthPermission(.read, "a", "\0"), to: "r")
        machine.grant(AuthPermission(.write, "b", "c"), to: "r")
        #expect(
            machine.state.auth.permissions(ofRole: "r") == [
                AuthPermission(.read, "a", "\0"), AuthPermission(.read, "b"), AuthPermission(.write, "b", "c"),
            ])
        let other = Command.roleRevokePermission(key: bytes("b"), rangeEnd: bytes("d"), from: "r")
        #expect(machine.apply(other).error == .permissionNotGranted)
        let exact = Command.roleRevokePermission(key: bytes("b"), rangeEnd: bytes("c"), from: "r")
        #expect(machine.apply(exact).error == nil)
        #expect(machine.state.auth.permissions(ofRole: "r")?.count == 2)
    }

    @Test(arguments: [("", ""), ("", "\0"), ("b", "a"), ("b", "b")])
    func aPermissionNeedsKeys(_ key: String, _ end: String) {
        let machine = Machine()
        machine.apply(Command.roleAdd("r"))
        #expect(machine.grant(AuthPermission(.read, key, end), to: "r").error == .invalidAuthManagement)
    }

    @Test func aGrantWithoutAPermissionOrOfUnknownTypeIsRejected() {
        let machine = Machine()
        machine.apply(Command.roleAdd("r"))
        #expect(
            machine.apply(Command.encode(kind: .roleGrantPermission, body: [10, 1, 114])).error == .permissionNotGiven)
        let unknown: [UInt8] = [10, 1, 114, 18, 5, 8, 3, 18, 1, 97]
        #expect(machine.apply(Command.encode(kind: .roleGrantPermission, body: unknown)).error == .malformed)
    }

    @Test func theRoleRootShowsAllKeys() {
        let machine = Machine()
        #expect(machine.state.auth.permissions(ofRole: "root") == nil)
        machine.apply(Command.roleAdd("root"))
        #expect(machine.state.auth.permissions(ofRole: "root") == [AuthPermission(.readWrite, "", "\0")])
    }

    // MARK: Logging in

    @Test func aUserWithoutPasswordNeverGetsOne() {
        let machine = Machine()
        machine.enableAuth()
        machine.apply(Command.userAdd("u", passwordHash: "", caller: machine.root))
        #expect(machine.state.auth.users["u"]?.hasPassword == false)
        let change = Command.userChangePassword("u", passwordHash: "h", caller: machine.root)
        #expect(machine.apply(change).error == nil)
        #expect(machine.state.auth.users["u"]?.hasPassword == false)
        let login = Command.authenticate("u", token: "t", revision: machine.state.auth.revision)
        #expect(machine.apply(login).error == .authenticationFailed)
    }

    @Test func theSameHashAgainEndsNoSession() {
        let machine = Machine()
        machine.enableAuth()
        let change = { machine.apply(Command.userChangePassword("root", passwordHash: "i", caller: machine.root)) }
        #expect(change().effect == .authChanged(AuthChange(kind: .userChangePassword, name: "root")))
        let before = machine.state.auth
        let again = change()
        #expect(again.error == nil && again.effect == ApplyEffect.none)
        #expect(machine.state.auth == before)
    }

    @Test func aPlainPasswordIsNotTakenFromTheLog() {
        let machine = Machine()
        let request: [UInt8] = [10, 1, 117, 18, 1, 112]
        #expect(machine.apply(Command.encode(kind: .userAdd, body: request)).error == .malformed)
        #expect(machine.state.auth.users.isEmpty)
    }

    @Test func aTokenIsGivenForThePasswordAsItIsNow() throws {
        let machine = Machine()
        let revision = { machine.state.auth.revision }
        let early = Command.authenticate("root", token: "t", revision: revision())
        #expect(machine.apply(early).error == .authNotEnabled)
        machine.enableAuth()
        let result = machine.apply(Command.authenticate("root", token: "t", revision: revision()))
        #expect(result.body == [18, 1, 116])
        #expect(result.effect == .authenticated(user: "root", token: "t"))
        let checked = revision()
        let change = machine.apply(Command.userChangePassword("root", passwordHash: "i", caller: machine.root))
        #expect(change.effect == .authChanged(AuthChange(kind: .userChangePassword, name: "root")))
        #expect(machine.apply(Command.authenticate("root", token: "u", revision: checked)).error == .authRevisionOld)
        let stranger = Command.authenticate("x", token: "u", revision: revision())
        #expect(machine.apply(stranger).error == .authenticationFailed)
    }

    // MARK: Backend

    @Test func usersAndRolesSurviveARestartAndASnapshot() throws {
        let machine = Machine()
        machine.add(user: "näme", AuthPermission(.readWrite, "a", "c"), AuthPermission(.read, "x"))
        machine.apply(Command.userAdd("gone", passwordHash: "h"))
        machine.commit()
        machine.apply(Command.userDelete("gone"))
        machine.apply(Command.userAdd("none", passwordHash: ""))
        machine.enableAuth()
        let restarted = try machine.restarted()
        #expect(restarted.state.auth == machine.state.auth)
        #expect(restarted.state.stateHash() == machine.state.stateHash())
        #expect(restarted.state.freeze() == nil)
        #expect(restarted.state.auth.permissions(of: "näme")?.allows(.write, "b") == true)
        #expect(restarted.backend.buckets[.authUsers]?.keys.map { text($0) }.sorted() == ["none", "näme", "root"])

        let other = Machine()
        other.add(user: "old", AuthPermission(.read, "a"))
        try other.install(from: restarted)
        #expect(other.state.auth == machine.state.auth)
        for bucket in [StateBucket.auth, .authUsers, .authRoles] {
            restarted.backend.forEach(in: bucket) { key, value in
                #expect(StoredState.isSound(bucket, key, value))
                #expect(
                    bucket == .auth || !StoredState.isSound(bucket, key, UnsafeRawBufferPointer(rebasing: value[1...])))
            }
        }
    }
}
