import MoonraftBase
import MoonraftStateMachine
import Testing

@testable import MoonraftArchive
@testable import MoonraftCryptography

/// The file of a single member decides nothing about an archive.
struct ArchiveVotesTests {
    private let key = AgeIdentity()

    /// The writer among three members with the same settings. It has made a base backup.
    private func writer() throws -> ArchivingMember {
        let member = try ArchivingMember()
        // The fixture's view has the lineage as of the start, and the writer's record must outlast later restarts.
        try member.restart()
        try member.join([1, 2])
        try member.nameWriter()
        try member.ship()
        try member.backUpIfDue()
        return member
    }

    /// One word for each voter: its `keep` and its folder, `-` for no archive, or `?` for no vote.
    @Test(arguments: [
        ("2a 2a 2a", ArchiveVotes.Standing.agreed), ("2a 2a 1b", .agreed), ("2a 2a ?", .agreed), ("2a - -", .agreed),
        ("2a 2b 2c", .agreed), ("1a 2a 2a", .excluded), ("2b 2a 2a", .excluded), ("- 2a 2a", .excluded),
        ("1a ? ?", .undecided), ("1a 2a ?", .undecided), ("1a 2a -", .undecided), ("1a 1a 2a 2a", .undecided),
    ])
    func theFirstMemberNeedsMostVoters(words: String, expected: ArchiveVotes.Standing) {
        var votes = ArchiveVotes(NamedRecords()[ArchiveVotes.name])
        var voters: [MemberID] = []
        for word in words.split(separator: " ") {
            let id = MemberID(UInt64(voters.count + 1))
            voters.append(id)
            if word == "-" { votes = votes.counting(.init(abstaining: id)) }
            guard let keep = Int(word.dropLast()) else { continue }
            var options = BackupOptions()
            options.keep = keep
            votes = votes.counting(.init(of: id, options, folder: String(word.suffix(1))))
        }
        #expect(votes.standing(of: 1, voters: voters) == expected)
    }

    @Test func aClusterWithoutBackupsGetsNoRecord() {
        let votes = ArchiveVotes(NamedRecords()[ArchiveVotes.name])
        #expect(votes.change(for: .init(abstaining: 1), members: [1, 2]) == nil)
        let begun = votes.counting(.init(of: 2, BackupOptions(), folder: "a"))
        #expect(begun.change(for: .init(abstaining: 1), members: [1, 2]) != nil)
    }

    @Test func strayRecipientsLeaveAPlainArchiveAloneAndBackupsGoOnOnceTheyAreGone() throws {
        let member = try writer()
        let before = member.store.objects
        member.options.recipients = [AgeRecipient(of: key)]
        try member.restart()
        try member.archive("key")
        try member.backUp(times: 2)
        #expect(try member.store.objects == before && member.statistics.isFailing)
        #expect(member.failures.last?.contains("most members have other settings") == true)

        member.options.recipients = []
        try member.restart()
        try member.ship()
        try member.backUp()
        #expect(try member.store.keys() == ["key": "1"] && !member.statistics.isFailing)
    }

    @Test func aWriterStopsAtOnceWhenMostMembersHaveRecipients() throws {
        let member = try writer()
        var encrypted = member.options
        encrypted.recipients = [AgeRecipient(of: key)]
        try member.vote(1, encrypted)
        try member.archive("public")
        try member.vote(2, encrypted)
        try member.archive("secret")
        try member.backUp()
        #expect(try member.store.keys() == ["public": "1"])
        member.stop()
        #expect(member.warnings(with: "may not be archived: most members").count == 1)
    }

    @Test(arguments: [false, true]) func withoutAMajorityNoArchiveBeginsAndNoRecipientsChange(hasBase: Bool) throws {
        let member = try hasBase ? writer() : ArchivingMember()
        if hasBase { member.options.recipients = [AgeRecipient(of: key)] }
        try member.restart()
        try member.join([3, 4], votes: false)
        try member.nameWriter()
        let before = member.store.objects
        try member.backUpIfDue()
        try member.archive("secret")
        try member.backUp()
        #expect(try member.store.objects == before && member.statistics.isFailing)
    }

    @Test func withoutAMajorityBackupsGoOnButNoneIsDeleted() throws {
        let member = try writer()
        var longer = member.options
        longer.keep = 9
        try member.vote(1, longer)
        try member.vote(2, nil)
        try member.backUp(times: 4)
        #expect(try member.store.bases.count == 5 && !member.statistics.isFailing)
        #expect(!member.warnings(with: "no backup is deleted").isEmpty)

        // A member that leaves the archive takes its retention with it.
        try member.vote(1, nil)
        try member.backUp()
        #expect(member.store.bases.count == 2)
    }

    /// The report is that of a writer with another folder, or is left from the last folder.
    @Test(arguments: [false, true]) func aReportCountsOnlyIfThisArchiveHasItsBaseBackup(isShared: Bool) throws {
        let member = try writer()
        try member.ship()
        var record = try member.record.naming(1, replacesFailed: false)
        record.state = .working
        try member.propose(record)
        if !isShared { member.store.objects = [:] }
        try member.restart()
        try member.backUp(times: 2)
        let status = try member.statistics
        #expect([status.restorableTime, status.windowStartTime, status.provenTime].allSatisfy { ($0 > 0) == isShared })
        #expect(status.isFailing != isShared && member.failures.contains { $0.contains("another place") } != isShared)
    }

    @Test func aNewFolderThatTakesNothingHasNoWindowAndNoProof() throws {
        let member = try writer()
        try member.ship()
        try #require(try member.record.report.provenTime > 0)
        member.store.objects = [:]
        member.store.quirks.rejected = ""
        try member.restart()
        try member.ship()
        try member.backUpIfDue()
        let status = try member.statistics
        #expect(status.isFailing && [status.restorableTime, status.windowStartTime, status.provenTime] == [0, 0, 0])
    }
}
