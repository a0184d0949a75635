// Every request gets one response: when it is served, when its time of seven seconds is over, or when the member stops.
import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct RequestTimeoutTests {
    /// A write, a read, two queries about a lease and a change of members.
    private func oneOfEachKind(_ cluster: Cluster, at id: MemberID) throws -> [Asked] {
        [
            try cluster.put("a", by: id), try cluster.ask(id) { .read($0) },
            try cluster.ask(id) { .leaseRenew(7, $0) },
            try cluster.ask(id) { .leaseTimeToLive(7, withKeys: false, $0) },
            try cluster.change(.newLearner(9), by: id),
        ]
    }

    private func rejections(_ asked: [Asked]) -> Set<NodeError?> { Set(asked.map(\.rejection)) }

    @Test func requestsThatTheLeaderNeverGetsTimeOut() throws {
        let cluster = try Cluster.led()
        try cluster.pass(ticks: 80)
        cluster.loseRequests()
        let since = cluster.now
        // The second read waits for the round of the first.
        let asked = try oneOfEachKind(cluster, at: 2) + [cluster.ask(2) { .read($0) }]
        try cluster.pass(ticks: 10)
        let later = try oneOfEachKind(cluster, at: 2)

        try cluster.pass(ticks: 60)
        #expect(asked.flatMap(\.responses).isEmpty)
        try cluster.pass(ticks: 1)
        #expect(rejections(asked) == [.timedOut])
        #expect(later.flatMap(\.responses).isEmpty)
        let late = try #require(asked.first?.late)
        #expect(late.since == since && late.until == cluster.now && !late.lackedLeader)

        try cluster.pass(ticks: 10)
        #expect(rejections(asked + later) == [.timedOut])
        #expect(try cluster.replica(2).statistics.failedProposals == 2)
        #expect(try cluster.replica(2).pendingRequests == 0)
    }

    @Test func whatTheLeaderCannotCommitTimesOutAndGetsNoSecondResponse() throws {
        let cluster = try Cluster.led { $0.replica.maxLearners = 2 }
        cluster.loseAppends()
        let asked = [
            try cluster.put("a", by: 1), try cluster.change(.newLearner(8)), try cluster.change(.newLearner(9)),
        ]
        try cluster.pass(ticks: 70)
        #expect(asked.flatMap(\.responses).isEmpty)
        try cluster.pass(ticks: 1)
        #expect(rejections(asked) == [.timedOut])

        cluster.loseNothing()
        try cluster.pass(ticks: 15)
        #expect(rejections(asked) == [.timedOut])
        #expect(try cluster.version(of: "a", at: 1) == 1)
        #expect(try cluster.replica(1).machine.members.map(\.id) == [1, 2, 3, 8], "the second was never proposed")
    }

    /// etcd has an error of its own for this.
    @Test func aTimeoutNamesTheLeaderThatWasLostMeanwhile() throws {
        let cluster = try Cluster.led()
        cluster.passes = { $0.from != 2 && $0.to != 2 }
        let asked = try oneOfEachKind(cluster, at: 2)
        try cluster.pass(ticks: 70)
        #expect(asked.flatMap(\.responses).isEmpty)
        try cluster.pass(ticks: 1)
        #expect(rejections(asked) == [.timedOutByLeaderFailure])
        #expect(asked.first?.late?.lackedLeader == true)
        let statistics = try cluster.replica(2).statistics
        #expect([statistics.failedProposals, statistics.failedReads, statistics.slowReads] == [1, 1, 1])
    }

    @Test func requestsWaitForALeaderUntilTheirOwnDeadline() throws {
        let cluster = Cluster()
        try cluster.startAll()
        cluster.passes = { _ in false }
        let asked = try oneOfEachKind(cluster, at: 2)
        try cluster.pass(ticks: 40)
        let later = try oneOfEachKind(cluster, at: 2)
        try cluster.pass(ticks: 30)
        #expect(asked.flatMap(\.responses).isEmpty)
        try cluster.pass(ticks: 1)
        #expect(asked.allSatisfy { $0.rejection == .timedOut || $0.rejection == .timedOutByLeaderFailure })
        #expect(try cluster.replica(2).pendingRequests == 5)

        cluster.loseNothing()
        try cluster.elect(1)
        #expect(later.map(\.responses.count) == [1, 1, 1, 1, 1] && rejections(later) == [nil])
        #expect(try cluster.version(of: "a", at: 1) == 1)
    }

    @Test func nothingIsSentToALeaderThatCannotBeReached() throws {
        let cluster = try Cluster.led()
        try cluster.give(.unreachable(1), to: 2)
        let before = cluster.requests.count
        let asked = [
            try cluster.put("a", by: 2), try cluster.ask(2) { .leaseRenew(7, $0) },
            try cluster.change(.newLearner(9), by: 2),
        ]
        try cluster.pass(ticks: 3)
        #expect(cluster.requests.count == before && asked.flatMap(\.responses).isEmpty)
        try cluster.give(.reachable(1), to: 2)
        #expect(asked.map(\.responses.count) == [1, 1, 1] && rejections(asked) == [nil])
    }

    @Test func whatTheOldLeaderNeverGotGoesToTheNewOne() throws {
        let cluster = try Cluster.led()
        cluster.loseRequests()
        let asked = try oneOfEachKind(cluster, at: 2)
        cluster.loseNothing()
        try cluster.elect(3)
        #expect(asked.map(\.responses.count) == [1, 1, 1, 1, 1] && rejections(asked) == [nil])
        #expect(try cluster.version(of: "a", at: 3) == 1)
    }

    enum Place: CaseIterable { case leader, follower, withoutLeader }

    @Test(arguments: Place.allCases) func aMemberThatStopsRejectsEveryRequestOnce(place: Place) throws {
        let cluster = Cluster()
        try cluster.startAll()
        if place != .withoutLeader { try cluster.elect(1) }
        cluster.passes = { _ in false }
        let id: MemberID = place == .leader ? 1 : 2
        var asked = try oneOfEachKind(cluster, at: id) + oneOfEachKind(cluster, at: id)
        for _ in 0..<2 { asked.append(try cluster.ask(id) { .defragment($0) }) }
        if place == .leader { asked.append(try cluster.ask(id) { .transferLeadership(to: 3, $0) }) }
        let unseen = Asked()
        let replica = try cluster.replica(id)
        replica.handle(.propose(Proposal(entry: putEntry(ofBytes: 10), waiter: unseen)), now: cluster.now)
        #expect(asked.flatMap(\.responses).isEmpty)

        for _ in 0..<2 { replica.rejectAll(.stopped) }
        try cluster.settle()
        #expect(rejections(asked + [unseen]) == [.stopped])
        #expect(replica.pendingRequests == 0 && replica.statistics.failedProposals == 0)
    }

    // MARK: Requests and responses that are not right

    @Test func onlyAFittingResponseEndsARequest() throws {
        let cluster = try Cluster.led()
        cluster.loseRequests()
        let asked = try (0..<3).map { try cluster.put("k\($0)", by: 2) }
        let last = try #require(cluster.requests.last)
        func respond(run: UInt64, _ body: PeerResponse.Body) throws {
            let response = PeerResponse(from: 1, to: 2, run: run, number: last.number - 1, count: 1, body: body)
            try cluster.give(.received(.response(response)), to: 2)
        }
        try respond(run: last.run + 1, .rejected(.tooManyRequests))
        try respond(run: last.run, .leaseRenewed(timeToLiveSeconds: 5))
        #expect(asked.flatMap(\.responses).isEmpty)
        try respond(run: last.run, .rejected(.tooManyRequests))
        #expect(asked.map(\.rejection) == [nil, .tooManyRequests, nil])
    }

    @Test func aForwardedCommandWithAnotherTagIsRejected() throws {
        let cluster = try Cluster.led()
        let entry = Command.tagged(putEntry(ofBytes: 10), tag: EntryTag(run: 5, number: 8).bytes)
        let request = PeerRequest(
            from: 2, to: 1, term: try cluster.replica(1).term, run: 5, number: 7, body: .propose([entry, entry]))
        let effects = try cluster.effects(of: .received(.request(request)), at: 1)
        let rejection = PeerResponse(from: 1, to: 2, run: 5, number: 7, count: 2, body: .rejected(.requestTooLarge))
        #expect(effects.messages == [.response(rejection)])
        #expect(effects.warnings.first?.contains("member 2 ") == true)
        #expect(try cluster.version(of: "k", at: 1) == 0)
    }
}
