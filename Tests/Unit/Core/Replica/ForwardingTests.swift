// A command that a member forwards to the leader becomes exactly one entry, whatever is lost, repeated or
// restarted.

import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct ForwardingTests {
    private func request(_ message: PeerMessage) -> PeerRequest? {
        if case .request(let request) = message { return request }
        return nil
    }

    @Test func aForwardedPutIsAppliedOnceAndGetsAResponse() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        let asked = try cluster.put("a", by: 2)
        #expect(asked.wasApplied)
        for id in cluster.ids { #expect(try cluster.version(of: "a", at: id) == 1) }
    }

    @Test func writesSurviveAClosedConnectionToTheLeader() throws {
        let cluster = try Cluster.led()
        cluster.loseAppends()
        let arrived = try cluster.put("arrived", by: 2)
        cluster.passes = { _ in false }
        let overtaken = try cluster.put("overtaken", by: 2)
        cluster.loseAppends()
        try cluster.put("later", by: 2)
        cluster.passes = { _ in false }
        let lost = try cluster.put("lost", by: 2)
        let renewal = try cluster.ask(2) { .leaseRenew(7, $0) }

        try cluster.give(.unreachable(1), to: 2)
        cluster.loseNothing()
        try cluster.give(.reachable(1), to: 2)
        try cluster.pass(ticks: 3)
        #expect(arrived.wasApplied && overtaken.wasApplied && lost.wasApplied && renewal.responses.count == 1)
        for key in ["arrived", "overtaken", "later", "lost"] { #expect(try cluster.version(of: key, at: 1) == 1) }
    }

    /// Its removal is committed before the member has responded to the client. The leader's last message informs the
    /// member, so it can respond at once.
    @Test func aMemberThatIsRemovedByItsOwnRequestRespondsToIt() throws {
        let cluster = Cluster(4)
        try cluster.startAll()
        try cluster.elect(1)
        cluster.passes = { message in
            if case .raft = message { return message.from != 4 }
            return true
        }
        let asked = Asked()
        try cluster.give(.changeMembership([.remove(4)], asked), to: 4)
        guard case .membershipChanged(let members)? = asked.responses.first else {
            Issue.record("\(asked.responses)")
            return
        }
        #expect(members.map(\.id) == [1, 2, 3])
    }

    /// The leader accepted the command, crashed before any other member knew of it, and restarted without
    /// remembering it. When a second copy of the request arrives, it must not say that it never accepted the first.
    @Test func aRestartedLeaderDoesNotDenyWhatItTook() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        // The entry reaches member 3, but no other member learns that.
        cluster.passes = { message in
            if case .raft(let raft) = message, case .append = raft.body { return message.to == 3 }
            return message.to == 1 && message.from == 2
        }
        let asked = try cluster.put("a", by: 2)
        let request = try #require(cluster.sent.last(where: { self.request($0) != nil }))
        #expect(asked.responses.isEmpty)
        cluster.crash(1)
        try cluster.start(1)
        cluster.passes = { _ in true }
        try cluster.give(.received(request), to: 1)
        #expect(asked.responses.isEmpty)
        try cluster.pass(ticks: 10, for: [1, 2])
        try cluster.elect(3)
        try cluster.pass(ticks: 3)
        #expect(asked.wasApplied)
        for id in cluster.ids { #expect(try cluster.version(of: "a", at: id) == 1) }
    }

    /// The same for a leader that forgot the run because it has heard of too many others since.
    @Test func aLeaderThatForgotARunDoesNotDenyWhatItTook() throws {
        let cluster = Cluster()
        cluster.configure = { $0.replica.maxKnownRuns = 2 }
        try cluster.startAll()
        try cluster.elect(1)
        try cluster.put("z", by: 3)
        cluster.passes = { message in
            if case .raft(let raft) = message, case .append = raft.body { return message.to == 3 }
            return message.to == 1 && message.from == 2
        }
        let asked = try cluster.put("a", by: 2)
        let request = try #require(cluster.sent.last(where: { self.request($0) != nil }))
        // Member 1 leads again in a later term, and takes a command of a third run.
        cluster.passes = { $0.to != 2 }
        try cluster.elect(3)
        try cluster.elect(1)
        cluster.crash(3)
        try cluster.start(3)
        try cluster.pass(ticks: 2, for: [1, 3])
        try cluster.put("c", by: 3)
        cluster.passes = { $0.to != 2 || self.isResponse($0) }
        try cluster.give(.received(request), to: 1)
        cluster.passes = { _ in true }
        try cluster.pass(ticks: 3)
        #expect(asked.wasApplied)
        for id in cluster.ids { #expect(try cluster.version(of: "a", at: id) == 1) }
    }

    @Test func theWritesOfAFollowerInACrashLoopAreNotDropped() throws {
        let cluster = try Cluster.led { $0.replica.maxKnownRuns = 2 }
        for _ in 1...7 {
            cluster.crash(3)
            try cluster.start(3)
            try cluster.pass(ticks: 2)
            let asked = try cluster.put("a", by: 3)
            #expect(try cluster.ticks(atMost: 3) { asked.wasApplied } != nil)
        }
        for request in cluster.requests { try cluster.give(.received(.request(request)), to: request.to) }
        for id in cluster.ids { #expect(try cluster.version(of: "a", at: id) == 7) }
    }

    @Test func aSoleVoterElectsItselfAgainToForgetTheRunsOfItsLearner() throws {
        let cluster = try Cluster.led(1) { $0.replica.maxKnownRuns = 2 }
        try cluster.change(.newLearner(2))
        let term = try cluster.replica(1).term
        for run: UInt64 in 1...3 {
            #expect(try cluster.replica(1).term == term)
            let request = PeerRequest(
                from: 2, to: 1, term: term, run: run, number: 1, body: .leaseTimeToLive(7, withKeys: false))
            try cluster.give(.received(.request(request)), to: 1)
        }
        #expect(try cluster.replica(1).term == term + 1)
        #expect(try cluster.put("a", by: 1).wasApplied)
    }

    @Test func aWriteThatALaterOneHasOvertakenIsNotDropped() throws {
        let cluster = try Cluster.led()
        cluster.loseRequests()
        let asked = try cluster.put("a", by: 2)
        let late = try #require(cluster.requests.last)
        cluster.loseNothing()
        #expect(try cluster.put("b", by: 2).wasApplied)
        for _ in 1...2 {
            try cluster.give(.received(.request(late)), to: 1)
            try cluster.pass(ticks: 1)
            #expect(asked.wasApplied)
        }
        for id in cluster.ids { #expect(try cluster.version(of: "a", at: id) == 1) }
    }

    private func isResponse(_ message: PeerMessage) -> Bool {
        if case .response = message { return true }
        return false
    }

    /// A leader that is handing over rejects forwarded commands. Its followers must wait for the next tick, and not
    /// ask again as fast as the network allows.
    @Test func rejectedCommandsWaitForATick() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        let handOver = Asked()
        cluster.passes = { message in
            if case .raft(let raft) = message, case .timeoutNow = raft.body { return false }
            return true
        }
        try cluster.give(.transferLeadership(to: 3, handOver), to: 1)
        let before = cluster.sent.count { request($0) != nil }
        let asked = try cluster.put("a", by: 2)
        try cluster.pass(ticks: 5)
        let requests = cluster.sent.count { request($0) != nil } - before
        #expect((1...7).contains(requests))
        cluster.passes = { _ in true }
        try cluster.pass(ticks: 12)
        #expect(asked.wasApplied)
        #expect(try cluster.version(of: "a", at: 1) == 1)
    }

    /// A response names a range of request numbers. A range that covers every number must cost nothing.
    @Test func aResponseForEveryNumberThereIsCostsNothing() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        for number in 0..<10 { try cluster.put("k\(number)", by: 2) }
        let run = try cluster.replica(2).run
        try cluster.give(
            .received(
                .response(
                    PeerResponse(
                        from: 1, to: 2, run: run, number: 0, count: .max, body: .rejected(.leaderChanged)))),
            to: 2)
        #expect(try cluster.put("last", by: 2).wasApplied)
    }

    /// A decision that a leader made with its own clock is not valid for the next leader: a lease that expired
    /// during the handover may have been renewed there.
    @Test func aRevocationIsNotForwardedToTheNextLeader() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        #expect(try cluster.propose(Command.leaseGrant(id: 7, ttlSeconds: 2), by: 1).wasApplied)
        try cluster.pass(ticks: 18)
        cluster.passes = { message in
            if case .raft(let raft) = message, case .timeoutNow = raft.body { return false }
            return true
        }
        let handOver = Asked()
        try cluster.give(.transferLeadership(to: 3, handOver), to: 1)
        // The lease expires while the leader rejects proposals.
        try cluster.pass(ticks: 5)
        cluster.passes = { _ in true }
        let late = try #require(
            cluster.sent.last { message in
                if case .raft(let raft) = message, case .timeoutNow = raft.body { return true }
                return false
            })
        try cluster.give(.received(late), to: 3)
        #expect(try cluster.replica(3).role == .leader)
        let renewal = Asked()
        try cluster.give(.leaseRenew(7, renewal), to: 3)
        guard case .leaseRenewed(2)? = renewal.responses.first else {
            Issue.record("renewal: \(renewal.responses)")
            return
        }
        try cluster.pass(ticks: 10)
        #expect(try cluster.replica(3).machine.leaseIDs() == [7])
        let forwarded = cluster.sent.filter { message in
            guard let request = request(message), case .propose(let entries) = request.body else { return false }
            return entries.contains { $0[1] == Command.Kind.leaseRevoke.rawValue }
        }
        #expect(forwarded.isEmpty)
    }
}
