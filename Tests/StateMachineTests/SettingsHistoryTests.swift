import Testing

@testable import MoonraftStateMachine

@Suite struct SettingsHistoryTests {
    private let machine = Machine()

    @discardableResult
    private func apply(_ number: UInt64, message: String = "") -> ApplyResult {
        var version = SettingsVersion()
        version.number = number
        version.message = message
        version.values = ["storage.quota": "\(number)", "backup.keep": "3"]
        return machine.apply(Command.encode(kind: .settings, body: version.encoded))
    }

    @Test func ofTwoVersionsWithOnePredecessorOnlyTheFirstIsStored() {
        #expect(apply(1, message: "first").effect == .settingsChanged)
        #expect(apply(1, message: "second").error == .settingsOutdated)
        #expect(apply(3).error == .settingsOutdated)
        #expect(machine.state.settings.versions.map(\.message) == ["first"])
    }

    @Test func theHistoryIsBounded() {
        for number in 1...21 as ClosedRange<UInt64> { apply(number) }
        #expect(apply(22, message: String(repeating: "x", count: SettingsHistory.maxVersionBytes)).error == .malformed)
        #expect(machine.state.settings.versions.map(\.number) == Array(2...21))
    }

    @Test func settingsSurviveARestartAndCountInTheHash() throws {
        let before = machine.state.runningHash
        apply(1)
        #expect(machine.state.runningHash != before)
        let restarted = try machine.restarted()
        #expect(restarted.state.settings.current.values == ["storage.quota": "1", "backup.keep": "3"])
        #expect(restarted.state.stateHash() == machine.state.stateHash())
    }
}
