import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

/// What distant members complete in one round trip. In most tests no acknowledgement reaches the leader, which is member 1.
@Suite struct DistanceTests {
    private func cluster(
        voters: Int = 3, roundTrip: Duration = .milliseconds(40), offersCommits: Bool = true
    ) throws -> Cluster {
        let cluster = try Cluster.led(voters) { if offersCommits { $0.replica.offersCommits = true } }
        try cluster.introduceAll()
        for id in cluster.ids {
            for peer in cluster.ids where peer != id { try cluster.give(.roundTripMeasured(peer, roundTrip), to: id) }
        }
        try cluster.propose(Command.leaseGrant(id: 7, ttlSeconds: 60), by: 1)
        try cluster.pass(ticks: 3)
        cluster.loseRaftMessages {
            switch $0 {
            case .appendResponse, .heartbeatResponse: true
            default: false
            }
        }
        return cluster
    }

    @Test func aFollowerCommitsItsWriteBeforeTheLeader() throws {
        let cluster = try cluster()
        #expect(try cluster.put("a", by: 2).wasApplied)
        #expect(try cluster.version(of: "a", at: 1) == 0)
    }

    @Test(arguments: [1, 2] as [MemberID]) func itWaitsForBothDisks(slow: MemberID) throws {
        let cluster = try cluster()
        cluster.stallDisks(of: [slow])
        let put = try cluster.put("a", by: 2)
        #expect(put.responses.isEmpty)
        try cluster.resumeDisks(of: [slow])
        #expect(put.wasApplied)
    }

    @Test func closeMembersAndFiveVotersWaitForTheLeader() throws {
        for cluster in try [cluster(roundTrip: .microseconds(900)), cluster(voters: 5)] {
            #expect(try cluster.put("a", by: 2).responses.isEmpty)
        }
    }

    @Test func byDefaultAReadDoesNotWaitForAPausedDisk() throws {
        let cluster = try cluster(offersCommits: false)
        cluster.loseNothing()
        cluster.stallDisks(of: [2, 3])
        #expect(try cluster.put("a", by: 1).responses.isEmpty)
        #expect(try cluster.ask(1) { .read($0) }.mayRead)
    }

    @Test func onlyTheLeaderCommitsAChangeOfMembersAndWhatFollowsIt() throws {
        let cluster = try cluster()
        let change = try cluster.change(.newLearner(9), by: 2)
        #expect(try cluster.put("a", by: 2).responses.isEmpty && change.responses.isEmpty)
    }

    @Test(arguments: [1, 3] as [MemberID]) func aReadElsewhereWaitsForThatWrite(reader: MemberID) throws {
        let cluster = try cluster()
        cluster.loseRaftMessages { if case .appendResponse = $0 { true } else { false } }
        cluster.stallDisks(of: [3])
        #expect(try cluster.put("a", by: 2).wasApplied)
        let read = try cluster.ask(reader) { .read($0) }
        #expect(read.responses.isEmpty)
        cluster.loseNothing()
        try cluster.resumeDisks(of: [3])
        #expect(try read.mayRead && cluster.version(of: "a", at: reader) == 1)
    }

    @Test func aReadDoesNotWaitForOfferedEntriesThatHaveDiedWithTheirLeader() throws {
        let cluster = try cluster()
        cluster.loseAppends()
        for _ in 0..<10 { try cluster.put("a", by: 1) }
        let read = try cluster.ask(2) { .read($0) }
        #expect(read.responses.isEmpty)
        cluster.crash(1)
        cluster.loseNothing()
        #expect(try cluster.ticks(atMost: 50) { read.mayRead } != nil)
    }

    @Test(arguments: [3, 5]) func aRenewalConfirmsItselfIfTwoAreAQuorum(voters: Int) throws {
        let cluster = try cluster(voters: voters)
        try cluster.put("a", by: 2)
        #expect(try cluster.ask(2) { .leaseRenew(7, $0) }.renewals == (voters == 3 ? [60] : []))
    }

    @Test(arguments: [1, 2] as [MemberID]) func aRenewalDoesNotWaitForTheDiskThatReadsWaitFor(member: MemberID) throws {
        let cluster = try cluster(roundTrip: .milliseconds(1))
        cluster.loseNothing()
        try cluster.propose(Command.leaseGrant(id: 8, ttlSeconds: 60), by: 1)
        cluster.stallDisks(of: [2, 3])
        try cluster.put("offered", by: 1)
        try cluster.pass(ticks: 2)
        try cluster.propose(Command.leaseRevoke(id: 8), by: 1)
        let reads = try (0..<20).map { _ in try cluster.ask(1) { .read($0) } }
        for _ in 0..<3 { #expect(try cluster.ask(member) { .leaseRenew(7, $0) }.renewals == [60]) }
        #expect(reads.allSatisfy { $0.responses.isEmpty })
        try cluster.resumeDisks(of: [2, 3])
        #expect(reads.allSatisfy { $0.mayRead })
    }

    @Test(arguments: [true, false], [1, 3] as [MemberID])
    func aRenewalSeesWhatAFollowerHasDoneToItsLease(isGrant: Bool, member: MemberID) throws {
        let cluster = try cluster()
        cluster.loseRaftMessages { if case .appendResponse = $0 { true } else { false } }
        let entry = isGrant ? Command.leaseGrant(id: 8, ttlSeconds: 30) : Command.leaseRevoke(id: 7)
        #expect(try cluster.propose(entry, by: 2).wasApplied)
        let renewal = try cluster.ask(member) { .leaseRenew(isGrant ? 8 : 7, $0) }
        cluster.loseNothing()
        try cluster.pass(ticks: 2)
        #expect(renewal.renewals == [isGrant ? 30 : nil])
    }

    @Test(arguments: [1, 2] as [MemberID]) func aReadDoesNotWaitForThePreviousRound(reader: MemberID) throws {
        let cluster = try cluster()
        cluster.passes = { _ in false }
        try cluster.ask(reader) { .read($0) }
        cluster.loseNothing()
        #expect(try cluster.ask(reader) { .read($0) }.mayRead)
    }

    @Test func readsWaitForOffersOnlyWhereDistanceOutweighsTheDisks() {
        func offers(_ roundTrips: Double..., commitTime: Double) -> Bool {
            Pipelining(
                roundTrips: roundTrips.map { .milliseconds($0) }, voters: 3, commitTime: .milliseconds(commitTime)
            )
            .offersCommits
        }
        #expect(offers(40, 40, commitTime: 59))
        #expect(!offers(40, 40, commitTime: 60))
        #expect(!offers(0.2, 40, commitTime: 0.25))
        #expect(!offers(0.2, 0.2, commitTime: 0.25))
    }
}

extension Cluster {
    fileprivate func loseRaftMessages(where isLost: @escaping (Message.Body) -> Bool) {
        passes = { if case .raft(let message) = $0 { !isLost(message.body) } else { true } }
    }
}

extension Asked {
    fileprivate var renewals: [Int64?] {
        responses.flatMap { if case .leaseRenewed(let seconds) = $0 { [seconds] } else { [Int64?]() } }
    }
}
