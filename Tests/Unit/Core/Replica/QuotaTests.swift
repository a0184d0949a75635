// The leader keeps the writes of all members within its quota. A test sets the measured size of the database by hand.

import MoonraftBase
import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct QuotaTests {
    private let cluster = Cluster()

    /// With its margin, the leader has 17,000 bytes.
    init() throws {
        cluster.machineConfiguration.quotaBytes = 16_000
        try cluster.startAll()
        try cluster.elect(1)
    }

    /// A put that costs 5,000 bytes.
    private func put(_ key: String) -> [UInt8] {
        var body = ByteWriter(capacity: 5000)
        body.string(1, key)
        body.string(2, String(repeating: "v", count: 5000 - Int(QuotaCost.keyOverhead) - key.utf8.count))
        return Command.encode(kind: .put, body: body.bytes)
    }

    private let delete = Command.encode(kind: .deleteRange, body: [0x0A, 1, 0x7A])

    /// Gives the commands to a member in one turn.
    private func propose(_ entries: [[UInt8]], by id: MemberID) throws -> [Asked] {
        let asked = entries.map { _ in Asked() }
        for (entry, waiter) in zip(entries, asked) {
            try cluster.replica(id).handle(.propose(Proposal(entry: entry, waiter: waiter)), now: cluster.now)
        }
        try cluster.settle()
        return asked
    }

    private func error(_ asked: Asked) -> ApplyError? {
        if case .applied(let result, _, _)? = asked.responses.first { result.error } else { nil }
    }

    @Test func unfinishedWritesOfAllMembersCountTogether() throws {
        cluster.loseAppends()
        let before = try cluster.replica(1).lastIndex
        for id in cluster.ids { _ = try propose([put("a\(id)"), put("b\(id)")], by: id) }
        #expect(try cluster.replica(1).lastIndex == before + 2)
    }

    @Test(arguments: [1, 2] as [MemberID])
    func postponedWritesAreAppliedOnceIfTheyFitAndHoldUpNoDeletion(member: MemberID) throws {
        let keys = ["a", "b", "c", "d", "e"]
        let asked = try propose([put("a"), put("b"), put("c"), put("d"), delete, put("e")], by: member)
        #expect(asked.map(\.wasApplied) == [true, true, false, false, true, false])
        #expect(try cluster.ticks(atMost: 10) { asked.allSatisfy(\.wasApplied) } != nil)
        #expect(try keys.map { try cluster.version(of: $0, at: 3) } == [1, 1, 1, 1, 1])
        #expect(try cluster.replica(1).machine.alarms.isEmpty)
    }

    @Test func aFullLeaderPutsTheAlarmBeforeTheWritesOfAMemberThatStillSeesSpace() throws {
        try cluster.replica(1).machine.storageBytes = 12_001
        let asked = try propose([put("a"), put("b"), delete], by: 2)
        #expect(asked.map(error) == [.noSpace, .noSpace, nil] && asked[2].wasApplied)
        for id in cluster.ids {
            #expect(try cluster.replica(id).machine.hasNoSpaceAlarm)
            #expect(try cluster.version(of: "a", at: id) == 0)
        }
    }

    @Test func aLeaderWithAFullKeyIndexRaisesTheAlarmEvenIfItsDatabaseHasNoQuota() throws {
        let cluster = Cluster()
        cluster.machineConfiguration.quotaBytes = -1
        cluster.storeConfiguration.indexQuotaBytes = 10_000
        try cluster.startAll()
        try cluster.elect(1)
        let asked = try ["a", "b", "c"].map { try cluster.put(String(repeating: $0, count: 5000), by: 2) }
        #expect(asked.map(error) == [nil, nil, .noSpace])
        #expect(try cluster.replica(3).machine.hasNoSpaceAlarm)
        #expect(try cluster.replica(1).exhaustedStorage?.isIndex == true)
    }

    @Test func theLastWriteThatFitsIsAppendedAtOnce() throws {
        try cluster.replica(1).machine.storageBytes = 12_000
        #expect(try propose([put("a")], by: 2)[0].wasApplied)
    }

    @Test func aLeaderThatCompactsRaisesNoAlarm() throws {
        try cluster.put("k", by: 1)
        try cluster.propose(Command.compact(revision: 2), by: 1)
        try cluster.replica(1).machine.storageBytes = 17_000
        let asked = try propose([put("a")], by: 2)[0]
        #expect(asked.responses.isEmpty)
        try cluster.replica(1).machine.storageBytes = 1000
        #expect(try cluster.ticks(atMost: 10) { asked.wasApplied } != nil)
    }

    @Test func aNewLeaderCountsTheEntriesThatItInherits() throws {
        cluster.passes = { message in
            if case .raft(let raft) = message, case .appendResponse = raft.body { false } else { true }
        }
        _ = try propose([put("a"), put("b")], by: 1)
        cluster.crash(1)
        _ = try cluster.ticks { try [2, 3].contains { try cluster.replica($0).role == .leader } }
        let leader = try #require(try cluster.replica(2).leader)
        let before = try cluster.replica(leader).lastIndex
        _ = try propose([put("c")], by: leader)
        #expect(try cluster.replica(leader).lastIndex == before)
    }
}
