import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftRaftCore

import Testing

@testable import MoonraftReplica
@testable import MoonraftSimulation
@testable import MoonraftStateMachine

/// A member with a damaged database halts, keeps its log and its vote, and gets a good copy from the leader.
@Suite struct RepairTests {
    /// The members know each other's releases, and their backends have the key "a". Member 1 leads.
    private func cluster(_ count: Int = 3, configure: @escaping (inout RecoveryOptions) -> Void = { _ in }) throws
        -> Cluster
    {
        let cluster = Cluster(count)
        cluster.configure = configure
        try cluster.startAll()
        try cluster.pass(ticks: 1)
        try cluster.exchangeHellos()
        try cluster.elect(1)
        try cluster.put("a", by: 1)
        try cluster.pass(ticks: 2)
        return cluster
    }

    @Test func aDamagedFollowerStillCountsForTheQuorumAndIsRepaired() throws {
        let cluster = try cluster()
        cluster.crash(3)
        try cluster.give(.damaged(.file("bad page")), to: 2)
        #expect(try cluster.replica(2).isRepairing)
        #expect(try cluster.put("b", by: 1).wasApplied)
        #expect(try cluster.version(of: "b", at: 2) == 0)

        try cluster.expectRepair(of: 2)
        #expect(try cluster.version(of: "b", at: 2) == 1)
        #expect(try cluster.put("c", by: 2).wasApplied)
    }

    @Test func aRepairKeepsTheEntriesAfterItsSnapshot() throws {
        let cluster = try cluster()
        try cluster.give(.damaged(.file("bad page")), to: 2)
        // The leader's backend does not get this entry before the copy is made.
        try cluster.put("later", by: 1)
        let last = try cluster.replica(2).lastIndex
        cluster.passes = { _ in false }
        try cluster.sendSnapshots()
        #expect(try !cluster.replica(2).isRepairing && cluster.replica(2).lastIndex == last)
        #expect(try cluster.version(of: "later", at: 2) == 1)
    }

    @Test func aDamagedLeaderHandsOverToAHealthyMember() throws {
        let cluster = try cluster()
        try cluster.give(.damaged(.file("bad page")), to: 2)
        _ = try cluster.failSnapshots()
        try cluster.give(.damaged(.file("bad page")), to: 1)
        #expect(try cluster.replica(3).role == .leader)
        try cluster.expectRepair(of: 1)
        try cluster.expectRepair(of: 2)
    }

    @Test func aDamagedLeaderHandsOverToMembersThatWereJustRepaired() throws {
        let cluster = try cluster()
        for id in [2, 3] as [MemberID] { try cluster.give(.damaged(.file("bad page")), to: id) }
        try cluster.sendSnapshots()
        try cluster.give(.damaged(.file("bad page")), to: 1)
        try cluster.expectRepair(of: 1)
    }

    @Test func withoutAnyIntactCopyTheLeaderSaysSo() throws {
        let cluster = try cluster()
        for id in [2, 3, 1] as [MemberID] { try cluster.give(.damaged(.file("bad page")), to: id) }
        try cluster.pass(ticks: 101)
        let wait = NodeLogEvent.repairWaits(
            since: .seconds(10), leader: MemberName(id: 1, name: "m1"), isLeader: true)
        #expect(cluster.logEvents[1]?.contains(wait) == true)
    }

    @Test func theGoodCopyWaitsUntilTheLogHasItsLastEntry() throws {
        let cluster = try cluster()
        try cluster.give(.damaged(.file("bad page")), to: 2)
        let replica = try cluster.replica(2)
        let index = replica.lastIndex + 1
        let term = replica.term
        let append = Message.AppendRequest(
            previousIndex: index - 1, previousTerm: term, commit: index,
            entries: [Entry(index: index, term: term, data: [])])
        replica.handle(.received(.raft(Message(from: 1, to: 2, term: term, body: .append(append)))), now: cluster.now)
        let metadata = SnapshotMetadata(index: index, term: term, confState: replica.raft.confState)
        replica.handle(
            .snapshotArrived(Message(from: 1, to: 2, term: term, body: .snapshot(metadata))), now: cluster.now)
        let effects = replica.takeEffects(now: cluster.now)
        #expect(effects.install == nil)
        replica.handle(.persisted(sequence: try #require(effects.persist).sequence), now: cluster.now)
        #expect(replica.takeEffects(now: cluster.now).install == metadata)
    }

    @Test func aDamagedMemberWithTheOnlyNewestLogPassesItOn() throws {
        let cluster = try cluster()
        cluster.crash(3)
        #expect(try cluster.put("b", by: 1).wasApplied)
        cluster.crash(1)
        try cluster.loseDatabase(of: 2)
        try cluster.start(3)
        try cluster.expectRepair(of: 2)
        #expect(try cluster.replica(3).role == .leader && cluster.version(of: "b", at: 2) == 1)
    }

    @Test(arguments: [[.newLearner(4)], [.newLearner(4), .remove(4)]] as [[MembershipChange]])
    func membershipChangesDuringARepairDoNotPreventAnElection(changes: [MembershipChange]) throws {
        let cluster = try cluster()
        try cluster.give(.damaged(.file("bad page")), to: 2)
        _ = try cluster.failSnapshots()
        for change in changes { #expect(try cluster.change(change).memberIDs != nil) }
        cluster.crash(3)
        #expect(try cluster.put("b", by: 1).wasApplied)
        cluster.crash(1)
        try cluster.start(3)
        try cluster.expectRepair(of: 2)
        #expect(
            try cluster.version(of: "b", at: 2) == 1
                && cluster.replica(2).raft.confState == cluster.replica(3).raft.confState)
    }

    @Test func aMemberWithoutItsDatabaseKeepsItsVote() throws {
        let cluster = try cluster()
        let before = try cluster.replica(2).raft.hardState
        try cluster.loseDatabase(of: 2)
        let replica = try cluster.replica(2)
        #expect(replica.isRepairing && replica.raft.confState.voters == [1, 2, 3])
        #expect(replica.term == before.term && replica.raft.vote == before.vote)
        try cluster.expectRepair(of: 2)
        #expect(try cluster.version(of: "a", at: 2) == 1)
    }

    @Test func aMemberWithoutItsDatabaseStartsAlthoughAPowerFailureUndidItsLastMarker() throws {
        let cluster = try cluster { options in
            options.wal.segmentBytes = 4_096
            options.raft.maxEntryBytes = options.wal.maxEntryBytes
            options.replica.snapshotCount = 100
            options.replica.catchUpEntries = 3
        }
        for _ in 0..<150 { try cluster.put("b", by: 1) }
        try cluster.pass(ticks: 2)
        try cluster.loseDatabase(of: 2)
        #expect(try cluster.members[2]?.wal?.snapshot.index == 1 && cluster.replica(2).raft.log.firstIndex > 100)
        try cluster.expectRepair(of: 2)
        #expect(try cluster.version(of: "b", at: 2) == 150)
    }

    @Test func aComparisonWithADamagedValueHaltsTheMemberBeforeItsNextCommit() throws {
        let cluster = try cluster()
        try cluster.damageRecords(of: 2)
        let committed = cluster.members[2]?.member.backend.state.appliedIndex
        #expect(try cluster.propose(Self.putIfValueIsKept("a"), by: 1).wasApplied)
        try cluster.pass(ticks: 3)
        #expect(try cluster.replica(2).isRepairing)
        #expect(cluster.members[2]?.member.backend.state.appliedIndex == committed)
        #expect(cluster.logEvents[2]?.contains(.recordDamaged(revision: 2, key: [0x61], isRepairable: true)) == true)

        try cluster.expectRepair(of: 2)
        #expect(try cluster.version(of: "a", at: 2) == 2)
    }

    @Test func aSoleVoterRejectsOnlyWhatNeedsTheDamagedRecord() throws {
        let cluster = try cluster(1)
        try cluster.damageRecords(of: 1)
        let asked = try cluster.propose(Self.putIfValueIsKept("a"), by: 1)
        guard case .applied(let result, _, _)? = asked.responses.first else { throw MVCCError.sealed }
        #expect(try result.error == .dataLoss && cluster.version(of: "a", at: 1) == 1)
        #expect(try cluster.put("b", by: 1).wasApplied)
        try cluster.pass(ticks: 1)
        #expect(try cluster.replica(1).isDamaged && !cluster.replica(1).isRepairing)
        #expect(cluster.logEvents[1]?.contains(.recordDamaged(revision: 2, key: [0x61], isRepairable: false)) == true)

        try cluster.give(.scrubbed, to: 1)
        #expect(try !cluster.replica(1).isDamaged)
    }

    // MARK: Running hashes

    @Test(arguments: [1, 3] as [MemberID]) func aMemberThatSilentlyDivergedIsRepairedWithoutAnAlarm(id: MemberID) throws
    {
        let cluster = try cluster()
        try cluster.diverge(id)
        #expect(try cluster.ticks { cluster.members[id]?.replica?.isRepairing == true } != nil)
        try cluster.expectRepair(of: id)
        try cluster.pass(ticks: 30)
        for member in cluster.ids {
            let replica = try cluster.replica(member)
            #expect(replica.machine.alarms.isEmpty && replica.statistics.repairs == (member == id ? 1 : 0))
        }
        #expect(try cluster.version(of: "stray", at: id) == 0)
    }

    @Test func aWrongCopyAndItsCopyDoNotReplaceTheRightOne() throws {
        let cluster = try cluster()
        try cluster.diverge(1)
        try cluster.give(.damaged(.file("bad page")), to: 2)
        try cluster.sendSnapshots()
        try cluster.pass(ticks: 30)
        #expect(try cluster.replica(1).machine.hasCorruptAlarm && !cluster.replica(3).isRepairing)

        try cluster.give(.damaged(.file("bad page")), to: 3)
        try cluster.pass(ticks: 30)
        #expect(cluster.snapshots.isEmpty, "nothing is repaired while it is unclear who is right")
    }

    @Test func aDamagedSoleVoterDoesNotOutvoteItsLearner() throws {
        let cluster = try cluster(1)
        try cluster.give(.damaged(.file("bad page")), to: 1)
        let replica = try cluster.replica(1)
        replica.compare(HashReport(round: 1, hash: 7, origin: 1), of: 1, now: cluster.now)
        #expect(replica.statistics.hashComparisons == 0)
    }

    @Test func withoutAMajorityNoCopyWinsAndTheAlarmIsRaised() throws {
        let cluster = try cluster(2)
        try cluster.diverge(2)
        try cluster.pass(ticks: 30)
        #expect(try cluster.replica(1).machine.alarms.map(\.member) == [1, 2])
        #expect(try !cluster.replica(1).isRepairing && !cluster.replica(2).isRepairing)
    }

    @Test(arguments: [1, 2] as [MemberID])
    func twoMembersThatDifferRaiseTheAlarmUntilTheThirdHasDecided(wrong: MemberID) throws {
        let cluster = try cluster()
        try cluster.dispute(wrong: wrong)
        try cluster.start(3)
        try cluster.exchangeHellos()
        #expect(try cluster.ticks { cluster.members[wrong]?.replica?.isRepairing == true } != nil)
        try cluster.expectRepair(of: wrong)
        try cluster.pass(ticks: 30)
        try cluster.put("b", by: 3)
        for id in cluster.ids {
            #expect(try cluster.replica(id).machine.alarms.isEmpty)
            #expect(try cluster.version(of: "stray", at: id) == 0 && cluster.version(of: "b", at: id) == 1)
        }
    }

    /// Members 1 and 2 differ, and member 3 has missed more than the log holds.
    private func disputeWithALaggingMember() throws -> Cluster {
        let cluster = try cluster { options in
            options.raft.maxRetainedEntries = 20
            options.raft.maxCatchUpEntries = 20
        }
        try cluster.dispute(wrong: 1)
        for _ in 0..<100 {
            try cluster.put("rejected", by: 1)
            try cluster.pass(ticks: 1)
        }
        try cluster.start(3)
        try cluster.pass(ticks: 30)
        #expect(try cluster.replica(3).lastIndex < cluster.replica(1).raft.log.firstIndex)
        return cluster
    }

    @Test func noRemovalMakesTheQuorumWaitForAWithheldSnapshot() throws {
        let cluster = try disputeWithALaggingMember()
        #expect(try cluster.replica(1).isReachable(3))
        // The leader tries the snapshot again from time to time.
        for _ in 0..<30 {
            try cluster.change(.remove(2))
            try cluster.pass(ticks: 1)
        }
        try cluster.change(.remove(3))
        #expect(try cluster.replica(1).raft.confState.voters == [1, 2])
    }

    @Test func noSnapshotReplacesACopyThatIsInDispute() throws {
        let cluster = try disputeWithALaggingMember()
        #expect(cluster.snapshots.isEmpty)

        try cluster.propose(Command.alarm(.deactivate, member: 3, type: .corrupt, origin: .client), by: 1)
        cluster.passes = { if case .integrity = $0 { false } else { true } }
        #expect(try cluster.ticks { !cluster.snapshots.isEmpty } != nil)
    }

    @Test(arguments: [false, true])
    func aSnapshotThatBeganBeforeAnAlarmReplacesNothing(hasAlarm: Bool) throws {
        let cluster = try cluster { options in
            options.raft.maxRetainedEntries = 20
            options.raft.maxCatchUpEntries = 20
        }
        cluster.crash(3)
        for _ in 0..<100 {
            try cluster.put("missed", by: 1)
            try cluster.pass(ticks: 1)
        }
        try cluster.start(3)
        #expect(try cluster.ticks { !cluster.snapshots.isEmpty } != nil)
        if hasAlarm { try cluster.propose(Command.alarm(.activate, member: 3, type: .corrupt, origin: .client), by: 1) }
        try cluster.pass(ticks: 1)
        try cluster.exchangeHellos()
        try cluster.sendSnapshots()
        #expect(try cluster.version(of: "missed", at: 3) == (hasAlarm ? 0 : 100))
    }

    @Test(arguments: [false, true])
    func anEntryInThePlaceOfACompactedOneIsAcknowledgedOnlyWithItsTerm(hasOtherTerm: Bool) throws {
        let cluster = try cluster { options in
            options.raft.maxRetainedEntries = 20
            options.raft.maxCatchUpEntries = 20
        }
        try cluster.put("old", by: 1)
        let follower = try cluster.replica(3)
        let (index, term) = (follower.lastIndex, follower.term)
        try cluster.elect(2)
        for _ in 0..<100 {
            try cluster.put("new", by: 2)
            try cluster.pass(ticks: 1)
        }
        #expect(follower.raft.log.snapshotIndex > index)
        let entry = Entry(index: index, term: hasOtherTerm ? follower.term : term, data: [1])
        let append = Message.AppendRequest(
            previousIndex: index - 1, previousTerm: term, commit: index - 1, entries: [entry])
        let rejected = follower.statistics.rejectedMessages
        try cluster.give(.received(.raft(Message(from: 2, to: 3, term: follower.term, body: .append(append)))), to: 3)
        #expect(follower.statistics.rejectedMessages - rejected == (hasOtherTerm ? 1 : 0))
        try cluster.put("later", by: 2)
        #expect(try cluster.version(of: "later", at: 3) == (hasOtherTerm ? 0 : 1))
    }

    @Test func anOperatorsAlarmStaysAlthoughAllCopiesAgree() throws {
        let cluster = try cluster()
        try cluster.propose(Command.alarm(.activate, member: 2, type: .corrupt, origin: .client), by: 1)
        try cluster.pass(ticks: 50)
        #expect(try cluster.replica(1).machine.hasCorruptAlarm)
    }

    /// if value(key) == "x" { put(key, "y") }
    private static func putIfValueIsKept(_ key: String) -> [UInt8] {
        let body = ByteWriter.encode { writer in
            writer.nested(1) { compare in
                compare.int64(2, Int64(CompareTarget.value))
                compare.string(3, key)
                compare.string(7, "x")
            }
            writer.nested(2) { operation in
                operation.nested(2) { put in
                    put.string(1, key)
                    put.string(2, "y")
                }
            }
        }
        return Command.encode(kind: .txn, body: body)
    }
}

extension Cluster {
    fileprivate func exchangeHellos() throws {
        for host in ids {
            for guest in ids where guest != host {
                let hello = PeerHello(peer: guest, peerInfo: try replica(guest).peerInfo, handshake: 1)
                try give(.receivedHello(hello), to: host)
            }
        }
    }

    /// Restarts the member first, so that no record is in its memory.
    fileprivate func damageRecords(of id: MemberID) throws {
        crash(id)
        try start(id)
        if ids.count == 1 { try elect(id) }
        let backend = try #require(members[id]?.member.backend)
        backend.state.damaged = backend.state.records.map(\.revision)
    }

    fileprivate func loseDatabase(of id: MemberID) throws {
        crash(id)
        members[id]?.member.backend.state = .lost
        try start(id)
    }

    /// Writes a key on one member only.
    fileprivate func diverge(_ id: MemberID) throws {
        let store = try replica(id).machine.store
        store.beginBatch()
        store.begin(reader: BackendStateRecordReader(try #require(members[id]?.member.backend)))
        Array("stray".utf8).withUnsafeBytes { _ = store.put(key: $0, value: $0, lease: 0) }
        store.commit()
        store.endBatch()
    }

    /// Member 3 is down, and the other two differ.
    fileprivate func dispute(wrong: MemberID) throws {
        hashesHistories = true
        crash(3)
        try diverge(wrong)
        try pass(ticks: 50)
        #expect(try replica(1).machine.hasCorruptAlarm && !replica(1).isRepairing && !replica(2).isRepairing)
    }

    fileprivate func expectRepair(of id: MemberID, sourceLocation: SourceLocation = #_sourceLocation) throws {
        for _ in 0..<200 where try replica(id).isRepairing {
            if hashesHistories { try exchangeHellos() }
            try sendSnapshots()
            try pass(ticks: 1)
        }
        try pass(ticks: 2)
        #expect(try !replica(id).isRepairing, sourceLocation: sourceLocation)
    }
}
