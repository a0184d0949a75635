import MoonraftStateMachine
import MoonraftTOML
import Testing

@testable import MoonraftSettings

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
        })
}

private func member(_ file: String = "", others: [String] = [], applied: String = "", isRestored: Bool = false) throws
    -> SettingsInUse
{
    var version = SettingsVersion()
    version.number = 1
    version.values = try proposed(applied).replicated
    version.isRestored = isRestored
    return try SettingsInUse(own: load(file), applied: version, announcements: others.map { try load($0).announcement })
}

@Suite struct AppliedSettingsTests {
    @Test func anAppliedValueOverridesTheFilesOfAllMembers() throws {
        let file = "storage.quota = '8GiB'\nlimits.max-txn-ops = 7"
        let inUse = try member(file, others: [file, file], applied: "storage.quota = '1GiB'")
        #expect(inUse.configuration.storage.quotaBytes == 1 << 30)
        #expect(inUse.loaded.origin(of: "storage.quota") == .applied(1))
        #expect(inUse.configuration.limits.maxTransactionOperations == 7)
    }

    @Test func anAppliedRetentionIsNotReadInTheModeOfTheMembersFile() throws {
        let inUse = try member("compaction.auto-mode = 'revision'", applied: "compaction.auto-retention = 1")
        #expect(inUse.configuration.compaction.automatic == .periodic(.seconds(3600)))
    }

    @Test(arguments: [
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
        #expect(throws: ConfigurationError.self) { try proposed(line).check(on: load("")) }
    }

    @Test func aMemberThatCannotUseOneValueUsesTheOthersAndSaysSo() throws {
        let inUse = try member(folder, applied: "backup.folder = '/archive/{index}'\nstorage.quota = '8GiB'")
        #expect(inUse.configuration.storage.quotaBytes == 8 << 30)
        #expect(inUse.configuration.backup.directory == "/archive")
        #expect(inUse.version == 0 && inUse.problems.count == 1)
    }

    @Test func aQuotaNeverOutgrowsTheMap() throws {
        #expect(try member(applied: "storage.quota = '32GiB'").problems.isEmpty)
        let inUse = try member(applied: "storage.quota = '33GiB'")
        #expect(inUse.configuration.storage.quotaBytes == 32 << 30 && inUse.problems.count == 1)
    }

    @Test func aChartsMemberNeitherAcceptsNorUsesAppliedSettings() throws {
        let file = "cluster.allow-apply = false"
        #expect(throws: ConfigurationError.self) { try proposed("backup.keep = 1").check(on: load(file)) }
        #expect(try member(file, applied: "backup.keep = 1").configuration.backup.keep == 24)
    }

    @Test func oneMemberThatIgnoresAppliedSettingsDoesNotLowerTheQuotaOfAll() throws {
        let file = "cluster.allow-apply = false"
        func quota(others: [String]) throws -> Int? {
            try member(file, others: others, applied: "storage.quota = '8GiB'").configuration.storage.quotaBytes
        }
        #expect(try quota(others: ["", ""]) == 8 << 30)
        #expect(try quota(others: [file, file]) == 2 << 30)
    }

    @Test(arguments: [("backup.retention", "'30d'"), ("backup.keep", "99"), ("compaction.auto-retention", "'7d'")])
    func leavingOutALongerRetentionMustBeConfirmed(key: String, value: String) throws {
        let file = folder + "compaction.auto-retention = '1h'"
        let (short, long) = try (member(file), member(file, applied: "\(key) = \(value)"))
        #expect(long.risks(of: short, named: [], databaseBytes: 0).map { $0.hasPrefix(key) } == [true])
        #expect(long.risks(of: short, named: [key], databaseBytes: 0).isEmpty)
        #expect(short.risks(of: long, named: [], databaseBytes: 0).isEmpty)
    }

    @Test func aRestoredCopyKeepsItsQuotaButLeavesTheArchiveAlone() throws {
        let copy = try member(applied: folder + "storage.quota = '8GiB'", isRestored: true)
        #expect(copy.configuration.storage.quotaBytes == 8 << 30)
        #expect(!copy.configuration.backup.isEnabled && copy.problems.count == 1)
    }

    @Test func aRestoreBringsBackNeitherOldRecipientsNorPlainText() throws {
        func restored(_ file: String) throws -> SettingsInUse {
            try member(file, applied: encrypted(for: oldKey), isRestored: true)
        }
        #expect(try restored(encrypted(for: oldKey)).problems.isEmpty)
        #expect(try restored(encrypted(for: newKey)).configuration.backup.recipients == [newKey])
        #expect(try !restored(folder).configuration.backup.isEnabled)
        #expect(try restored(folder).risks(of: member(folder), named: [], databaseBytes: 0).count == 1)
    }

    @Test func changesThatEndangerBackupsOrWritesMustBeConfirmed() throws {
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

@Suite struct SafeguardTests {
    @Test(arguments: [
        ("storage.quota = '1MiB'", ""), ("compaction.auto-retention = '1s'", ""), ("compaction.quota-percent = 1", ""),
        ("compaction.auto-retention = '1s'", "compaction.auto-mode = 'revision'\ncompaction.auto-retention = 1000"),
        (folder + "backup.keep = 1", folder), (folder, folder + "backup.retention = '72h'"),
        (folder + "backup.interval = '1s'", folder), (folder, encrypted(for: newKey)),
        (encrypted(for: oldKey), encrypted(for: newKey)),
    ])
    func oneHarmfulFileGivesWayToTheOthers(odd: String, usual: String) throws {
        let expected = try load(usual).configuration
        #expect(try member(odd, others: [usual, usual]).changes(to: expected).isEmpty)
        #expect(try member(usual, others: [odd, usual]).changes(to: expected).isEmpty)
        #expect(try member(odd, others: [usual, usual]).intended.comparedTexts != expected.comparedTexts)
    }

    @Test func aMemberFollowsTheMedianButNeverBelowItsOwnValue() throws {
        func gibibytes(_ own: Int, _ others: [Int]) throws -> Int? {
            try member("storage.quota = '\(own)GiB'", others: others.map { "storage.quota = '\($0)GiB'" })
                .configuration.storage.quotaBytes.map { $0 >> 30 }
        }
        #expect(try gibibytes(1, [2]) == 2)
        #expect(try gibibytes(1, [1, 8]) == 1)
        #expect(try gibibytes(1, [5, 2, 4, 3]) == 3)
        #expect(try gibibytes(8, [1, 1]) == 8)
    }

    @Test func withoutAMajorityAllRecipientsCanReadTheArchive() throws {
        let inUse = try member(encrypted(for: oldKey), others: [encrypted(for: newKey)])
        #expect(inUse.configuration.backup.recipients == [oldKey, newKey])
    }

    @Test func recipientsDoNotSpreadToAnotherArchiveThatIsPlain() throws {
        let (old, new) = (encrypted(for: oldKey), "backup.folder = '/plain'")
        for others in [[old], [old, old]] {
            let first = try member(new, others: others)
            #expect(!first.configuration.backup.isEnabled && first.encryptionProblem != nil)
        }
        #expect(try member(new, others: [new, old]).configuration.backup == load(new).configuration.backup)
        #expect(try member("backup.folder = '/archive/'", others: [old]).configuration.backup.recipients == [oldKey])
    }

    @Test func membersWithoutBackupsHaveNoSayInThem() throws {
        #expect(try member(folder + "backup.keep = 1", others: ["", ""]).configuration.backup.keep == 1)
    }
}

@Suite struct ReloadedSettingsTests {
    @Test func eachValueOfTheFileIsInUseOrHasAReason() throws {
        var own = try load("", ["--max-txn-ops=9"])
        let latest = try load(
            "cluster.initial-token = 'x'\nraft.pre-vote = false\nstorage.quota = '8GiB'\nlimits.max-txn-ops = 5",
            ["--max-txn-ops=9"])
        func unused() -> [String] {
            SettingsInUse(own: own, applied: SettingsVersion(), announcements: []).unusedValues(of: latest, own: own)
                .map { "\($0.key) \($0.obstacle?.rawValue ?? "")" }
        }
        #expect(unused().contains("storage.quota waits for SIGHUP"))
        own.reload(from: latest)
        #expect(own.configuration.storage.quotaBytes == 8 << 30)
        #expect(unused() == ["raft.pre-vote waits for a restart", "limits.max-txn-ops is overridden"])
    }

    @Test func checkWarnsOfAFlagThatGivesOneMemberItsOwnValueOfTheCluster() throws {
        let file =
            "cluster.member = [{ name = 'a', peer-urls = ['http://127.0.0.1:1'], client-urls = ['http://127.0.0.1:2'] }]"
        func warnings(_ flag: String) throws -> [String] {
            try ConfigurationReview(of: load(file, ["--member=a", flag])).run()
        }
        #expect(try warnings("--max-txn-ops=9").map { $0.contains("belongs to the cluster") } == [true])
        #expect(try warnings("--log-level=debug").isEmpty)
    }
}
