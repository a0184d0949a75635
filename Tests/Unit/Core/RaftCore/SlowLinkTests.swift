import MoonraftBase
import MoonraftRaftCore
import Testing

/// Appends take longer than an election timeout, and heartbeats overtake them.
@Suite struct SlowLinkTests {
    /// A cluster whose member 1 leads term 2, with entry 2 applied everywhere. An election timeout has 10 ticks.
    private func cluster() throws -> Scenario {
        var scenario = Scenario()
        try scenario.play("cluster voters=1,2,3 election=10\ncampaign 1\nquietly")
        return scenario
    }

    /// Lets time pass on `member` while bytes arrive from `peer`.
    private func tick(_ count: Int, on member: MemberID, receivingFrom peer: MemberID, _ scenario: inout Scenario) {
        scenario.with(member) { core in
            for _ in 0..<count {
                core.receiving(from: peer)
                core.tick()
            }
        }
    }

    /// The number of entries in each append that is on its way to member 2.
    private func appends(_ scenario: Scenario) -> [Int] {
        scenario.inbox(2).compactMap { if case .append(let request) = $0.body { request.entries.count } else { nil } }
    }

    /// Member 2 responds to a heartbeat that has overtaken all appends.
    private func acknowledgeHeartbeat(_ scenario: inout Scenario) throws {
        try scenario.with(1) { try $0.step(Message(from: 2, to: 1, term: 2, body: .heartbeatResponse(round: 0))) }
        try scenario.play("ready 1")
    }

    @Test func onlyTheLeadersBytesKeepAFollowerFromCampaigning() throws {
        var scenario = try cluster()
        tick(30, on: 2, receivingFrom: 1, &scenario)
        #expect(scenario[2].core.leader == 1)
        tick(30, on: 3, receivingFrom: 2, &scenario)
        #expect(scenario[3].core.role == .preCandidate)
    }

    @Test func aFollowersBytesCountForTheLeadersQuorum() throws {
        var scenario = try cluster()
        tick(30, on: 1, receivingFrom: 2, &scenario)
        #expect(scenario[1].core.role == .leader)
        try scenario.play("tick 1 10")
        #expect(scenario[1].core.role == .follower)
    }

    @Test func aHungLeaderIsReplacedWhileItsDataStillArrives() throws {
        var scenario = try cluster()
        for _ in 0..<12 {
            for follower: MemberID in [2, 3] {
                try scenario.with(follower) { core in
                    let request = Message.AppendRequest(previousIndex: 2, previousTerm: 2, commit: 2, entries: [])
                    try core.step(Message(from: 1, to: follower, term: 2, body: .append(request)))
                }
                tick(5, on: follower, receivingFrom: 1, &scenario)
            }
        }
        #expect(scenario[2].core.leader == nil && scenario[3].core.leader == nil)
    }

    @Test func aHeartbeatMakesTheLeadersDataCountAgain() throws {
        var scenario = try cluster()
        for _ in 0..<5 {
            tick(30, on: 2, receivingFrom: 1, &scenario)
            #expect(scenario[2].core.leader == 1)
            try scenario.play("tick 1\nquietly")
        }
    }

    /// Each pair of them sent all entries again, and each of these copies caused another response.
    @Test func reorderedResponsesDoNotCauseAStormOfAppends() throws {
        var scenario = try cluster()
        try scenario.with(1) { _ = try $0.propose([[1], [2]]) }
        try scenario.play("ready 1")
        func receiveOldResponses(pairs: Int) throws {
            let pair: [Message.AppendResponse] = [
                .rejected(previous: 3, hintIndex: 2, hintTerm: 2), .accepted(match: 2),
            ]
            for response in repeatElement(pair, count: pairs).joined() {
                try scenario.with(1) { try $0.step(Message(from: 2, to: 1, term: 2, body: .appendResponse(response))) }
                try scenario.play("ready 1")
            }
        }
        try receiveOldResponses(pairs: 2)
        let sent = appends(scenario)
        try receiveOldResponses(pairs: 10)
        #expect(appends(scenario) == sent)

        try scenario.play("tick 1\nquietly")
        #expect(scenario[2].core.commitIndex == 4)
    }

    @Test func aProbeThatIsUnderWayIsRepeatedWithoutItsEntries() throws {
        var scenario = try cluster()
        try scenario.play("unreachable 1 2\npropose 1 large\nready 1")
        for _ in 0..<3 {
            try scenario.play("tick 1")
            try acknowledgeHeartbeat(&scenario)
        }
        #expect(appends(scenario) == [1, 0, 0, 0])
    }

    @Test func theEntriesOfALostProbeAreSentAgain() throws {
        var scenario = try cluster()
        try scenario.play("unreachable 1 2\npropose 1 large\nready 1\ndrop 2\ntick 1\nquietly")
        #expect(scenario[2].core.lastIndex == 3)
    }

    @Test func manyHeartbeatsInOneTickCauseOneEmptyAppend() throws {
        var scenario = try cluster()
        try scenario.play("propose 1 large\nready 1")
        for _ in 0..<5 { try acknowledgeHeartbeat(&scenario) }
        #expect(appends(scenario) == [1, 0])
    }
}
