import Testing

@testable import MoonraftArchive
@testable import MoonraftModuleKit

struct DrillTests {
    private let member: ArchivingMember

    init() throws { member = try ArchivingMember.withBase() }

    @Test func aDrillPassesOnlyWithTheHashThatTheClusterRecorded() throws {
        try member.archive("key")
        let hash = try ArchivedMember(member.node).log.entries(from: 1).runningHash
        let drill = try Drill.run(member.store.reader())
        #expect(drill.hash == hash && drill.keyCount == 1)

        let name = try #require(member.store.changes.last)
        var bytes = try #require(member.store.objects[name.text])[...]
        let entries = try ChangeFrame(takingFrom: &bytes).entries
        member.store.objects[name.text] = ChangeFrame.encode(entries[...], cluster: name.cluster, runningHash: ~hash)
        let error = #expect(throws: ArchiveError.self) { try Drill.run(member.store.reader()) }
        #expect(error?.description.contains("differs from the one that the cluster had") == true)
    }

    @Test func withoutLaterChangesADrillComparesTheDigestOfTheBaseBackup() throws {
        #expect(try Drill.run(member.store.reader()).hash == nil)
        let name = member.store.bases[0].text
        let size = try #require(member.store.objects[name]).count
        member.store.objects[name]?[size - 1] ^= 1
        #expect(throws: ArchiveError.self) { try Drill.run(member.store.reader()) }
    }

    @Test func anIdleClusterIsAsOldAsItsNewestBaseBackup() throws {
        try member.archive("key")
        try member.backUp()
        let drill = try Drill.run(member.store.reader())
        try drill.checkAge(atMost: .seconds(60), now: member.second + 60)
        #expect(throws: ArchiveError.self) { try drill.checkAge(atMost: .seconds(60), now: member.second + 61) }
    }
}
