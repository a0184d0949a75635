// An import that clients may read: they see only states that the source has had, with the events that led there.
// Method: one state machine takes the place of etcd.

import MoonraftFormats
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftWire
import Testing

@testable import MoonraftStateMachine

@Suite struct ReadableImportTests {
    private let etcd = Machine()
    private let copy = Machine()

    private func entry(
        _ action: ImportStep.Action, _ lists: Format_ImportStep = .init(),
        _ change: (inout ImportStep) -> Void = { _ in }
    ) -> [UInt8] {
        var step = ImportStep(action: action, source: 77, run: 1)
        change(&step)
        return Command.encode(kind: .importData, body: step.proto.encoded + lists.encoded)
    }

    /// The records that etcd has now.
    private func records(where isWanted: (Revision) -> Bool = { _ in true }) -> Format_ImportStep {
        etcd.commit()
        return .with { step in
            for (revision, record) in etcd.backend.records.sorted(by: { $0.key < $1.key }) where isWanted(revision) {
                step.records.append(
                    .with {
                        $0.key = RevisionKey(main: revision.main, sub: revision.sub, isTombstone: record.isTombstone)
                            .withBytes { .init($0) }
                        $0.value = .init(record.bytes)
                    })
            }
        }
    }

    @discardableResult
    private func send(to copy: Machine, isComplete: Bool = true, where isWanted: (Revision) -> Bool = { _ in true })
        -> ApplyResult
    {
        copy.apply(entry(.records, records(where: isWanted)) { $0.isComplete = isComplete })
    }

    /// Keys `a`, `b` and `c` at revisions 2 to 4, in etcd and in a complete copy.
    private func follow() {
        for key in ["a", "b", "c"] { etcd.put(key, "old") }
        copy.apply(entry(.begin) { $0.isReadable = true })
        send(to: copy)
    }

    private func hash(_ machine: Machine) throws -> UInt32 {
        try machine.store.hash(revision: 0, reader: machine.state.reader).hash
    }

    @Test(arguments: [false, true]) func theStoreIsOpenOnlyWhileItIsReadableAndComplete(isReadable: Bool) throws {
        etcd.put("a", "1")
        copy.apply(entry(.begin) { $0.isReadable = isReadable })
        // A later run does not take the permission back.
        copy.apply(entry(.begin))
        for isComplete in [false, true, false] {
            send(to: copy, isComplete: isComplete)
            let isOpen = isReadable && isComplete
            #expect(try [copy, copy.restarted()].map(\.store.isSealed) == [!isOpen, !isOpen])
            #expect(copy.put("k", "v").error == (isOpen ? .readOnly : .importing))
        }
    }

    @Test func aSnapshotOfAnotherMemberSealsOrOpensTheStore() throws {
        follow()
        let follower = Machine()
        for isComplete in [false, true, false] {
            send(to: copy, isComplete: isComplete)
            copy.commit()
            follower.backend.replaceRecords(with: copy.backend)
            follower.state.reset()
            try follower.state.restore(from: copy.backend)
            #expect(follower.store.isSealed == !isComplete && follower.state.importing == copy.state.importing)
        }
    }

    @Test func wholeRevisionsHaveTheEventsOfTheSource() throws {
        follow()
        let expected = [etcd.put("a", "new"), etcd.put("d", "new"), etcd.delete("a", "c")].compactMap(\.events)
        guard case .imported(_, let found) = send(to: copy).effect else { throw MVCCError.sealed }
        #expect(found.map(\.revision) == [5, 6, 7] && found.map(\.bytes) == expected.map(\.bytes))
        #expect(found.map(\.events) == expected.map(\.events))
        #expect(send(to: copy).effect == .imported(bytes: 0))
    }

    @Test func aSplitRevisionHasNoEventsAndIsHiddenUntilItsEnd() {
        follow()
        etcd.delete("a", "z")
        let rest = entry(.records, records { $0.sub > 0 }) { $0.isComplete = true }
        #expect(send(to: copy, isComplete: false) { $0.sub == 0 }.effect == .imported(bytes: 3) && copy.store.isSealed)
        #expect(copy.apply(rest).effect == .importOpened(bytes: 6) && !copy.store.isSealed)
    }

    @Test func aRevisionThatWatchersHaveReceivedCannotGrow() {
        follow()
        etcd.delete("a", "z")
        send(to: copy) { $0.sub == 0 }
        #expect(send(to: copy).error == .malformed && copy.store.keyCount == 2)
    }

    @Test func nobodyReadsBetweenTheStepsOfAccounts() {
        follow()
        let sealed = [false, true].map { isLast in
            copy.apply(entry(.accounts) { $0.isComplete = isLast })
            return copy.store.isSealed
        }
        #expect(sealed == [true, false])
    }

    @Test func aRestoreCanStopInsideAStep() throws {
        follow()
        etcd.put("d", "")
        let expected = try hash(etcd)
        etcd.put("e", "")
        let step = entry(.records, records()) { $0.isComplete = true }
        copy.store.beginBatch()
        copy.state.importPart(of: step, through: 5)
        copy.store.endBatch()
        #expect(try copy.store.currentRevision == 5 && hash(copy) == expected)
        #expect(try copy.apply(step).error == nil && hash(copy) == hash(etcd))
    }

    // MARK: A newer snapshot

    private func retain(_ interval: ClosedRange<Int64>, at revision: Int64) -> [UInt8] {
        etcd.commit()
        let kept = etcd.backend.records.keys.filter { interval.contains($0.main) }
        let list = Format_ImportStep.with {
            $0.retained.first = interval.lowerBound
            $0.retained.last = interval.upperBound
            $0.retained.offsets = kept.map { UInt64($0.main - interval.lowerBound) }
            $0.retained.subs = kept.map { UInt32($0.sub) }
        }
        return entry(.retain, list) { $0.revision = revision }
    }

    /// The steps that bring a copy from its position to etcd's state.
    private func merge(after last: Int64) -> [[UInt8]] {
        let compacted = etcd.store.compactRevision
        let end = min(last + 1, compacted)
        return [
            entry(.records, records { $0.main <= end }), retain(0...2, at: end), retain(3...end, at: end),
            entry(.records, records { $0.main > end }) { $0.revision = etcd.store.currentRevision },
            entry(.compact) { $0.revision = compacted }, entry(.records) { $0.isComplete = true },
        ]
    }

    @Test(arguments: 0..<6) func aMergeAcrossACompactionEndsEqualWhereverItIsInterrupted(after count: Int) throws {
        follow()
        etcd.put("d", "new")
        etcd.delete("a")
        etcd.put("b", "new")
        etcd.put("e", "new")
        etcd.apply(Command.compact(revision: 8))
        while etcd.state.compactionStep(maxKeys: 100) {}
        for step in merge(after: 4).prefix(count) { #expect(copy.apply(step).error == nil && copy.store.isSealed) }
        let restarted = try copy.restarted()
        for step in merge(after: restarted.state.importing?.last.main ?? 0) {
            #expect(restarted.apply(step).error == nil)
        }
        #expect(try hash(restarted) == hash(etcd) && restarted.store.keyCount == 4 && !restarted.store.isSealed)
    }

    @Test func tombstonesMustFollowTheNewestRecord() {
        follow()
        #expect([3, 6, 4, 5].map { copy.apply(retain(0...4, at: $0)).error } == [.malformed, .malformed, nil, nil])
        let outside = Format_ImportStep.with { $0.retained = .with { ($0.offsets, $0.subs) = ([.max], [0]) } }
        #expect(copy.apply(entry(.retain, outside) { $0.revision = 5 }).error == .malformed && copy.store.keyCount == 3)
    }

    // MARK: Freezing

    @Test func aFrozenClusterKeepsItsDataAndGivesLeasesTheirFullTimeAtTheEnd() throws {
        copy.state.promote(now: copy.now, extendMilliseconds: 0)
        copy.grant(7, ttl: 60)
        copy.put("k", "v", lease: 7)
        _ = copy.state.lessor.checkpoint(id: 7, remainingSeconds: 5, now: copy.now)
        #expect(copy.apply(entry(.freeze)).effect == .frozen && copy.put("k", "w").error == .readOnly)
        #expect(try !copy.restarted().store.isSealed && copy.state.leaseRenew(7, now: copy.now) == .notLeader)
        copy.clock = 500_000
        #expect(copy.state.expiredLeases(now: copy.now, max: 9).isEmpty)
        #expect(copy.apply(entry(.freeze) { $0.source = 5 }).error == .importing)
        #expect(copy.apply(entry(.freeze) { $0.run = 2 }).error == nil)
        #expect(copy.apply(entry(.finish)).error == .importTakenOver)
        #expect(copy.apply(entry(.finish) { $0.run = 2 }).error == nil)
        #expect(copy.secondsLeft(7) == 60 && copy.keys(ofLease: 7) == ["k"] && copy.put("k", "w").revision == 3)
    }

    @Test func anIncompleteImportCannotBeFrozen() {
        copy.apply(entry(.begin) { $0.isReadable = true })
        #expect(copy.apply(entry(.freeze)).error == .importing)
    }

    @Test func leasesHaveTheKeysOfTheLastImportedRevision() {
        for machine in [etcd, copy] {
            machine.state.promote(now: machine.now, extendMilliseconds: 0)
            machine.grant(7, ttl: 600)
            machine.put("freed", "", lease: 7)
        }
        copy.apply(entry(.freeze))
        etcd.put("freed", "")
        etcd.grant(8, ttl: 600)
        etcd.put("orphan", "", lease: 8)
        send(to: copy)
        copy.apply(entry(.finish))
        // Lease 8 has not arrived, and its key must not live for ever.
        #expect(copy.keys(ofLease: 7) == [] && copy.keys(ofLease: 8) == ["orphan"] && copy.secondsLeft(8) == 60)
    }

    @Test(arguments: [Lineage.Cause.bootstrap, .restore]) func onlyARestoreEndsTheImport(cause: Lineage.Cause) {
        follow()
        copy.state.lineage = Lineage(cause)
        copy.apply(Command.beginLineage(id: 9, time: 1))
        #expect(copy.put("k", "v").error == (cause == .restore ? nil : .readOnly))
    }
}
