// What the replica tells operators and clients about leaders, members, users and leases, with all its numbers.
import MoonraftBase
import MoonraftStateMachine
import MoonraftText
import Testing

@testable import MoonraftRaftCore
@testable import MoonraftReplica
@testable import MoonraftSimulation

@Suite struct OperatorReportTests {
    private func name(_ id: MemberID) -> MemberName { MemberName(id: id, name: "m\(id)") }

    // MARK: Leaders

    /// The log events of member 1, whose election timeout is 1000.
    private func logEvents(
        _ leadership: inout Leadership, leader: MemberID?, term: Term, at now: Instant, heard: UInt64? = nil,
        isMember: Bool = true
    ) -> [NodeLogEvent] {
        leadership.changed(
            to: SoftState(role: leader == 1 ? .leader : .follower, term: term, leader: leader), own: 1,
            isMember: isMember, now: now, electionTimeout: .microseconds(1), heard: { _ in heard.map(Instant.init) },
            name: name)
    }

    private func following(_ leader: MemberID) -> Leadership {
        var leadership = Leadership(ReplicaConfiguration(), now: .distantPast)
        _ = logEvents(&leadership, leader: leader, term: 2, at: .distantPast)
        return leadership
    }

    @Test func anElectionSaysHowLongThereWasNoLeader() {
        var state = Leadership(ReplicaConfiguration(), now: Instant(nanoseconds: 100))
        #expect(logEvents(&state, leader: nil, term: 1, at: Instant(nanoseconds: 150)).isEmpty)
        #expect(
            logEvents(&state, leader: 2, term: 2, at: Instant(nanoseconds: 400)) == [
                .leaderElected(name(2), term: 2, previous: nil, withoutLeader: .nanoseconds(300))
            ])
        #expect(logEvents(&state, leader: 2, term: 2, at: Instant(nanoseconds: 450)).isEmpty)
        #expect(
            logEvents(&state, leader: 3, term: 3, at: Instant(nanoseconds: 500)) == [
                .leaderElected(name(3), term: 3, previous: name(2), withoutLeader: .zero)
            ])
        #expect(
            logEvents(&state, leader: nil, term: 4, at: Instant(nanoseconds: 2000)) == [
                .leaderLost(name(3), term: 3, .silent(nil))
            ])
        #expect(logEvents(&state, leader: nil, term: 5, at: Instant(nanoseconds: 2100)).isEmpty)
        #expect(
            logEvents(&state, leader: 1, term: 5, at: Instant(nanoseconds: 2250)) == [
                .leaderElected(name(1), term: 5, previous: nil, withoutLeader: .nanoseconds(250))
            ])
    }

    @Test func aLeaderThatWasHeardWithinHalfATimeoutWasReplacedAndNotSilent() {
        for (now, loss) in [(1499, .laterTerm(from: name(3))), (1500, .silent(.nanoseconds(500)))]
            as [(UInt64, LeaderLoss)]
        {
            var state = following(2)
            state.termRaised(by: 3, handingOverTo: nil)
            #expect(
                logEvents(&state, leader: nil, term: 3, at: Instant(nanoseconds: now), heard: 1000) == [
                    .leaderLost(name(2), term: 2, loss)
                ])
        }
    }

    @Test func aLeaderKnowsWhyItNoLongerLeads() {
        var removed = following(1)
        #expect(
            logEvents(&removed, leader: nil, term: 2, at: Instant(nanoseconds: 9), isMember: false) == [
                .leaderLost(name(1), term: 2, .removed)
            ])
        var replaced = following(1)
        replaced.termRaised(by: 3, handingOverTo: nil)
        #expect(
            logEvents(&replaced, leader: 3, term: 3, at: Instant(nanoseconds: 9)) == [
                .leaderLost(name(1), term: 2, .laterTerm(from: name(3))),
                .leaderElected(name(3), term: 3, previous: name(1), withoutLeader: .zero),
            ])
    }

    @Test func theReasonOfOneLossIsNotGivenForTheNext() {
        var state = following(1)
        state.stalled = .nanoseconds(7)
        state.termRaised(by: 3, handingOverTo: 3)
        _ = logEvents(&state, leader: nil, term: 3, at: Instant(nanoseconds: 9))
        _ = logEvents(&state, leader: 1, term: 4, at: Instant(nanoseconds: 10))
        #expect(
            logEvents(&state, leader: nil, term: 4, at: Instant(nanoseconds: 11)) == [
                .leaderLost(name(1), term: 4, .noMajority(electionTimeout: .microseconds(1)))
            ])
    }

    @Test func theSilenceOfALeaderIsKnownAfterItsConnectionBroke() throws {
        let cluster = try Cluster.led()
        cluster.crash(1)
        cluster.crash(3)
        let heard = cluster.now
        try cluster.give(.unreachable(1), to: 2)
        _ = try cluster.ticks { cluster.logEvents[2]?.isEmpty == false }
        let term = try cluster.replica(2).term
        #expect(cluster.logEvents[2] == [.leaderLost(name(1), term: term, .silent(cluster.now - heard))])
    }

    @Test func pausesCountOnlyBeyondTheirLimits() throws {
        let cluster = try Cluster.led()
        var late: [UInt64] = []
        for pause in [2, 3, 10, 11] {
            try cluster.pass(ticks: pause - 1, for: [])
            try cluster.pass(ticks: 1)
            late.append(try cluster.replica(1).statistics.lateHeartbeats)
        }
        #expect(late == [0, 2, 4, 6], "two intervals are not late yet")
        #expect(cluster.logEvents[1] == [.stoodStill(.milliseconds(1100))])
    }

    @Test func messagesThatRaftRejectsAreCountedAndThoseOfRemovedMembersAreNotLogged() throws {
        let cluster = try Cluster.led()
        try cluster.change(.remove(3))
        cluster.crash(3)
        let replica = try cluster.replica(1)
        let before = replica.statistics.rejectedMessages
        let complaints = try ([3, 0x1F] as [MemberID]).map { sender in
            let message = Message(from: sender, to: 1, term: replica.term, body: .readRequest(id: 1))
            return try cluster.effects(of: .received(.raft(message)), at: 1).warnings.first?.prefix(21)
        }
        #expect(complaints == [nil, "message of member 1f:"])
        #expect(replica.statistics.rejectedMessages == before + 2)
    }

    // MARK: Members and users

    @Test func changedAddressesAreReportedButNotTheFirstPublication() throws {
        let cluster = try Cluster.led()
        try cluster.change(.newLearner(9))
        cluster.logEvents = [:]
        var member = Member(id: 9, name: "m9", peerURLs: ["http://m9"], clientURLs: ["http://c9"], isLearner: true)
        try cluster.propose(Command.memberUpdate(member), by: 1)
        try cluster.propose(Command.memberUpdate(member), by: 1)
        #expect(cluster.logEvents[1] == [])

        let first = member
        try cluster.propose(Command.memberURLs(id: 9, ["http://new"]), by: 1, requester: "c")
        member.peerURLs = ["http://new"]
        let second = member
        member.clientURLs = ["http://other"]
        try cluster.propose(Command.memberUpdate(member), by: 1)
        #expect(
            cluster.logEvents[1] == [
                .memberUpdated(second, was: first, by: .client("c")),
                .memberUpdated(member, was: second, by: .automatic),
            ])
    }

    @Test func aMemberPublishesNewClientURLsAndRepeatsALostAttempt() throws {
        let cluster = try Cluster.led()
        cluster.crash(2)
        cluster.configure = { $0.member.clientURLs = ["http://moved"] }
        try cluster.start(2)
        let replica = try cluster.replica(2)
        cluster.loseRequests()
        let before = cluster.requests.count
        _ = try cluster.ticks { cluster.requests.count > before }
        #expect(!replica.isPublished)
        cluster.loseNothing()
        #expect(try cluster.ticks { replica.isPublished } == 10)
        let expected = Member(id: 2, name: "m2", peerURLs: ["http://m2"], clientURLs: ["http://moved"])
        #expect(try cluster.replica(3).machine.member(2) == expected)
    }

    @Test func aPromotedLearnerIsReportedAndVotes() throws {
        let cluster = Cluster(3)
        cluster.configure = { options in
            guard case .found(let initialMembers) = options.beginning else { return }
            options.beginning = options.memberID == 3 ? .join : .found(Array(initialMembers.prefix(2)))
        }
        try cluster.startAll()
        try cluster.elect(1)
        try cluster.change(.newLearner(3))
        try cluster.pass(ticks: 5)
        try cluster.sendSnapshots()
        try cluster.pass(ticks: 5)
        #expect(try cluster.replica(3).isLearner)

        cluster.logEvents = [:]
        try cluster.give(.changeMembership([.promote(3)], Asked(requester: "c")), to: 2)
        let member = Member(id: 3, name: "m3", peerURLs: ["http://m3"], clientURLs: ["http://c3"])
        #expect(cluster.logEvents[2] == [.memberPromoted(member, by: .client("c"))])
        #expect(cluster.logEvents[1] == [.memberPromoted(member, by: .remoteClient)])
        #expect(try !cluster.replica(3).isLearner)
    }

    @Test func changesOfUsersAndAlarmsNameWhoAsked() throws {
        let cluster = try Cluster.led(1)
        try cluster.propose(Command.roleAdd("r"), by: 1, requester: "c")
        try cluster.propose(Command.roleAdd("r"), by: 1, requester: "refused")
        try cluster.propose(Command.alarm(.activate, member: 1, type: .corrupt, origin: .plugin), by: 1, requester: "c")
        guard case .usersChanged(let change, by: .client("c"))? = cluster.logEvents[1]?.first else {
            Issue.record("told \(cluster.logEvents)")
            return
        }
        #expect(change.kind == .roleAdd && change.name == "r")
        #expect(cluster.logEvents[1]?.dropFirst() == [.alarmRaised(.corrupt, name(1), by: .plugin, use: nil)])
    }

    @Test(arguments: [0, 3000] as [UInt64]) func anInitialMemberSaysForWhomItWaits(limit: UInt64) throws {
        let cluster = Cluster()
        cluster.configure = { $0.replica.bootstrapWait = .milliseconds(limit) }
        try cluster.startAll()
        let hello = PeerHello(peer: 2, peerInfo: try cluster.replica(2).peerInfo, handshake: 1)
        try cluster.give(.receivedHello(hello), to: 1)
        var complaints: [Int: String] = [:]
        for tick in 1...60 { complaints[tick] = try cluster.effectsOfTick(at: 1).warnings.first }

        let waits = "this member is new: it neither votes nor stands for election until it has heard from member 3 (m3)"
        let limited = [
            10: waits + ", or until 3000 ms have passed (cluster.founding-wait)",
            30: "this member continues without member 3 (m3), which did not respond for 3000 ms "
                + "(cluster.founding-wait)",
        ]
        let advice =
            "They may have the data; start them, or see \"A member that lost its disk\" in docs/operating/cluster.md"
        #expect(complaints == (limit == 0 ? [10: waits + " (cluster.founding-wait). " + advice] : limited))
        #expect(try cluster.replica(1).peerInfo.isWaiting == (limit == 0))
    }

    @Test(arguments: [false, true]) func onlyAVoterThatJoinsWaitsAndOnlyForVoters(isLearner: Bool) throws {
        let cluster = Cluster(1)
        cluster.configure = { $0.beginning = .join }
        try cluster.startAll()
        let replica = try cluster.replica(1)
        replica.join(
            [(1, isLearner), (2, false), (3, true)].map {
                Member(id: $0.0, name: "", peerURLs: [], clientURLs: [], isLearner: $0.1)
            })
        #expect(replica.peerInfo.isWaiting == !isLearner)
        try cluster.give(.receivedHello(PeerHello(peer: 2, peerInfo: PeerInfo(), handshake: 1)), to: 1)
        #expect(!replica.peerInfo.isWaiting)
    }

    @Test func aBackendWithoutItsLogDoesNotStart() throws {
        let cluster = try Cluster.led(1)
        let member = try #require(cluster.members[1]?.member)
        let state = member.backend.state
        cluster.crash(1)
        member.emptyDisk()
        member.backend.state = state
        let error = #expect(throws: RecoveryError.self) { try cluster.start(1) }
        #expect(error?.description.contains("applied entry \(state.appliedIndex), but there is no log") == true)
    }
}
