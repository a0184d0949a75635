import MoonraftModuleKit
import MoonraftServer
import MoonraftStateMachine
import MoonraftTOML
import Testing

@testable import MoonraftReplicatedSettings
@testable import MoonraftSettings
@testable import MoonraftSettingsFixture

private let table = SettingTable(allModules)

extension Trait where Self == ConditionTrait {
    /// The settings that can do the most harm are those of backups, which another module adds.
    fileprivate static var needsBackups: Self { .enabled(if: table.byKey["backup.folder"] != nil) }
}

extension SettingsInUse {
    fileprivate subscript(key: String) -> Setting.Value? { table.byKey[key]?.read(configuration) }
}

private let oldKey = "age18mg4nytrp3zazhl53yvzm6rnjwwhhjayml92rjngf2hvyyy7aeps4cs3yd"
private let newKey = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
private let folder = "backup.folder = '/archive'\n"

private func encrypted(for key: String) -> String { folder + "backup.recipients = ['\(key)']\n" }

/// - Parameter text: lines of the form `KEY = VALUE`.
private func proposed(_ text: String) throws -> ProposedSettings {
    try ProposedSettings(
        text.split(separator: "\n").map { line in
            let parts = line.split(separator: " = ").map(String.init)
            return (key: parts[0], text: parts[1], location: "here")
        }, table: table)
}

private func member(_ file: String = "", applied: String = "", isRestored: Bool = false) throws -> SettingsInUse {
    var records = NamedRecords()
    try records.apply(proposed(applied).replicated)
    if isRestored { records.markAsRestored() }
    let own = try table.load(file)
    return SettingsInUse(own: own, applied: own.overrides(in: records))
}

@Suite struct AppliedSettingsTests {
    @Test func anAppliedValueOverridesTheFile() throws {
        let file = "storage.quota = '8GiB'\nlimits.max-txn-ops = 7"
        let inUse = try member(file, applied: "storage.quota = '1GiB'")
        #expect(inUse.configuration.storage.quotaBytes == 1 << 30)
        #expect(inUse.loaded.origin(of: "storage.quota") == .applied(1))
        #expect(inUse.configuration.limits.maxTransactionOperations == 7)
    }

    @Test func anAppliedRetentionIsNotReadInTheModeOfTheMembersFile() throws {
        let inUse = try member("compaction.auto-mode = 'revision'", applied: "compaction.auto-retention = 1")
        #expect(inUse.configuration.automaticCompaction == .periodic(.seconds(3600)))
    }

    @Test(
        .needsBackups,
        arguments: [
            ("storage.quota = '1GiB'", "storage.quota = 1073741824"),
            ("compaction.auto-retention = 1", "compaction.auto-retention = '60m'"),
            ("fairness.user-weights = ['a=2', 'b=0.5']", "fairness.user-weights = ['b=0.50', 'a=2.0']"),
            ("backup.folder = 'archive/default'", "backup.folder = './archive/{name}/'"),
            ("raft.election-timeout = '2s'", "raft.election-timeout = '2000ms'"),
        ])
    func theSameValueInOtherWordsIsNoDifference(file: String, applied: String) throws {
        let after = try member(file, applied: applied)
        #expect(try member(file).changes(to: after.configuration).isEmpty)
        #expect(try after.remainingDifferences(from: proposed(applied)).isEmpty)
    }

    @Test func whatAnApplyCannotChangeIsNamed() throws {
        let remaining = try member("storage.quota = '1GiB'").remainingDifferences(from: proposed("log.level = 'debug'"))
        #expect(remaining.map(\.key) == ["storage.quota", "log.level"])
        #expect(remaining.map(\.obstacle) == [.omitted, .notReplicated])
    }

    @Test(arguments: [
        "storage.qouta = 1", "storage.quota = 'much'", "backup.s3-endpoint = 'https://user:secret@host'",
        "backup.recipients = ['AGE-SECRET-KEY-1']", "fairness.user-weights = ['a']", "compaction.auto-retention = 'x'",
        "backup.folder = 's3://user:sec/ret@bucket'",
        "compaction.auto-mode = 'revision'\ncompaction.auto-retention = '1h'",
    ])
    func aWrongValueOrASecretIsRejected(line: String) {
        #expect(throws: ConfigurationError.self) { try proposed(line).check(on: table.load("")) }
    }

    @Test(.needsBackups) func aMemberThatCannotUseOneValueUsesTheOthersAndSaysSo() throws {
        let inUse = try member(folder, applied: "backup.folder = '/archive/{index}'\nstorage.quota = '8GiB'")
        #expect(inUse.configuration.storage.quotaBytes == 8 << 30)
        #expect(inUse["backup.folder"] == .string("/archive"))
        #expect(inUse.version == 0 && inUse.problems.count == 1)
    }

    @Test func aQuotaNeverOutgrowsTheMap() throws {
        #expect(try member(applied: "storage.quota = '32GiB'").problems.isEmpty)
        let inUse = try member(applied: "storage.quota = '33GiB'")
        #expect(inUse.configuration.storage.quotaBytes == 32 << 30 && inUse.problems.count == 1)
    }

    @Test(.needsBackups) func aChartsMemberNeitherAcceptsNorUsesAppliedSettings() throws {
        let file = "cluster.allow-apply = false"
        #expect(throws: ConfigurationError.self) { try proposed("backup.keep = 1").check(on: table.load(file)) }
        #expect(try member(file, applied: "backup.keep = 1")["backup.keep"] == .integer(24))
    }

    @Test(
        .needsBackups,
        arguments: [
            "storage.quota = '1MiB'", "compaction.auto-retention = '1s'", "compaction.auto-mode = 'revision'",
            "compaction.quota-percent = 1", "compaction.quota-retention = 7", "backup.keep = 1",
            "backup.interval = '1s'",
            "backup.retention = '72h'", "backup.recipients = ['\(newKey)']",
        ])
    func aFileThatCanHarmTheOthersAppliesAndDoctorComparesIt(line: String) throws {
        let usual = folder + (line.contains("auto-mode") ? "compaction.auto-retention = 5\n" : "")
        let key = String(line.prefix { $0 != " " })
        let odd = try member(usual + line)
        #expect(try odd.configuration == table.load(usual + line).configuration)
        #expect(try odd.intended.comparedTexts[key] != member(usual).intended.comparedTexts[key])
    }

    @Test(
        .needsBackups,
        arguments: [("backup.retention", "'30d'"), ("backup.keep", "99"), ("compaction.auto-retention", "'7d'")])
    func leavingOutALongerRetentionMustBeConfirmed(key: String, value: String) throws {
        let file = folder + "compaction.auto-retention = '1h'"
        let (short, long) = try (member(file), member(file, applied: "\(key) = \(value)"))
        #expect(long.risks(of: short, named: [], databaseBytes: 0).map { $0.hasPrefix(key) } == [true])
        #expect(long.risks(of: short, named: [key], databaseBytes: 0).isEmpty)
        #expect(short.risks(of: long, named: [], databaseBytes: 0).isEmpty)
    }

    @Test(.needsBackups) func aRestoredCopyKeepsItsQuotaButLeavesTheArchiveAlone() throws {
        let copy = try member(applied: folder + "storage.quota = '8GiB'", isRestored: true)
        #expect(copy.configuration.storage.quotaBytes == 8 << 30)
        #expect(copy["backup.folder"] == .string("") && copy.problems.count == 1)
    }

    @Test(.needsBackups) func aRestoreBringsBackNeitherOldRecipientsNorPlainText() throws {
        func restored(_ file: String) throws -> SettingsInUse {
            try member(file, applied: encrypted(for: oldKey), isRestored: true)
        }
        #expect(try restored(encrypted(for: oldKey)).problems.isEmpty)
        #expect(try restored(encrypted(for: newKey))["backup.recipients"] == .strings([newKey]))
        #expect(try restored(folder)["backup.folder"] == .string(""))
        #expect(try restored(folder).risks(of: member(folder), named: [], databaseBytes: 0).count == 1)
    }

    @Test(.needsBackups) func changesThatEndangerBackupsOrWritesMustBeConfirmed() throws {
        func risks(_ applied: String, named: Set<String> = []) throws -> [String] {
            try member(applied: encrypted(for: newKey)).risks(
                of: member(applied: applied), named: named, databaseBytes: 2 << 20)
        }
        #expect(try risks("") == ["it would make no more backups"])
        #expect(try risks(folder) == ["its backups would no longer be encrypted"])
        #expect(try risks(encrypted(for: oldKey)) == ["backup.recipients would return to an earlier value"])
        #expect(try risks(encrypted(for: oldKey), named: ["backup.recipients"]).isEmpty)
        #expect(try risks(encrypted(for: newKey) + "storage.quota = '2MiB'").count == 1)
        #expect(try risks(encrypted(for: newKey) + "storage.quota = '3MiB'").isEmpty)
    }
}
