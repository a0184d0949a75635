import Testing

@testable import MoonraftStateMachine

@Suite struct InitialUsersTests {
    private let machine = Machine()
    private let file = [
        Command.userAdd("root", passwordHash: "old"), Command.userGrantRole("root", to: "root"),
        Command.userAdd("web", passwordHash: "old"),
    ]

    @Test func aNewClusterGetsAllOfThemInOneStep() throws {
        #expect(machine.apply(Command.initialUsers(file + [Command.authEnable()])).error == nil)
        let auth = try machine.restarted().state.auth
        #expect(auth.isEnabled && auth.sortedUsers.map(\.name) == ["root", "web"])
    }

    @Test(arguments: [Command.userGrantRole("missing", to: "web"), Command.leaseRevoke(id: 1), []])
    func oneWrongStepLeavesTheClusterWithoutAny(step: [UInt8]) {
        #expect(machine.apply(Command.initialUsers(file + [step])).error != nil)
        #expect(machine.state.auth == AuthState())
    }

    @Test func anOldFileBringsBackNoDeletedUserEvenIfNoneIsLeft() throws {
        _ = machine.apply(Command.initialUsers(file))
        for name in ["web", "root"] { #expect(machine.apply(Command.userDelete(name)).error == nil) }
        let restarted = try machine.restarted()
        #expect(restarted.apply(Command.initialUsers(file)).error == .userExists)
        #expect(restarted.state.auth.users.isEmpty)
    }
}
