import Testing

@testable import MoonraftArchive
@testable import MoonraftTestBasics

/// `ArchiveReader` beside a member that merges and deletes objects.
struct LiveArchiveTests {
    private let member: ArchivingMember
    /// A base backup at revision 1, and one object for each of the revisions 2 to 4.
    private let before: ChangingStore.Objects

    init() throws {
        member = try ArchivingMember.withBase()
        for revision in 2...4 { try member.archive("key", "\(revision)") }
        before = member.store.objects
    }

    private func merge() throws {
        member.stop()
        try waitFor { member.store.changes.count == 1 }
    }

    private func expire() throws {
        try member.backUp(times: 2)
        try #require(Set(before.keys).isDisjoint(with: member.store.objects.keys))
    }

    /// Runs a command once for each of its calls. At that call, the archive changes from `before` to its present objects.
    ///
    /// - Returns: the different results.
    private func outcomes<Outcome: Hashable>(_ command: (ChangingStore) throws -> Outcome) throws -> Set<Outcome> {
        let after = member.store.objects
        let undisturbed = try ChangingStore(before) { _, _, _ in nil }
        _ = try command(undisturbed)
        return try Set(
            (0..<undisturbed.callCount).map { moment in
                try command(ChangingStore(before) { number, _, _ in number == moment ? after : nil })
            })
    }

    @Test func everyCommandSurvivesAMergeAtAnyMoment() throws {
        try merge()
        #expect(try outcomes { try $0.windows() } == [[1...4]])
        #expect(try outcomes { try $0.keys()["key"] } == ["4"])
        #expect(try outcomes { try $0.keys(at: .revision(3), forUndo: true)["key"] } == ["3"])
        #expect(try outcomes { try $0.verifyAll() } == [member.store.verifyAll()])
    }

    @Test func everyCommandSurvivesAnExpiryAtAnyMoment() throws {
        try expire()
        #expect(try outcomes { try $0.windows() } == [[1...4], [4...4]])
        #expect(try outcomes { try $0.keys()["key"] } == ["4"])
        #expect(try outcomes { try $0.keys(at: .revision(3), forUndo: true)["key"] } == ["3"])
        #expect(try outcomes { try $0.verifyAll() } == [member.store.verifyAll()])
    }

    @Test func aBaseBackupThatAppearsAheadOfMergedChangesIsNoGap() throws {
        try merge()
        try member.start()
        try member.put("key", "5")
        try member.backUp()
        #expect(try outcomes { try $0.keys()["key"] } == ["4", "5"])
    }

    @Test func aPointThatExpiresDuringItsRestoreIsReportedAsTooOld() throws {
        try expire()
        let failures = try outcomes { $0.failure(at: .revision(3)) }
        #expect(failures.allSatisfy { $0.contains("is before the oldest backup") }, "\(failures)")
    }

    @Test func anOlderStateDoesNotPassForTheNewestWhenTheLastObjectDisappears() throws {
        let last = try #require(member.store.changes.last).text
        let store = try ChangingStore(before) { _, call, objects in
            guard case .read = call else { return nil }
            return objects.filter { $0.key != last }
        }
        let failure = store.failure()
        #expect(failure.contains("\(last) does not exist") && failure.hasSuffix("--to r3 restores it"))
    }

    @Test func changesWithoutABaseBackupDoNotPassAsVerified() throws {
        let store = try ChangingStore(before) { _, call, objects in
            guard case .read = call else { return nil }
            return objects.filter { BackupName($0.key) == nil }
        }
        let during = #expect(throws: ArchiveError.self) { try store.verifyAll() }
        let afterwards = #expect(throws: ArchiveError.self) { try store.verifyAll() }
        #expect(during?.isMissingObject == true)
        #expect(afterwards?.description.hasPrefix("there is no base backup") == true)
    }

    @Test(arguments: [0, 1]) func restartsAreBounded(excess: Int) throws {
        let end = member.store.bases[0].time + Int64(ArchiveReader.maxRestarts + excess)
        let store = try replacingEachReadObject { text in
            guard var name = BackupName(text), name.time < end else { return nil }
            name.time += 1
            return name.text
        }
        let failure = store.failure()
        #expect(excess == 0 ? failure.isEmpty : failure.contains("does not exist"))
    }

    @Test(arguments: [0, 1]) func relistingsAreBounded(excess: Int) throws {
        let first = try #require(member.store.changes.first { $0.revision == 2 })
        let end = first.time + Int64(ArchiveReader.maxRelistings + excess)
        let store = try replacingEachReadObject { text in
            guard var name = ChangesName(text), name.time < end else { return nil }
            name.time += 1
            return name.text
        }
        let failure = store.failure()
        #expect(excess == 0 ? failure.isEmpty : failure.contains("does not exist"))
    }

    private func replacingEachReadObject(_ successor: @escaping @Sendable (String) -> String?) throws -> ChangingStore {
        try ChangingStore(before) { _, call, present in
            guard case .read(let name) = call, let next = successor(name) else { return nil }
            var objects = present
            objects[next] = objects.removeValue(forKey: name)
            return objects
        }
    }
}
