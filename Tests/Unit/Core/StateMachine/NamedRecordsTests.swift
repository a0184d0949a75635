import Testing

@testable import MoonraftStateMachine

@Suite struct NamedRecordsTests {
    private let machine = Machine()

    @discardableResult
    private func write(_ value: [UInt8], to name: String) -> ApplyResult {
        machine.apply(Command.record(replacing: machine.state.namedRecords[name], with: value))
    }

    @Test func ofTwoWritersThatHaveReadTheSameVersionOnlyTheFirstSucceeds() {
        let read = machine.state.namedRecords["a"]
        #expect(machine.apply(Command.record(replacing: read, with: [1])).effect == .recordChanged)
        #expect(machine.apply(Command.record(replacing: read, with: [2])).error == .recordOutdated)
        #expect(machine.state.namedRecords["a"].value == [1])
    }

    @Test func theirNumberAndSizeAreBounded() {
        #expect(write(Array(repeating: 0, count: NamedRecords.maxCommandBytes), to: "0").error == .malformed)
        for number in 0..<NamedRecords.maxRecords { #expect(write([1], to: "\(number)").error == nil) }
        #expect(write([1], to: "another").error == .malformed)
        #expect(write([2], to: "0").error == nil)
    }

    @Test func theyCountInTheRunningHash() {
        let before = machine.state.runningHash
        write([1], to: "a")
        #expect(machine.state.runningHash != before)
    }

    @Test func theySurviveARestart() throws {
        write([1], to: "a")
        write([2], to: "b")
        #expect(try machine.restarted().state.namedRecords == machine.state.namedRecords)
    }
}
