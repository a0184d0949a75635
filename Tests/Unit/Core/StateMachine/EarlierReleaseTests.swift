// Property: an entry of a release before 0.8 has the effect that it had then, wherever a member stood when it was migrated.
// Tests/EndToEnd/upgrade opens what those releases have really written.

import MoonraftFormats
import MoonraftKVCodec
import MoonraftWire
import Testing

@testable import MoonraftStateMachine
@testable import MoonraftUpgrade

@Suite struct EarlierReleaseTests {
    private func machine(atLevel number: UInt32) -> Machine {
        var configuration = StateMachineConfiguration()
        configuration.translateEarlierEntry = EarlierEntries.translate
        let machine = Machine(configuration)
        machine.state.featureLevel = FeatureLevel(number: number)
        return machine
    }

    private func migrated(
        _ pairs: [String: [UInt8]], format: UInt32 = 4, members: [UInt64] = []
    ) throws -> [String: [UInt8]] {
        let meta = try MigratedMeta(pairs.map { (bytes($0), $1) }, format: format, members: members)
        return Dictionary(uniqueKeysWithValues: meta.pairs.map { (String(decoding: $0, as: UTF8.self), $1) })
    }

    // MARK: Entries

    @Test(arguments: [(34, 1), (35, 0)] as [(UInt32, UInt64)])
    func theSameHashAgainRaisedTheAuthRevision(level: UInt32, rise: UInt64) {
        let machine = machine(atLevel: level)
        machine.apply(Command.userAdd("ann", passwordHash: "h"))
        let before = machine.state.auth.revision
        machine.apply(Command.userChangePassword("ann", passwordHash: "h"))
        #expect(machine.state.auth.revision == before + rise)
    }

    @Test(arguments: [(32, true), (33, false), (35, false)] as [(UInt32, Bool)])
    func anOwnerKeptItsLeaseWithoutPermissions(level: UInt32, keeps: Bool) {
        let machine = machine(atLevel: level)
        machine.enableAuth()
        machine.add(user: "ann", AuthPermission(.readWrite, "a"))
        machine.apply(Command.leaseGrant(id: 7, ttlSeconds: 60, caller: machine.caller("ann")))
        machine.put(Put("a", "", lease: 7), as: machine.caller("ann"))
        machine.apply(Command.roleDelete("ann", caller: machine.root))
        #expect(machine.state.mayUse(lease: 7, by: "ann") == keeps)
    }

    @Test(
        arguments: [(33, 0, 1_800_000_000_000_000), (34, 77, 77), (35, 0, 6_431_040_000_000)]
            as [(UInt32, Int64, Int64)])
    func aRestoredLineageContinuesAtTheRevisionThatItsReleaseChose(level: UInt32, named: Int64, revision: Int64) {
        let machine = machine(atLevel: level)
        machine.state.lineage = Lineage(.restore)
        machine.state.lineage.needsRevisionBump = true
        let request = Format_BeginLineage.with { ($0.id, $0.time, $0.revision) = (1, 1_800_000_000_000_000, named) }
        var entry = Command.encode(kind: .beginLineage, origin: .core, body: request.encoded)
        Command.stamp(&entry, second: 1_800_000_000, elapsed: 0)
        #expect(machine.apply(entry).revision == revision)
    }

    /// Archives of 0.7 hold its own raise, and the hashes that followed it.
    @Test(arguments: [(34, false), (35, true)] as [(UInt32, Bool)])
    func onlyTheRaiseToThePresentLevelForgetsWhenUsersWereCreated(level: UInt32, forgets: Bool) throws {
        let machine = machine(atLevel: 33)
        var user = AuthUser(name: "ann")
        (user.createdAt, user.sessionsSince) = (2, 3)
        machine.state.auth.set(user)
        machine.apply(Command.raiseFeatureLevel(to: FeatureLevel(number: level)))
        #expect(machine.state.auth.users["ann"]?.createdAt == (forgets ? 3 : 2))
    }

    /// The field held one more than the elapsed seconds, and 0 if they had not been measured.
    @Test(arguments: [(0, 60), (1, 0), (61, 60)] as [(Int64, Int64)])
    func theElapsedTimeKeepsItsMeaning(field: Int64, elapsed: Int64) {
        let machine = machine(atLevel: 34)
        var (first, second) = (Command.leaseCheckpoint([]), Command.leaseCheckpoint([]))
        Command.stamp(&first, second: 1_000, elapsed: 1)
        Command.stamp(&second, second: 1_060, elapsed: field)
        machine.apply(first)
        let translated = EarlierEntries.translate(second, for: machine.state)
        #expect(Command.time(of: translated) == EntryTime(second: 1_060, elapsed: elapsed))
    }

    @Test(arguments: [1, 30_000]) func settingsAreEqualWhetherTheyWereInTheDatabaseOrInTheLog(valueBytes: Int) throws {
        let versions = (1...25).map { (number: UInt64) in
            var version = ByteWriter()
            version.uint64(1, number)
            version.string(5, "message")
            for key in ["a", "b"] { version.string(6, key) }
            for value in ["\(number)", String(repeating: "v", count: valueBytes)] { version.string(7, value) }
            return version.bytes
        }
        let machine = machine(atLevel: 34)
        for version in versions + [versions[3]] { machine.apply([1, 37, 0, 0] + version) }
        var history = ByteWriter()
        for version in versions.suffix(20) { history.message(1, version) }
        let meta = try migrated(["settings": history.bytes])
        #expect(meta["settings"] == nil && meta["records"] == machine.state.namedRecords.encoded)
        let record = machine.state.namedRecords["settings"]
        #expect(try record.version == 25 && record.value.repeatedField(1).count == (valueBytes == 1 ? 20 : 8))
    }

    @Test func raisingTheLevelEndsTheTranslation() {
        let machine = machine(atLevel: 32)
        machine.apply(Command.raiseFeatureLevel(to: .oldest))
        #expect(machine.apply([1, 37, 0, 0, 8, 1]).error == .unknownCommand)
    }

    // MARK: The database

    @Test(arguments: [(nil, 32), (30, 32), (33, 33), (34, 34)] as [(UInt8?, UInt64)])
    func theLevelStays(stored: UInt8?, level: UInt64) throws {
        let meta = try migrated(stored.map { ["newestCommand": [$0]] } ?? [:])
        #expect(meta["featureLevel"] == StateBytes.bigEndian(level) && meta["newestCommand"] == nil)
    }

    @Test func theOnlyMemberOfTheFirstReleaseGetsAVoteAndALineage() throws {
        let meta = try migrated(["consistent_index": StateBytes.bigEndian(9)], format: 1, members: [5])
        #expect(meta["confState"] == Format_ConfState.with { $0.voters = [5] }.encoded)
        #expect(meta["history"] == Lineage(.bootstrap).encoded)
    }

    @Test(arguments: [(9, true), (8, false)] as [(UInt64, Bool)])
    func whatAnotherReleaseHasLeftBehindIsDropped(index: UInt64, isKept: Bool) throws {
        let starts = Format_TermStarts.with { $0.starts = [.with { ($0.index, $0.term) = (9, 2) }] }
        let meta = try migrated([
            "consistent_index": StateBytes.bigEndian(index), "term": StateBytes.bigEndian(2),
            "lastWrite": [8, 3, 32, 9], "termStarts": starts.encoded,
        ])
        #expect((meta["lastWrite"] != nil) == isKept && (meta["termStarts"] != nil) == isKept)
    }

    @Test func aMalformedValueStopsTheMigration() {
        #expect(throws: (any Error).self) { try migrated(["settings": [10, 200]]) }
    }
}
