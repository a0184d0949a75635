// Property: nobody loses a lease through a key that a script adds, and nobody keeps one without permissions.

import MoonraftKVCodec
import MoonraftMVCC
import Testing

@testable import MoonraftStateMachine

@Suite struct LeaseAccessTests {
    private let machine = Machine()

    init() {
        machine.enableAuth()
        for user in ["ann", "bob"] {
            machine.add(user: user, AuthPermission(.readWrite, user + "/", user + "0"))
        }
    }

    /// A put of the user's own key, to which a script adds a key with lease 7.
    private func put(by user: AuthName, _ key: String, lease: Int64) -> ApplyError? {
        let entry = Command.encode(kind: .put, body: Put(key, "", lease: lease).message, caller: machine.caller(user))
        var write = AddedWrite(author: "p", key: bytes("index/" + key), value: [], lease: 7)
        write.cause = AttachmentCause(user: user.text, key: bytes(key))
        return machine.apply(entry) { $0.writes = [write] }.error
    }

    @Test func aKeyOfAScriptCountsAsTheKeyThatCausedIt() throws {
        machine.apply(Command.leaseGrant(id: 7, ttlSeconds: 60, caller: machine.root))
        #expect(put(by: "ann", "ann/a", lease: 7) == nil)
        let next = try machine.restarted()
        #expect(next.keys(ofLease: 7) == ["ann/a", "index/ann/a"])
        #expect(next.state.mayUse(lease: 7, by: "ann") && !next.state.mayUse(lease: 7, by: "bob"))
    }

    @Test func aScriptCannotAttachAKeyToALeaseThatItsCallerMayNotUse() {
        machine.apply(Command.leaseGrant(id: 7, ttlSeconds: 60, caller: machine.caller("ann")))
        machine.put(Put("ann/lock", "", lease: 7), as: machine.caller("ann"))
        #expect(put(by: "bob", "bob/b", lease: 0) == .permissionDenied)
        #expect(machine.keys(ofLease: 7) == ["ann/lock"])
    }

    /// A member that has restarted must decide like one that has seen the earlier requests.
    @Test(arguments: [1, 20]) func aUserLosesALeaseThatHasOnlyTheKeysOfScriptsLeft(keys: Int) throws {
        machine.apply(Command.leaseGrant(id: 7, ttlSeconds: 60, caller: machine.root))
        for number in 0..<keys { #expect(put(by: "ann", "ann/\(number)", lease: 7) == nil) }
        #expect(machine.state.mayUse(lease: 7, by: "ann") && !machine.state.mayUse(lease: 7, by: "bob"))
        #expect(machine.delete(Delete("ann/", "ann0"), as: machine.root).error == nil)
        #expect(machine.keys(ofLease: 7).count == keys && !machine.state.mayUse(lease: 7, by: "ann"))
        #expect(try !machine.restarted().state.mayUse(lease: 7, by: "ann"))
    }

    @Test func theRecordOfALeaseDoesNotGrowWithTheKeysOfScripts() {
        var keys = ScriptKeys()
        let changes = (0..<10_000).count { number in
            keys.add(bytes((number % 2 == 0 ? "by-city/" : "by-name/") + String(number)), by: "p", for: nil)
        }
        #expect(changes < 50 && keys.groups.count == 1)
        let all = Set(["by-city/2", "by-name/9999", "by-hand"].map { HashedKey(bytes: bytes($0)) })
        #expect(keys.guarded(all, for: "ann") == [HashedKey(bytes: bytes("by-hand"))])
    }

    @Test func aLeaseWithOnlyTheKeyOfAJobIsNotOpenToEverybody() {
        machine.apply(Command.leaseGrant(id: 7, ttlSeconds: 60, caller: machine.caller("ann")))
        machine.apply(Command.encode(kind: .txn, origin: .plugin, body: [])) {
            $0.writes = [AddedWrite(author: "p", key: bytes("index/a"), value: [], lease: 7)]
        }
        #expect(machine.state.mayUse(lease: 7, by: "ann") && !machine.state.mayUse(lease: 7, by: "bob"))
    }

    @Test func anOwnerWhoLosesThePermissionForAKeyLosesTheLease() throws {
        machine.grant(AuthPermission(.readWrite, "other"), to: "ann")
        machine.apply(Command.leaseGrant(id: 7, ttlSeconds: 60, caller: machine.caller("ann")))
        machine.put(Put("ann/lock", "", lease: 7), as: machine.caller("ann"))
        machine.put(Put("foreign", "", lease: 7), as: machine.root)
        machine.apply(Command.roleRevokePermission(key: bytes("other"), from: "ann", caller: machine.root))
        #expect(machine.state.mayUse(lease: 7, by: "ann"))
        machine.grant(AuthPermission(.readWrite, "other"), to: "ann")
        machine.apply(
            Command.roleRevokePermission(key: bytes("ann/"), rangeEnd: bytes("ann0"), from: "ann", caller: machine.root)
        )
        #expect(try !machine.restarted().state.mayUse(lease: 7, by: "ann"))
    }
}
