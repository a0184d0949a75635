// Property: while authentication is on, a client's command is applied exactly when its caller may do it at that place in
// the log. Method: scenarios for each kind of command.

import MoonraftKVCodec
import Testing

@testable import MoonraftStateMachine

@Suite struct AuthApplyTests {
    /// Authentication is on. User `u` may write `a` to `m` and read `c` to `m`; `v` may read and write `x`.
    private func machine() -> Machine {
        let machine = Machine()
        machine.enableAuth()
        machine.add(user: "u", AuthPermission(.write, "a", "m"), AuthPermission(.read, "c", "m"))
        machine.add(user: "v", AuthPermission(.readWrite, "x"))
        return machine
    }

    // MARK: Callers

    @Test func aCallerStandsBetweenTagAndBody() throws {
        let caller = Caller(user: "bob", revision: 300)
        let body = Put("k", "v").message
        let entry = Command.encode(kind: .put, body: body, caller: caller)
        #expect(entry == [1, 1, 0, 2, 0xAC, 2, 3, 0x62, 0x6F, 0x62] + body)
        let tag = [UInt8](1...16)
        let tagged = Command.tagged(entry, tag: tag)
        #expect(Command.tagBytes(of: tagged).map { [UInt8]($0) } == tag)
        for entry in [entry, tagged] {
            try entry.withUnsafeBytes { bytes in
                let command = try Command.parse(bytes)
                #expect(try Caller(command.caller) == caller)
                #expect([UInt8](command.body) == body)
                #expect(Command.bodySize(of: entry) == body.count)
            }
        }
        #expect(Command.leaseRevoke(id: 7, caller: caller) == [1, 6, 0, 2, 0xAC, 2, 3, 0x62, 0x6F, 0x62, 8, 7])
    }

    @Test(arguments: [
        [], [1], [1, 2], [1, 2, 0x61], [0x80], [1, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 1, 9],
    ])
    func anIncompleteCallerIsUnknown(_ caller: [UInt8]) {
        #expect(Machine().apply([1, 1, 0, 2] + caller).error == .unknownCommand)
    }

    @Test func aCommandWithoutACallerIsRejectedWhileAuthenticationIsOn() {
        let machine = machine()
        #expect(machine.put(Put("a"), as: nil).error == .userNameEmpty)
        #expect(machine.put(Put("a"), as: machine.caller("")).error == .userNameEmpty)
        #expect(machine.put(Put("a"), as: machine.caller("nobody")).error == .permissionDenied)
        #expect(machine.store.currentRevision == 1)
        #expect(machine.put(Put("a"), origin: .core).error == nil)
        #expect(machine.put(Put("a"), origin: .plugin).error == nil)
        machine.apply(Command.authDisable(caller: machine.root))
        #expect(machine.put(Put("a"), as: nil).error == nil)
        #expect(machine.put(Put("a"), as: machine.caller("nobody")).error == nil)
    }

    @Test func aCheckCountsUntilUsersOrRolesChange() {
        let machine = machine()
        // The member that proposed it has found the right to `x`, so apply does not look again.
        let checked = machine.caller("u")
        #expect(machine.put(Put("x"), as: checked).error == nil)
        machine.apply(Command.roleAdd("other", caller: machine.root))
        #expect(machine.put(Put("x"), as: checked).error == .permissionDenied)
        #expect(machine.put(Put("b"), as: checked).error == nil)
        machine.apply(Command.userRevokeRole("u", from: "u", caller: machine.root))
        #expect(machine.put(Put("b"), as: checked).error == .permissionDenied)
        #expect(machine.put(Put("x"), as: machine.staleCaller("root")).error == nil)
    }

    @Test func aNewUserOfTheSameNameIsSomebodyElse() {
        let machine = machine()
        let old = machine.caller("u")
        machine.apply(Command.leaseGrant(id: 1, ttlSeconds: 60, caller: old))
        machine.put(Put("x", lease: 1), as: machine.root)
        #expect(machine.state.mayUse(lease: 1, by: "u"))
        machine.apply(Command.userDelete("u", caller: machine.root))
        machine.apply(Command.userAdd("u", passwordHash: "other", caller: machine.root))
        machine.apply(Command.userGrantRole("u", to: "u", caller: machine.root))
        #expect(machine.put(Put("a"), as: old).error == .sessionEnded)
        #expect(machine.put(Put("a"), as: machine.caller("u")).error == nil)
        #expect(!machine.state.mayUse(lease: 1, by: "u"))
        let caller = machine.caller("u")
        machine.apply(Command.userChangePassword("u", passwordHash: "new", caller: machine.root))
        #expect(machine.put(Put("a"), as: caller).error == .sessionEnded)
    }

    // MARK: Keys

    @Test func previousValuesNeedPermissionToRead() {
        let machine = machine()
        let user = machine.staleCaller("u")
        #expect(machine.put(Put("b"), as: user).error == nil)
        #expect(machine.put(Put("b", prevKV: true), as: user).error == .permissionDenied)
        #expect(machine.put(Put("c", prevKV: true), as: user).error == nil)
        #expect(machine.delete(Delete("a", "m"), as: user).error == nil)
        #expect(machine.delete(Delete("a", "m", prevKV: true), as: user).error == .permissionDenied)
        #expect(machine.delete(Delete("c", "m", prevKV: true), as: user).error == nil)
        #expect(machine.delete(Delete("a", "n"), as: user).error == .permissionDenied)
        #expect(machine.delete(Delete("a", "\0"), as: user).error == .permissionDenied)
    }

    @Test func allPartsOfATransactionAreChecked() {
        let machine = machine()
        let user = machine.staleCaller("u")
        func expect(_ error: ApplyError?, _ txn: Txn) { #expect(machine.txn(txn, as: user).error == error) }
        expect(
            nil,
            Txn([Compare("c", "", Outcome.equal, .version(0))], then: [.put(Put("a"))], else: [.get(Get("c", "m"))]))
        expect(.permissionDenied, Txn([Compare("b", "", Outcome.equal, .version(0))], then: []))
        expect(.permissionDenied, Txn([Compare("c", "z", Outcome.equal, .version(0))], then: []))
        expect(.permissionDenied, Txn(then: [.get(Get("b"))]))
        // The branch that does not run counts as well.
        expect(.permissionDenied, Txn(then: [], else: [.put(Put("x"))]))
        expect(.permissionDenied, Txn(then: [.txn(Txn(then: [], else: [.delete(Delete("x"))]))]))
        expect(nil, Txn(then: [.txn(Txn(then: [.delete(Delete("d"))]))]))
    }

    // MARK: External users

    private func external(_ name: AuthName, _ roles: String..., at revision: UInt64 = .max) -> Caller {
        Caller(user: name, revision: revision, externalRoles: ExternalRoles(roles))
    }

    @Test func anExternalUserHasTheRolesInItsEntry() {
        let machine = machine()
        #expect(machine.put(Put("a"), as: external("ann", "unknown", "u")).error == nil)
        #expect(machine.put(Put("a"), as: external("ann", "root")).error == nil)
        for caller in [external("ann"), external("ann", "v"), external("root"), external("u", "u")] {
            #expect(machine.put(Put("a"), as: caller).error == .permissionDenied)
        }
        let checked = external("ann", "u", at: machine.state.auth.revision)
        machine.apply(Command.roleDelete("u", caller: machine.root))
        #expect(machine.put(Put("a"), as: checked).error == .permissionDenied)
    }

    @Test func anExternalUserLosesItsLeaseWithItsRole() {
        let machine = machine()
        machine.apply(Command.leaseGrant(id: 1, ttlSeconds: 60, caller: external("ann", "u")))
        #expect(machine.put(Put("a", lease: 1), as: external("ann", "u")).error == nil)
        #expect(machine.apply(Command.leaseRevoke(id: 1, caller: external("ann", "v"))).error == .permissionDenied)
        #expect(machine.apply(Command.leaseRevoke(id: 1, caller: external("ann", "u"))).error == nil)
    }

    // MARK: Leases

    @Test func aLeaseBelongsToItsOwnerAndToWhoMayWriteItsKeys() {
        let machine = machine()
        machine.apply(Command.leaseGrant(id: 1, ttlSeconds: 60, caller: machine.caller("v")))
        // Without keys it is free.
        #expect(machine.state.mayUse(lease: 1, by: "u"))
        #expect(machine.put(Put("a", lease: 1), as: machine.caller("u")).error == nil)
        // The key of another user does not stop the owner.
        #expect(machine.state.mayUse(lease: 1, by: "v"))
        #expect(machine.put(Put("x", lease: 1), as: machine.caller("v")).error == nil)
        // Now the other user could delete the owner's key with the lease.
        for caller in [machine.caller("u"), machine.staleCaller("u")] {
            #expect(machine.put(Put("b", lease: 1), as: caller).error == .permissionDenied)
            #expect(machine.txn(Txn(then: [], else: [.put(Put("b", lease: 1))]), as: caller).error == .permissionDenied)
            #expect(machine.apply(Command.leaseRevoke(id: 1, caller: caller)).error == .permissionDenied)
        }
        #expect(!machine.state.mayUse(lease: 1, by: "u"))
        #expect(machine.state.mayUse(lease: 1, by: "root"))
        #expect(machine.state.mayUse(lease: 2, by: "u"))
        #expect(!machine.state.mayUse(lease: 1, by: "nobody"))
        #expect(machine.apply(Command.leaseRevoke(id: 2, caller: machine.caller("u"))).error == .leaseNotFound)
        #expect(machine.apply(Command.leaseRevoke(id: 1, caller: machine.caller("v"))).error == nil)
        #expect(machine.keys(ofLease: 1) == ["none"])
    }

    /// A look at all keys for every new one would take too long here.
    @Test func manyKeysOfAnotherUsersLeaseAreCheap() {
        let machine = machine()
        machine.apply(Command.leaseGrant(id: 1, ttlSeconds: 60, caller: machine.root))
        let user = machine.caller("u")
        let elapsed = cpuTime {
            for number in 0..<5_000 { machine.put(Put("b\(number)", lease: 1), as: user) }
        }
        #expect(machine.keys(ofLease: 1).count == 5_000)
        #expect(elapsed < .seconds(10))
        // What was found out about the user ends with the first key of somebody else.
        machine.put(Put("x", lease: 1), as: machine.root)
        #expect(machine.put(Put("b", lease: 1), as: user).error == .permissionDenied)
        machine.apply(Command.encode(kind: .deleteRange, body: Delete("x").message, caller: machine.root))
        #expect(machine.put(Put("b", lease: 1), as: user).error == nil)
        let txn = Txn(then: [.put(Put("x", lease: 1))])
        #expect(machine.txn(txn, as: machine.root).error == nil)
        #expect(machine.put(Put("c", lease: 1), as: user).error == .permissionDenied)
    }

    @Test func anExpiredLeaseEndsWithoutACaller() {
        let machine = machine()
        machine.apply(Command.leaseGrant(id: 1, ttlSeconds: 60, caller: machine.caller("u")))
        machine.put(Put("a", lease: 1), as: machine.caller("u"))
        #expect(machine.revoke(1).error == .userNameEmpty)
        #expect(machine.revoke(1, expired: true).error == nil)
    }

    @Test func theOwnerSurvivesARestartAndOldLeasesHaveNone() throws {
        let machine = machine()
        machine.apply(Command.leaseGrant(id: 1, ttlSeconds: 60, caller: machine.caller("v")))
        machine.put(Put("a", lease: 1), as: machine.caller("u"))
        machine.commit()
        let record = machine.backend.buckets[.lease]?[[0, 0, 0, 0, 0, 0, 0, 1]]
        #expect(record == [8, 1, 16, 60, 42, 1, 0x76])
        // As written before there were owners.
        machine.backend.put(.lease, [0, 0, 0, 0, 0, 0, 0, 2], [8, 2, 16, 60])
        let next = try machine.restarted()
        #expect(next.state.mayUse(lease: 1, by: "v"))
        #expect(next.state.mayUse(lease: 2, by: "v"))
        next.put(Put("a", lease: 2), as: next.caller("u"))
        #expect(!next.state.mayUse(lease: 2, by: "v"))
    }

    /// Otherwise the next user of that name would own the lease.
    @Test func aDeletedOwnerIsStillForgottenAfterARestart() throws {
        let machine = machine()
        machine.apply(Command.leaseGrant(id: 1, ttlSeconds: 60, caller: machine.caller("v")))
        machine.put(Put("a", lease: 1), as: machine.caller("u"))
        machine.commit()
        machine.apply(Command.userDelete("v", caller: machine.root))
        machine.commit()
        let next = try machine.restarted()
        next.apply(Command.userAdd("v", passwordHash: "other", caller: next.root))
        next.apply(Command.userGrantRole("v", to: "v", caller: next.root))
        #expect(!next.state.mayUse(lease: 1, by: "v"))
    }

    // MARK: Other commands

    @Test(arguments: Command.Kind.allCases)
    func everyCommandNeedsItsPermission(_ kind: Command.Kind) {
        let machine = machine()
        func error(_ caller: Caller?, body: [UInt8] = []) -> ApplyError? {
            machine.apply(Command.encode(kind: kind, body: body, caller: caller)).error
        }
        let user = machine.staleCaller("u")
        switch kind.requiredPermission {
        case .none: #expect(error(nil) == .authenticationFailed)
        case .anyUser, .lease:
            #expect(error(nil) == .userNameEmpty)
            #expect(error(user) == .leaseNotFound)
        case .keys:
            #expect(error(nil) == .userNameEmpty)
            if kind == .txn { #expect(error(user) == nil) } else { #expect(error(user) == .permissionDenied) }
        case .alarm:
            #expect(error(nil) == .userNameEmpty)
            #expect(error(user) == nil)
            #expect(error(user, body: [8, 2, 24, 1]) == .permissionDenied)
            #expect(error(machine.root, body: [8, 2, 24, 1]) == nil)
        case .root:
            #expect(error(nil) == .userNameEmpty)
            #expect(error(user) == .permissionDenied)
            #expect(error(machine.staleCaller("root")) != .permissionDenied)
        }
    }
}
