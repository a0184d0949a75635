import Testing

@testable import MoonraftReplicatedSettings
@testable import MoonraftSettings
@testable import MoonraftStateMachine

extension NamedRecords {
    /// Appends a version to `history`, by default to the current one.
    mutating func apply(
        _ values: [String: String] = [:], message: String = "", after history: SettingsHistory? = nil,
        maxRequestBytes: Int = .max
    ) throws {
        let history = history ?? SettingsHistory(self)
        var version = SettingsVersion()
        version.number = history.current.number + 1
        version.message = message
        version.values = values
        _ = try history.appending(version, maxRequestBytes: maxRequestBytes).withUnsafeBytes { try apply($0) }
    }
}

@Suite struct SettingsHistoryTests {
    @Test func ofTwoVersionsWithOnePredecessorOnlyTheFirstIsStored() throws {
        var records = NamedRecords()
        let read = SettingsHistory(records)
        try records.apply(message: "first", after: read)
        #expect(throws: ApplyError.recordOutdated) { try records.apply(message: "second", after: read) }
        #expect(SettingsHistory(records).versions.map(\.message) == ["first"])
    }

    @Test func theHistoryIsBounded() throws {
        var records = NamedRecords()
        for _ in 1...21 { try records.apply() }
        #expect(SettingsHistory(records).versions.map(\.number) == Array(2...21))
        let long = String(repeating: "x", count: 30 << 10)
        for _ in 22...41 { try records.apply(message: long) }
        #expect(SettingsHistory(records).versions.map(\.number) == Array(34...41))
        try records.apply(message: long, maxRequestBytes: 64 << 10)
        #expect(SettingsHistory(records).versions.map(\.number) == [41, 42])
    }

    @Test func theMarkOfARestoreLastsUntilTheNextVersion() throws {
        var records = NamedRecords()
        try records.apply()
        records.markAsRestored()
        #expect(SettingsHistory(NamedRecords(proto: records.proto)).record.isRestored)
        try records.apply()
        #expect(!SettingsHistory(records).record.isRestored)
    }
}
