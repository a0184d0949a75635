import MoonraftStateMachine
import MoonraftText
import Testing

@testable import MoonraftArchive

/// What `ArchiveReader` restores from an archive that does not change.
struct ArchiveReaderTests {
    enum Damage: CaseIterable { case flippedBit, emptied, deleted }

    @Test func aTimeAndARevisionAreRestoredWithTheirLeases() throws {
        let member = try ArchivingMember.withBase()
        try member.apply(Command.leaseGrant(id: 7, ttlSeconds: 600))
        try member.put("leased", lease: 7)
        let revision = try member.put("kept", "old")
        try member.apply(Command.leaseRevoke(id: 7))
        let secondOfRevoke = member.second
        try member.apply(Command.compact(revision: member.put("kept", "new")))
        try member.ship()

        for point: RestorePoint in [.time(secondOfRevoke), .revision(revision)] {
            #expect(try member.store.keys(at: point) == ["leased": "1", "kept": "old"])
            var leased: [[UInt8]]?
            try member.store.reader().restore(to: point) {
                leased = $0.machine.leaseKeys(7, .keys(atMost: 9))?.attached.keys
            }
            #expect(leased == [Array("leased".utf8)])
        }
        #expect(try member.store.keys() == ["kept": "new"])
    }

    /// The reader once took the backup before the gap, and advised giving up the later writes.
    @Test func theFirstSecondOfAWindowAfterAGapIsRestored() throws {
        let member = try ArchivingMember.withBase()
        try member.archive("in the gap")
        try member.backUp()
        let second = member.second
        for name in member.store.changes { try member.store.remove(name.text) }
        try member.archive("later")
        #expect(try member.store.keys(at: .time(second)) == ["in the gap": "1"])
    }

    @Test func aPointAfterTheEndIsAnErrorThatNamesTheLastGoodPoint() throws {
        let member = try ArchivingMember.withBase()
        try member.archive("last")
        #expect(member.store.failure(at: .time(member.second)).hasSuffix("--to r2 restores it"))
        #expect(member.store.failure(at: .revision(3)).hasSuffix("--to r2 restores it"))
    }

    @Test(arguments: Damage.allCases) func aDamagedObjectIsAnErrorThatNamesTheLastGoodPoint(damage: Damage) throws {
        let member = try ArchivingMember.withBase()
        let store = member.store
        for key in ["good", "lost", "later"] { try member.archive(key) }
        let victim = try #require(store.changes.dropLast().last).text
        let size = try #require(store.objects[victim]).count
        switch damage {
        case .flippedBit: store.objects[victim]?[size - 5] ^= 1
        case .emptied: store.objects[victim] = []
        case .deleted: store.objects[victim] = nil
        }
        #expect(store.failure().hasSuffix("--to r2 restores it"))
        #expect(try store.keys(at: .revision(2)) == ["good": "1"])
    }
}
