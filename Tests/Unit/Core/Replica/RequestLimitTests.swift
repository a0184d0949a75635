// Every queue of the replica has a limit. The last request that fits is served, and the next one is rejected.
import MoonraftBase
import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct RequestLimitTests {
    /// Gives all requests to a member in one turn.
    private func together(_ count: Int, _ cluster: Cluster, at id: MemberID, _ request: (Int, Asked) -> ReplicaInput)
        throws -> [Asked]
    {
        let asked = (0..<count).map { _ in Asked() }
        for (number, waiter) in asked.enumerated() {
            try cluster.replica(id).handle(request(number, waiter), now: cluster.now)
        }
        try cluster.settle()
        return asked
    }

    private func proposeTogether(_ entries: [[UInt8]], _ cluster: Cluster, at id: MemberID) throws -> [Asked] {
        try together(entries.count, cluster, at: id) { .propose(Proposal(entry: entries[$0], waiter: $1)) }
    }

    @Test(arguments: [1, 2] as [MemberID]) func onlySoManyProposalsWait(member: MemberID) throws {
        let cluster = try Cluster.led { $0.replica.maxPendingProposals = 3 }
        cluster.loseAppends()
        let asked = try (0..<4).map { try cluster.put("k\($0)", by: member) }
        #expect(asked.map(\.rejection) == [nil, nil, nil, .tooManyRequests])
        #expect(try cluster.replica(member).pendingRequests == 3)
        #expect(try cluster.replica(member).statistics.failedProposals == 0, "it never reached Raft")

        cluster.loseNothing()
        try cluster.pass(ticks: 15)
        #expect(asked.map(\.wasApplied) == [true, true, true, false])
        #expect(try cluster.replica(member).pendingRequests == 0)
    }

    @Test(arguments: [1, 2] as [MemberID]) func aLeaseDoesNotGrowUntilItsEndWouldExhaustTheMemory(member: MemberID)
        throws
    {
        // Each of these keys counts 172 bytes.
        let cluster = try Cluster.led { $0.replica.leaseLimit = LeaseLimit(maxBytes: 500) }
        for lease in [7, 8] as [Int64] {
            try cluster.propose(Command.leaseGrant(id: lease, ttlSeconds: 600), by: member)
        }
        func put(_ key: String, lease: Int64, inTransaction: Bool = false) throws -> NodeError? {
            let put = ByteWriter.encode {
                $0.string(1, key)
                $0.int64(3, lease)
            }
            let txn = ByteWriter.encode { $0.message(2, ByteWriter.encode { $0.message(2, put) }) }
            let entry = inTransaction ? Command.encode(kind: .txn, body: txn) : Command.encode(kind: .put, body: put)
            return try cluster.propose(entry, by: member).rejection
        }
        #expect(try ["a", "b", "c", "d", "a"].map { try put($0, lease: 7) } == [nil, nil, nil, .leaseFull, nil])
        #expect(try put("d", lease: 7, inTransaction: true) == .leaseFull)
        #expect(try [put("a", lease: 8), put("d", lease: 7)] == [nil, nil], "a key that leaves makes room")
    }

    @Test func leaderQueriesAndChangesShareTheLimitOfProposals() throws {
        let cluster = try Cluster.led { $0.replica.maxPendingProposals = 2 }
        cluster.loseRequests()
        #expect(try cluster.ask(2) { .leaseRenew(7, $0) }.responses.isEmpty)
        #expect(try cluster.change(.newLearner(9), by: 2).responses.isEmpty)
        #expect(try cluster.ask(2) { .leaseRenew(7, $0) }.rejection == .tooManyRequests)
        #expect(try cluster.change(.newLearner(9), by: 2).rejection == .tooManyRequests)
        #expect(try cluster.put("a", by: 2).rejection == .tooManyRequests)
    }

    @Test func onlySoManyRequestsWaitForALeader() throws {
        let cluster = Cluster()
        cluster.configure = { $0.replica.maxPendingProposals = 2 }
        try cluster.startAll()
        let put = try cluster.put("a", by: 2)
        let reads = try (0..<2).map { _ in try cluster.ask(2) { .read($0) } }
        #expect(reads.map(\.rejection) == [nil, .tooManyRequests])
        #expect(try cluster.replica(2).statistics.failedReads == 1)
        try cluster.elect(1)
        #expect(put.wasApplied && reads.map(\.mayRead) == [true, false])
    }

    @Test func writesStopWhileTheBackendIsTooFarBehind() throws {
        let cluster = try Cluster.led { options in
            options.replica.backendInterval = .seconds(3600)
            if options.memberID == 1 { options.replica.maxPendingBytes = 0 }
        }
        for member in [1, 2] as [MemberID] {
            #expect(try cluster.put("a", by: member).wasApplied)
            #expect(try cluster.put("a", by: 1).rejection == .tooManyRequests)
            #expect(try cluster.put("a", by: 2).rejection == .tooManyRequests)
            try cluster.ask(1) { .commitToBackend($0) }
            try cluster.pass(ticks: 1)
        }
        #expect(try cluster.version(of: "a", at: 3) == 2)
    }

    /// Each of these deletes counts 172 bytes. The follower gets all of them in one append.
    @Test(arguments: [(171, [1, 1, 1]), (172, [2, 1]), (516, [3])] as [(Int, [Int])], [1, 3] as [MemberID])
    func deletesThatAreCommittedTogetherWaitForTheBackend(row: (limit: Int, batches: [Int]), member: MemberID) throws {
        let cluster = try Cluster.led { if $0.memberID == member { $0.replica.maxPendingDeleteBytes = row.limit } }
        let keys = ["a", "b", "c"]
        for key in keys { try cluster.put(key, by: 1) }
        let deletes = keys.map { key in
            Command.encode(kind: .deleteRange, body: ByteWriter.encode { $0.string(1, key) })
        }
        let asked = try proposeTogether(deletes, cluster, at: 1)
        let store = try cluster.replica(member).machine.store
        var batches = [3 - store.keyCount]
        while store.keyCount > 0, batches.count < 4 {
            let before = store.keyCount
            try cluster.replica(member).advanceBackend(cluster.now)
            try cluster.settle()
            batches.append(before - store.keyCount)
        }
        #expect(batches == row.batches && asked.allSatisfy(\.wasApplied))
    }

    @Test(arguments: [171, 172], [1, 2] as [MemberID])
    func aLargeDeleteReturnsToItsMemberWhileAnotherIsNotApplied(limit: Int, member: MemberID) throws {
        let cluster = try Cluster.led { $0.replica.maxPendingDeleteBytes = limit }
        func delete(_ key: String, inTransaction: Bool, by id: MemberID) throws -> Asked {
            let delete = ByteWriter.encode {
                $0.string(1, key)
                $0.string(2, key + "~")
            }
            let txn = ByteWriter.encode { $0.message(2, ByteWriter.encode { $0.message(3, delete) }) }
            let entry =
                inTransaction ? Command.encode(kind: .txn, body: txn) : Command.encode(kind: .deleteRange, body: delete)
            return try cluster.propose(entry, by: id)
        }
        for key in ["a", "b", "c"] { try cluster.put(key, by: 1) }
        cluster.loseAppends()
        let first = try delete("a", inTransaction: false, by: 3)
        #expect(try delete("b", inTransaction: true, by: member).rejection == (limit == 171 ? .tooManyRequests : nil))
        let put = try cluster.put("d", by: member)
        cluster.loseNothing()
        try cluster.pass(ticks: 15)
        #expect(first.wasApplied && put.wasApplied)
        #expect(try delete("c", inTransaction: true, by: member).wasApplied)
    }

    @Test func writesStopWhileTooMuchIsNotCommitted() throws {
        let cluster = try Cluster.led { $0.raft.maxUncommittedBytes = 100 }
        cluster.loseAppends()
        #expect(try cluster.propose(putEntry(ofBytes: 90), by: 1).responses.isEmpty)
        #expect(try cluster.propose(putEntry(ofBytes: 11), by: 1).rejection == .tooManyRequests)
        #expect(try cluster.propose(putEntry(ofBytes: 11), by: 2).rejection == .tooManyRequests)
        #expect(try cluster.propose(putEntry(ofBytes: 10), by: 1).responses.isEmpty)
    }

    @Test func onlySoManyReadsShareARound() throws {
        let cluster = try Cluster.led { $0.replica.maxPendingReads = 2 }
        let asked = try together(3, cluster, at: 2) { .read($1) }
        #expect(asked.map(\.mayRead) == [true, true, false])
        #expect(asked.last?.rejection == .tooManyRequests)
    }

    @Test func onlySoManyCallersWaitForTheBackend() throws {
        let cluster = try Cluster.led(1) { $0.replica.maxCommitWaiters = 2 }
        let commits = try together(3, cluster, at: 1) { .commitToBackend($1) }
        #expect(commits.map(\.rejection) == [nil, nil, .tooManyRequests])
        let rebuilds = try together(3, cluster, at: 1) { .defragment($1) }
        #expect(rebuilds.map(\.rejection) == [nil, nil, .tooManyRequests])
    }

    @Test func changesOfMembersQueueUpToTheLimitAndAreMadeInOrder() throws {
        let cluster = try Cluster.led { options in
            options.replica.maxQueuedChanges = 2
            options.replica.maxLearners = 9
        }
        cluster.loseAppends()
        let asked = try (11...14).map { try cluster.change(.newLearner($0)) }
        #expect(asked.map(\.rejection) == [nil, nil, nil, .tooManyRequests])
        cluster.loseNothing()
        try cluster.pass(ticks: 15)
        #expect(asked.map(\.memberIDs?.last) == [11, 12, 13, nil])
    }

    /// A follower adds a tag of 16 bytes to the entry.
    @Test(arguments: [(member: 1, largest: 100), (member: 2, largest: 84)] as [(member: MemberID, largest: Int)])
    func anEntryThatIsTooLargeFailsAlone(member: MemberID, largest: Int) throws {
        let cluster = try Cluster.led { $0.raft.maxEntryBytes = 100 }
        let asked = try proposeTogether([20, largest + 1, largest].map(putEntry), cluster, at: member)
        #expect(asked.map(\.wasApplied) == [true, false, true])
        #expect(asked.map(\.rejection) == [nil, .requestTooLarge, nil])
        #expect(try cluster.replica(member).statistics.failedProposals == 0)
        #expect(try cluster.replica(member).statistics.proposedBytes == UInt64(21 + 2 * largest))
    }

    @Test func forwardedCommandsAreCutIntoMessages() throws {
        let cluster = try Cluster.led { $0.replica.maxForwardBytes = 100 }
        let before = cluster.requests.count
        let asked = try proposeTogether([30, 30, 30, 120, 30].map(putEntry), cluster, at: 2)
        let counts = cluster.requests.dropFirst(before).map { request in
            if case .propose(let entries) = request.body { entries.count } else { 0 }
        }
        #expect(counts == [2, 1, 1, 1])
        #expect(asked.map(\.wasApplied) == [true, true, true, true, true])
    }

    @Test func aCommandAboveTheFeatureLevelFailsAlone() throws {
        let cluster = try Cluster.ofNextRelease()
        let grant = Command.leaseGrant(id: 7, ttlSeconds: 60)
        let asked = try proposeTogether([putEntry(ofBytes: 10), grant], cluster, at: 1)
        #expect(asked.map(\.wasApplied) == [true, false])
        #expect(asked.map(\.rejection) == [nil, .notCapable])
        #expect(try cluster.replica(1).machine.leaseCount == 0)
    }

    @Test func aListHasOneToSixteenChanges() throws {
        func list(_ count: Int) -> ChangeList { ChangeList((0..<count).map { .remove(MemberID(UInt64($0) + 1)) }) }
        #expect(list(0).encoded == nil && list(17).encoded == nil)
        for count in [1, 16] { #expect(ChangeList(decoding: try #require(list(count).encoded)) == list(count)) }
        let long = ChangeList([
            .add(Member(id: 9, name: "", peerURLs: [String(repeating: "u", count: 700)], clientURLs: []))
        ])
        let bytes = try #require(long.encoded)
        #expect(ChangeList(decoding: bytes) == long)
        #expect(ChangeList(decoding: bytes.dropLast()) == nil && ChangeList(decoding: bytes + [0]) == nil)
    }
}
