import MoonraftStateMachine
import Testing

@testable import MoonraftArchive
@testable import MoonraftCryptography
@testable import MoonraftTestBasics

/// What has expired is deleted, and only after a newer base backup has been read back.
struct RetentionTests {
    /// A member that keeps two base backups, and has made some, each after a write.
    private func member(backups: Int, isEncrypted: Bool = false, retentionHours: Int64 = 0) throws -> ArchivingMember {
        let member = try ArchivingMember {
            $0.options.recipients = isEncrypted ? [AgeRecipient(of: AgeIdentity())] : []
            $0.options.retentionSeconds = retentionHours * 3_600
        }
        for _ in 0..<backups {
            try member.archive("key")
            try member.backUp()
        }
        return member
    }

    // MARK: Proofs

    @Test(arguments: [false, true]) func aDamagedUploadReplacesNoBackup(isEncrypted: Bool) throws {
        let member = try member(backups: 2, isEncrypted: isEncrypted)
        let good = member.store.bases
        member.store.quirks.damaged = BackupName.prefix
        try member.backUp(times: 2)
        #expect(try member.store.bases == good && member.statistics.isFailing)
        member.store.quirks.damaged = nil
        try member.backUp()
        #expect(try member.store.bases.first == good.last && !member.statistics.isFailing)
        #expect(member.store.objects.keys.count { $0.hasPrefix("sha256-") } == (isEncrypted ? 2 : 0))
    }

    @Test(arguments: [false, true]) func aRestartProvesTheNewestBackupOnceWithoutAKey(isEncrypted: Bool) throws {
        let member = try member(backups: 1, isEncrypted: isEncrypted)
        try member.restart()
        member.pass(seconds: 60)
        try member.backUpIfDue()
        #expect(try member.statistics.provenTime == member.second && member.store.bases.count == 1)
        let reads = member.store.callCounts.reads
        member.pass(seconds: 60)
        try member.backUpIfDue()
        #expect(member.store.callCounts.reads == reads)
    }

    @Test func anEncryptedBackupWithoutItsChecksumGetsASuccessor() throws {
        let member = try member(backups: 1, isEncrypted: true)
        try member.store.remove(#require(member.store.bases[0].checksumObject))
        try member.restart()
        member.pass(seconds: 60)
        try member.backUpIfDue()
        #expect(try member.statistics.provenTime == member.second && member.statistics.failures == 0)
        #expect(member.store.bases.count == 2)
    }

    @Test func aBackupThatWasDamagedLaterLeavesTheStatusAndIsReplaced() throws {
        let member = try member(backups: 1)
        member.store.objects[member.store.bases[0].text]?.removeLast()
        try member.restart()
        try member.backUpIfDue()
        #expect(try member.statistics.restorableTime == 0 && member.statistics.isFailing)
        member.pass(seconds: 10)
        try member.backUpIfDue()
        #expect(try member.store.keys() == ["key": "1"] && !member.statistics.isFailing)
    }

    @Test func withoutPermissionToReadBackupsContinueAndNoneIsDeleted() throws {
        let member = try member(backups: 2)
        member.store.quirks.readError = ArchiveError("AccessDenied")
        try member.backUp(times: 2)
        #expect(try member.store.bases.count == 4 && member.statistics.isReadDenied && member.statistics.failures == 0)
        member.store.quirks.readError = nil
        try member.backUp()
        #expect(try member.store.bases.count == 2 && !member.statistics.isReadDenied)
    }

    @Test func aReadThatFailsIsRepeatedWithoutAnotherUpload() throws {
        let member = try member(backups: 2)
        member.store.quirks.readError = ArchiveError("SlowDown", kind: .unavailable)
        try member.backUp()
        let all = member.store.bases
        member.store.quirks.readError = nil
        member.pass(seconds: 10)
        try member.backUpIfDue()
        #expect(all.count == 3 && member.store.bases == all.suffix(2))
    }

    @Test func aDamagedMergeReplacesNoChanges() throws {
        let member = try member(backups: 1)
        try member.archive("key", "2")
        member.store.quirks.damaged = ChangesName.prefix
        member.stop()
        try waitFor { !member.warnings(with: "differed from what was written").isEmpty }
        #expect(try member.store.keys() == ["key": "2"])
    }

    @Test(arguments: [false, true]) func aBackupThatIsServedLateStaysAndIsProvenSoon(isEncrypted: Bool) throws {
        let member = try member(backups: 2, isEncrypted: isEncrypted)
        for _ in 0..<3 {
            member.store.quirks.readError = ArchiveError(missing: "the new object")
            try member.backUp()
            let all = member.store.bases
            member.store.quirks.readError = nil
            member.pass(seconds: 10)
            try member.backUpIfDue()
            #expect(all.count == 3 && member.store.bases == all.suffix(2))
            #expect(try member.statistics.provenTime == member.second && !member.statistics.isFailing)
        }
    }

    @Test func damagedChangesAreNotRestorableAndAreWrittenAgain() throws {
        let member = try ArchivingMember.withBase()
        let before = member.second
        member.store.quirks.damaged = ChangesName.prefix
        try member.archive("key")
        try member.ship()
        #expect(try member.statistics.isFailing && member.statistics.restorableTime == before)
        member.store.quirks.damaged = nil
        try member.ship()
        #expect(try member.store.keys() == ["key": "1"] && !member.statistics.isFailing)
    }

    @Test func readsThatFailDoNotDelayEveryUpload() throws {
        let member = try ArchivingMember.withBase()
        let reads = member.store.callCounts.reads
        member.store.quirks.readError = ArchiveError("timeout", kind: .unavailable)
        for _ in 0..<3 { try member.archive("key") }
        #expect(try member.store.callCounts.reads == reads + 1 && member.statistics.restorableTime == member.second)
        member.pass(seconds: UploadConfirmation.readPause.wholeSeconds)
        try member.archive("key")
        #expect(member.store.callCounts.reads == reads + 2)
    }

    @Test func aRestoreSkipsADamagedBackupOnlyIfChangesLeadPastIt() throws {
        let member = try member(backups: 2)
        let revision = try member.archive("key", "2")
        member.store.objects[member.store.bases[1].text]?.removeLast()
        #expect(throws: ArchiveError.self, "a check must fail") { try member.store.keys() }

        var skipped = 0
        var options = member.store.reader().options
        options.onSkippedBase = { _ in skipped += 1 }
        let reader = ArchiveReader(member.store, options)
        #expect(try reader.restore(to: .newest) { _ in }.revision == revision)
        member.store.quirks.unlisted = ChangesName.prefix
        #expect(throws: ArchiveError.self) { try reader.restore(to: .newest) { _ in } }
        #expect(skipped == 1)
    }

    // MARK: Expiry

    @Test(arguments: [86_400, -86_400, 300_000_000] as [Int64], [0, 10] as [Int64])
    func aWrongClockDeletesNothingEarly(error: Int64, retentionHours: Int64) throws {
        let member = try member(backups: 2, retentionHours: retentionHours)
        let old = member.store.bases
        for step in [error, 2 * error, 0] {
            member.setClock(ahead: step)
            try member.restart()
            try member.archive("key")
            try member.backUpIfDue()
        }
        #expect(member.store.bases.count > 2 && Set(old).isSubset(of: member.store.bases))
        try member.backUp(times: 12)
        #expect(Set(old).isDisjoint(with: member.store.bases), "they still expire")
    }

    @Test func aLoweredRetentionAppliesWithTheNextBackup() throws {
        let member = try member(backups: 7, retentionHours: 72)
        member.options.retentionSeconds = 2 * 3_600
        try member.restart()
        try member.backUpIfDue()
        try member.backUp()
        #expect(member.store.bases.count == 3)
    }

    @Test func aWallClockThatRunsFastDeletesNothingEarly() throws {
        let member = try member(backups: 3, retentionHours: 10)
        try member.put("key")
        // The table takes each second of such a clock for rounding, so it records no step.
        var entry = Command.encode(kind: .put, body: [10, 1, 65])
        Command.stamp(&entry, second: member.second + 11 * 3_600, elapsed: 11 * 3_600)
        try member.apply(entry)
        try member.backUp()
        #expect(member.store.bases.count == 4)
    }

    @Test func theLogTellsTheAgeOfBackupsAfterARestart() throws {
        let member = try member(backups: 3, retentionHours: 10)
        try member.put("key")
        member.pass(seconds: 11 * 3_600)
        var entry = Command.encode(kind: .put, body: [10, 1, 65])
        Command.stamp(&entry, second: member.second, elapsed: 11 * 3_600)
        try member.apply(entry)
        try member.restart()
        try member.backUpIfDue()
        #expect(member.store.bases.count == 2)
    }

    @Test func backupsExpireWhileUploadsFailButTheLastOnesStay() throws {
        let member = try member(backups: 5, retentionHours: 10)
        member.store.quirks.rejected = ""
        let counts = try [3_600, 72_000, 300, 3_600, 3_600].map { (seconds: Int64) in
            member.pass(seconds: seconds)
            try member.backUpIfDue()
            return member.store.bases.count
        }
        #expect(counts == [5, 2, 2, 2, 2])
    }

    @Test func aLockedBackupStopsNoOtherDeletionAndIsNoFailure() throws {
        let member = try member(backups: 2, retentionHours: 1)
        let old = member.store.bases
        member.store.quirks.locked = old[0].text
        try member.backUp(times: 2)
        #expect(try member.store.bases.filter(old.contains) == [old[0]] && member.statistics.failures == 0)
        #expect(try member.store.windows() == [2...3])
        member.store.quirks.locked = nil
        try member.backUp()
        #expect(try member.store.windows() == [3...3])
    }

    @Test func lockedChangesCostABoundedNumberOfRequests() throws {
        let member = try member(backups: 0)
        try member.archive("key")
        var copy = member.store.changes[0]
        for _ in 0..<2 * Retention.maxRefusedChanges {
            copy.writer &+= 1
            member.store.objects[copy.text] = []
        }
        member.store.quirks.locked = ChangesName.prefix
        try member.backUp(times: 3)
        // The others are those of the claim and of a base backup.
        #expect(
            try member.store.callCounts.removals == 2 + Retention.maxRefusedChanges && member.statistics.failures == 0)
    }

    @Test func aBackupThatOneListLeavesOutKeepsItsChanges() throws {
        let member = try member(backups: 2, retentionHours: 72)
        member.store.quirks.unlisted = member.store.bases[0].text
        try member.backUp()
        member.store.quirks.unlisted = nil
        #expect(try member.store.windows() == [2...3])
    }

    // MARK: A full volume

    @Test(arguments: [0, 1]) func aBackupIsDeletedEarlyOnlyIfThatMakesEnoughRoom(excess: Int) throws {
        let member = try member(backups: 2)
        let old = member.store.bases
        member.store.quirks.maxBytes = try member.store.usedBytes - Int(member.store.size(of: old[0].text)) - excess
        for name in member.store.changes { member.store.quirks.maxBytes -= try Int(member.store.size(of: name.text)) }
        try member.backUp()
        #expect(member.warnings(with: "deleted early").count == 1 - excess && member.store.bases[0] == old[1 - excess])
    }

    @Test func aNeighbourOnTheVolumeDoesNotEndTheRetention() throws {
        let member = try member(backups: 3, retentionHours: 72)
        let before = Set(member.store.objects.keys)
        member.store.quirks.maxBytes = member.store.usedBytes - 1
        try member.archive("key")
        try member.backUp()
        #expect(try Set(member.store.objects.keys) == before && member.statistics.isFailing)
    }
}
