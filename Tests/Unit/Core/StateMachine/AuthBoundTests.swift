// Property: each rule about users and roles holds exactly up to its bound, and no further. Method: a case on each side.

import MoonraftKVCodec
import Testing

@testable import MoonraftStateMachine

@Suite struct AuthBoundTests {
    private let machine = Machine()

    @Test func aNameMayHaveFiveHundredElevenBytes() {
        let longest = String(repeating: "n", count: 511)
        let tooLong = String(repeating: "ä", count: 256)
        #expect(machine.apply(Command.userAdd(longest, passwordHash: "h")).error == nil)
        #expect(machine.apply(Command.roleAdd(longest)).error == nil)
        #expect(machine.apply(Command.userAdd(tooLong, passwordHash: "h")).error == .nameTooLong)
        #expect(machine.apply(Command.roleAdd(tooLong)).error == .nameTooLong)
    }

    @Test func twoEncodingsOfALetterAreTwoNames() {
        for name in ["\u{E4}", "a\u{308}"] {
            #expect(machine.apply(Command.userAdd(name, passwordHash: "h")).error == nil)
        }
        #expect(machine.state.auth.sortedUsers.map(\.name.text.utf8.count) == [3, 2])
        #expect(AuthName("\u{E4}") != AuthName("a\u{308}"))
    }

    @Test func onlyTheRoleRootOfTheUserRootIsProtected() {
        machine.enableAuth()
        machine.add(user: "u")
        for (role, user) in [("root", "u"), ("u", "root")] {
            machine.apply(Command.userGrantRole(role, to: user, caller: machine.root))
            let result = machine.apply(Command.userRevokeRole(role, from: user, caller: machine.root))
            #expect(
                result.effect
                    == .authChanged(AuthChange(kind: .userRevokeRole, name: AuthName(user), role: AuthName(role))))
        }
    }

    @Test func aSessionIsValidFromTheRevisionOfItsPasswordOn() {
        machine.enableAuth()
        for (change, hash) in zip([Command.userAdd, Command.userChangePassword], ["h", "i"]) {
            machine.apply(change("u", hash, machine.root))
            let revision = machine.state.auth.revision
            #expect(
                machine.apply(Command.authenticate("u", token: "t", revision: revision - 1)).error == .authRevisionOld)
            // A change that is about somebody else ends nothing.
            machine.apply(Command.roleAdd("r\(revision)", caller: machine.root))
            #expect(machine.apply(Command.authenticate("u", token: "t", revision: revision)).error == nil)
            #expect(machine.apply(Command.authenticate("u", token: "", revision: revision)).error == .malformed)
        }
    }

    @Test func aPasswordCannotBeChangedToNone() {
        machine.add(user: "u")
        #expect(machine.apply(Command.userChangePassword("u", passwordHash: "")).error == .malformed)
        #expect(machine.state.auth.users["u"]?.passwordHash == "hash of u")
    }

    @Test func onlyADeletionOrANewPasswordEndsSessions() {
        #expect(
            Set(Command.Kind.allCases.filter { AuthChange(kind: $0).endsSessions }) == [
                .userDelete, .userChangePassword,
            ])
    }

    @Test func accessToALeaseEndsWithAccessToItsKeys() {
        machine.enableAuth()
        machine.add(user: "u", AuthPermission(.write, "a"), AuthPermission(.read, "a", "b"))
        machine.apply(Command.leaseGrant(id: 1, ttlSeconds: 60, caller: machine.root))
        machine.put(Put("a", lease: 1), as: machine.root)
        #expect(machine.state.mayUse(lease: 1, by: "u"))
        machine.apply(Command.roleRevokePermission(key: bytes("a"), from: "u", caller: machine.root))
        #expect(!machine.state.mayUse(lease: 1, by: "u"))
        machine.grant(AuthPermission(.write, "b"), to: "u")
        let nested = Txn(then: [.txn(Txn(then: [.put(Put("b", lease: 1))]))])
        #expect(machine.txn(nested, as: machine.caller("u")).error == .permissionDenied)
    }

    @Test func anOwnerKeepsItsLeaseWhenItsRoleOfTheSameNameGoes() {
        machine.enableAuth()
        machine.add(user: "u")
        // An owner that may write nothing loses the use of its lease.
        machine.add(user: "writer", AuthPermission(.write, "b"))
        machine.apply(Command.userGrantRole("writer", to: "u", caller: machine.root))
        machine.apply(Command.leaseGrant(id: 1, ttlSeconds: 60, caller: machine.caller("u")))
        machine.put(Put("a", lease: 1), as: machine.root)
        machine.apply(Command.roleDelete("u", caller: machine.root))
        machine.apply(Command.userChangePassword("u", passwordHash: "new", caller: machine.root))
        #expect(machine.state.mayUse(lease: 1, by: "u"))
    }

    @Test func aChangedOrDeletedRoleIsSoAfterARestart() throws {
        machine.add(user: "u", AuthPermission(.read, "a"))
        machine.add(user: "v", AuthPermission(.read, "a"))
        machine.commit()
        machine.grant(AuthPermission(.write, "a"), to: "u")
        machine.apply(Command.roleDelete("v"))
        #expect(try machine.restarted().state.auth == machine.state.auth)
    }
}
