import MoonraftStateMachine
import Testing

@testable import MoonraftArchive
@testable import MoonraftCryptography
@testable import MoonraftTestBasics

/// How `ChangeShipper` and `BaseBackups` keep the archive of one timeline in order.
struct ChangeShipperTests {
    private let stopWarning = "the last changes may not be archived"

    @Test func aStopMergesTheSmallObjectsAndTheyExpireWithTheirBase() throws {
        let member = try ArchivingMember.withBase()
        for number in 2...5 { try member.archive("key", "\(number)") }
        member.stop()
        try waitFor { member.store.changes.count == 1 }
        let merged = member.store.changes[0]
        #expect(try member.store.keys(at: .revision(3)) == ["key": "3"])
        #expect(member.warnings(with: stopWarning).isEmpty)

        try member.start()
        try member.archive("key", "6")
        try member.backUp()
        #expect(try member.store.windows() == [1...6], "a restart leaves no gap")
        try member.backUp()
        #expect(try member.store.windows() == [6...6] && !member.store.changes.contains(merged))
    }

    @Test func aBaseBackupAheadOfTheChangesIsAWindowOfItsOwnUntilTheyArrive() throws {
        let member = try ArchivingMember.withBase()
        try member.put("key")
        try member.backUp()
        #expect(try member.store.windows() == [1...1, 2...2])
        #expect(try member.store.keys() == ["key": "1"])

        try member.restart()
        try member.ship()
        #expect(try member.store.windows() == [1...2] && member.warnings(with: "has a gap").isEmpty)
    }

    @Test func aRestartWaitsForTheRestOfTheInterval() throws {
        let member = try ArchivingMember.withBase()
        let made = member.second
        try member.restart()
        member.pass(seconds: member.options.intervalSeconds - 1)
        try member.backUpIfDue()
        #expect(try member.statistics.lastTime == made && member.store.bases.count == 1)
        member.pass(seconds: 1)
        try member.backUpIfDue()
        #expect(member.store.bases.count == 2)
    }

    @Test func newRecipientsGetABaseBackupAtOnceAndNeedNoOldKey() throws {
        let (old, new) = (AgeIdentity(), AgeIdentity())
        let member = try ArchivingMember { $0.options.recipients = [AgeRecipient(of: old)] }
        try member.backUp()
        try member.archive("early")
        member.options.recipients = [AgeRecipient(of: new)]
        try member.restart()
        try member.backUpIfDue()
        try member.archive("late")
        #expect(try member.store.keys(identities: [new]) == ["early": "1", "late": "1"])
        #expect(try member.store.verifyAll(identities: [new, old]).count == 2)
    }

    @Test func anEncryptedArchiveTakesNoPlainText() throws {
        let member = try ArchivingMember { $0.options.recipients = [AgeRecipient(of: AgeIdentity())] }
        try member.backUp()
        member.options.recipients = []
        try member.restart()
        try member.archive("secret")
        try member.backUp()
        #expect(try member.store.bases.count == 1 && member.store.changes.isEmpty && member.statistics.isFailing)
    }

    // MARK: Gaps

    /// The member once trusted what it had written, and reported a fresh point until the next interval.
    @Test func changesThatDisappearGetANewBaseBackup() throws {
        let member = try ArchivingMember.withBase()
        try member.archive("key")
        for name in member.store.changes { try member.store.remove(name.text) }
        try member.backUpIfDue()
        #expect(try member.store.keys() == ["key": "1"])
        #expect(member.warnings(with: "objects have disappeared").count == 1)
    }

    @Test func aLongOutageLeavesAGapThatANewBaseBackupFollows() throws {
        let member = try ArchivingMember.withBase()
        try member.archive("before")
        member.store.outage = "unreachable"
        try member.overflowLog()
        try member.ship()
        member.store.outage = nil
        try member.ship()
        try member.backUpIfDue()
        #expect(try member.store.windows() == [1...2, 12...12] && member.warnings(with: "has a gap").count == 1)
        let failure = member.store.failure(at: .revision(11))
        #expect(failure.contains("has a gap") && failure.hasSuffix("--to r2 restores it"))
    }

    @Test func aGapBeforeTheFirstBaseBackupHasArrivedIsLogged() throws {
        let member = try ArchivingMember()
        try member.ship()
        try member.overflowLog()
        try member.ship()
        #expect(member.warnings(with: "has a gap").count == 1)
    }

    // MARK: Stopping

    @Test func aMemberThatCouldNeverReadTheArchiveMakesALastAttemptAndWarns() throws {
        let member = try ArchivingMember { $0.store.outage = "the first reason" }
        try member.archive("last")
        try member.ship()
        #expect(try member.statistics.isFailing)
        member.store.outage = "the last reason"
        member.stop()
        #expect(member.warnings(with: "\(stopWarning): the last reason").count == 1)
    }

    @Test func aStopDuringACorruptAlarmWarns() throws {
        let member = try ArchivingMember.withBase()
        try member.put("last")
        try member.apply(Command.alarm(.activate, member: 1, type: .corrupt))
        member.stop()
        #expect(member.warnings(with: "\(stopWarning): the alarm CORRUPT is active").count == 1)
    }

    @Test func aStopBeforeTheFirstBaseBackupWarns() throws {
        let member = try ArchivingMember()
        try member.archive("last")
        member.stop()
        #expect(member.warnings(with: "\(stopWarning): they cannot be restored without a new base backup").count == 1)
    }

    @Test func aMemberThatAwaitsAMigrationHasNoChangesToWarnAbout() throws {
        let member = try ArchivingMember { $0.nodeOptions.replica.awaitsMigration = true }
        try member.ship()
        member.stop()
        #expect(member.warnings(with: stopWarning).isEmpty && member.store.objects.isEmpty)
    }

    @Test(arguments: [0, 1]) func theLastMemberWarnsOnlyAboutEntriesThatNoOtherHasArchived(unarchived: Int) throws {
        let member = try ArchivingMember { $0.store.outage = "unreachable" }
        try member.join([1], reachable: false)
        try member.put("last")
        var record = try member.record.naming(1, replacesFailed: false)
        record.report = ArchiveReport(index: try member.appliedIndex - UInt64(unarchived), isRestorable: true)
        try member.propose(record)
        member.stop()
        #expect(member.warnings(with: stopWarning).count == unarchived)
    }

    /// The writer's last upload is in no report, and entries without a change of data follow it.
    @Test(arguments: [0, 1]) func theLastMemberLooksIntoTheArchiveBeforeItWarns(unarchived: Int) throws {
        let member = try ArchivingMember.withBase()
        try member.archive("uploaded")
        for _ in 0..<unarchived { try member.put("last") }
        try member.restart()
        try member.join([1], reachable: false)
        try member.nameWriter(1)
        member.stop()
        #expect(member.warnings(with: stopWarning).count == unarchived)
    }
}
