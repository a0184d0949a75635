import MoonraftBase
import Testing

@testable import MoonraftArchive
@testable import MoonraftCryptography

/// Neither an outdated file nor a newer release spoils an archive.
struct RecordedSettingsTests {
    private let old = AgeIdentity()
    private let new = AgeIdentity()

    /// Records the settings of another member.
    private func record(_ other: MemberID, in member: ArchivingMember, key: AgeIdentity? = nil, keep: Int = 2) throws {
        var options = BackupOptions()
        options.recipients = key.map { [AgeRecipient(of: $0)] } ?? []
        options.keep = keep
        let settings = try RecordedSettings(
            Set(member.store.objects.keys), cluster: member.node.clusterID, member: other, members: [], options)
        try member.store.record(settings, recipients: options.recipients)
    }

    /// The writer among three members.
    private func writer(key: AgeIdentity? = nil) throws -> ArchivingMember {
        let member = try ArchivingMember { $0.options.recipients = key.map { [AgeRecipient(of: $0)] } ?? [] }
        member.join([1, 2])
        try member.nameWriter()
        try member.backUpIfDue()
        return member
    }

    @Test func aMemberWithoutRecipientsWaitsForTheOthersAndUsesTheirs() throws {
        let member = try writer()
        try record(1, in: member, key: old)
        try member.archive("secret")
        try member.backUpIfDue()
        #expect(
            member.store.bases.allSatisfy { $0.recipients != nil } && member.store.changes.allSatisfy(\.isEncrypted))
        #expect(try member.store.keys(identities: [old]) == ["secret": "1"])
    }

    @Test func recipientsChangeOnlyWhenMostMembersHaveTheNewOnes() throws {
        let member = try writer(key: old)
        try record(1, in: member, key: new)
        try record(2, in: member, key: old)
        try member.backUp()
        #expect(try member.store.bases.count == 2 && !member.statistics.isFailing)
        try record(2, in: member, key: new)
        try member.backUp()
        try member.archive("secret")
        #expect(member.store.bases.count == 2 && member.store.changes.isEmpty)
        #expect(member.failures.last?.contains("other recipients") == true)

        member.options.recipients = [AgeRecipient(of: new)]
        try member.restart()
        try member.nameWriter()
        try member.backUp()
        #expect(try member.store.keys(identities: [new]) == ["secret": "1"])
    }

    @Test func theLongestRetentionAppliesUntilItsMemberShortensItOrLeaves() throws {
        let member = try writer()
        try record(1, in: member, keep: 3)
        try record(2, in: member, keep: 4)
        try member.backUp(times: 6)
        #expect(member.store.bases.count == 4 && member.warnings(with: "keeps backups for longer").count == 1)
        member.join([1])
        try member.backUp()
        #expect(member.store.bases.count == 3)
        try record(1, in: member, keep: 2)
        try member.backUp()
        #expect(member.store.bases.count == 2)
    }

    @Test(arguments: [false, true]) func anArchiveThatTheWriterDoesNotShareDoesNotStopSilently(isShared: Bool) throws {
        let member = try writer()
        if isShared { try record(1, in: member) }
        var named = try member.record.naming(1, replacesFailed: false)
        named.state = .working
        try member.propose(named)
        try member.backUp(times: 2)
        #expect(member.warnings(with: "gets no backups").count == (isShared ? 0 : 1))
    }

    @Test(arguments: [(100_000, true), (Int.max, false)])
    func aRecordedKeepCannotOverflow(keep: Int, isRead: Bool) {
        let name = SettingsName(cluster: 1, member: 2, number: 3, keep: keep, retentionSeconds: 0, keptSeconds: 0)
        #expect((SettingsName(name.text) == name) == isRead)
    }
}
