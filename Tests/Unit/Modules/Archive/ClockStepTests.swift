import MoonraftKVCodec
import MoonraftStateMachine
import MoonraftText
import Testing

@testable import MoonraftArchive

/// Restores to a time after the leader's clock was wrong.
struct ClockStepTests {
    /// Writes "before", "wrong", "after" and "last", ten seconds apart, and archives them in one object. The clock is off for `wrongKeys`.
    ///
    /// - Returns: the true second of "wrong", which is revision 3.
    private func archive(error: Int64, wrongKeys: Set<String> = ["wrong"]) throws -> (
        ArchivingMember, Int64
    ) {
        let member = try ArchivingMember.withBase()
        let second = member.second + 19
        for key in ["before", "wrong", "after", "last"] {
            member.pass(seconds: 9)
            var writer = ByteWriter()
            writer.string(1, key)
            var entry = Command.encode(kind: .put, body: writer.bytes)
            Command.stamp(
                &entry, second: member.second + (wrongKeys.contains(key) ? error : 0),
                elapsed: 10)
            try member.apply(entry)
        }
        try member.ship()
        return (member, second)
    }

    @Test(arguments: [600, -600] as [Int64]) func aStepOfTheClockHidesNoWrites(error: Int64) throws {
        let (member, second) = try archive(error: error)
        try member.backUp()
        #expect(try member.store.keys(at: .time(second - 5)).keys.sorted() == ["before"])
        #expect(try member.store.keys(at: .time(second + 15)).keys.sorted() == ["after", "before", "wrong"])
        #expect(try member.store.timelineIDs().count == 1)
    }

    @Test(arguments: [600, -600] as [Int64]) func aTimeThatAWrongClockHasShownAsksForARevision(error: Int64) throws {
        let (member, second) = try archive(error: error)
        #expect(member.store.failure(at: .time(second + error)).hasSuffix("name a revision with --to"))
    }

    @Test func aClockThatIsAheadUntilTheEndHidesNoWrites() throws {
        let (member, second) = try archive(error: 600, wrongKeys: ["wrong", "after", "last"])
        var options = member.store.reader().options
        options.wallClock = { second + 100 }
        let reader = ArchiveReader(member.store, options)
        let error = #expect(throws: ArchiveError.self) { try reader.restore(to: .time(second + 15)) { _ in } }
        #expect(error?.description.hasSuffix("name a revision with --to") == true)
        try reader.restore(to: .time(second - 5)) { #expect($0.revision == 2) }
    }

    @Test func aCorrectedClockIsNoRollback() throws {
        let member = try ArchivingMember.withBase()
        try member.put("key")
        var correction = Command.leaseCheckpoint([])
        Command.stamp(&correction, second: member.second - 600, elapsed: 1)
        try member.apply(correction)
        try member.ship()
        try member.backUp()
        #expect(try member.store.timelineIDs().count == 1)
    }
}
