// Which members may take part. Each test shows in a few Hello messages what would happen to a cluster with real disks.
// Longer sequences are left to the simulator, which loses disks at random.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

/// A cluster whose members greet each other only when the test says so.
private struct Meeting {
    let cluster: Cluster

    init(_ cluster: Cluster) { self.cluster = cluster }

    init(wait: Duration = .seconds(10)) throws {
        cluster = Cluster()
        cluster.configure = { $0.replica.bootstrapWait = wait }
        try cluster.startAll()
    }

    /// The response of `host` to a Hello of `guest`, and all other effects of the Hello.
    @discardableResult
    func sendHello(_ host: MemberID, by guest: MemberID) throws -> [HandshakeEffect] {
        let peerInfo = try cluster.replica(guest).peerInfo
        return try give(host, PeerHello(peer: guest, peerInfo: peerInfo, handshake: 1))
    }

    /// Passes the response of a host that rejected it to `guest`.
    func respond(_ guest: MemberID, by host: MemberID) throws -> [HandshakeEffect] {
        let peerInfo = try cluster.replica(host).peerInfo
        return try give(guest, PeerHello(peer: host, peerInfo: peerInfo, handshake: nil))
    }

    private func give(_ id: MemberID, _ hello: PeerHello) throws -> [HandshakeEffect] {
        cluster.handshakes = []
        try cluster.give(.receivedHello(hello), to: id)
        return cluster.handshakes
    }

    func sendHelloToAll() throws {
        // Twice, because the members that sent their Hello first were told to wait.
        for _ in 0..<2 {
            for host in cluster.ids { for guest in cluster.ids where guest != host { try sendHello(host, by: guest) } }
        }
    }
}

extension [HandshakeEffect] {
    /// nil if the peer was accepted.
    var rejection: HandshakeRejection? {
        for case .response(_, let rejection) in self { return rejection }
        Issue.record("no verdict")
        return nil
    }

    fileprivate var farewell: String? {
        for case .leave(let reason) in self { return reason }
        return nil
    }
}

@Suite struct HandshakeTests {
    @Test func aNewClusterBeginsOnceAllHaveSentHello() throws {
        let meeting = try Meeting()
        let cluster = meeting.cluster
        #expect(try meeting.sendHello(1, by: 2).rejection?.reason == .waiting)
        try cluster.pass(ticks: 30)
        #expect(try cluster.replica(1).role == .follower && cluster.replica(1).term == 1)
        #expect(try meeting.sendHello(1, by: 3).rejection?.reason == .waiting)
        #expect(try !cluster.replica(1).peerInfo.isWaiting)
        try meeting.sendHelloToAll()
        // Much earlier than an election timeout.
        try cluster.pass(ticks: 4)
        #expect(try cluster.replica(1).role == .leader)
        #expect(try cluster.put("a", by: 1).wasApplied)
    }

    @Test func twoOfThreeBeginAfterTheWait() throws {
        let meeting = try Meeting(wait: .milliseconds(2_000))
        try meeting.cluster.pass(ticks: 25, for: [1, 2])
        #expect(try meeting.sendHello(1, by: 2).rejection == nil)
        #expect(try meeting.sendHello(2, by: 1).rejection == nil)
        try meeting.cluster.pass(ticks: 40, for: [1, 2])
        #expect(try meeting.cluster.put("a", by: 1).wasApplied)
    }

    /// A member that had acknowledged writes returns without them. Its vote must not help to discard them.
    @Test func aMemberThatLostItsDiskIsRejectedAndLeaves() throws {
        let meeting = try Meeting()
        try meeting.sendHelloToAll()
        try meeting.cluster.elect(1)
        try meeting.cluster.replaceDisk(2)
        let rejection = try #require(try meeting.sendHello(3, by: 2).rejection)
        #expect(rejection.reason == .otherDirectory)
        #expect(rejection.message.contains("moonctl member replace 2 m2 --peer-urls=http://m2 --yes"))
        let farewell = try #require(try meeting.respond(2, by: 3).farewell)
        #expect(farewell.contains("member replace 2 m2 --peer-urls=http://m2") && farewell.contains("(m3) knows"))
    }

    /// A member still knows after a restart what it has recorded.
    @Test func theIncarnationTableOutlivesACrash() throws {
        let meeting = try Meeting()
        try meeting.sendHelloToAll()
        let before = try meeting.cluster.replica(3).peerInfo
        #expect(before.incarnations.entries.map(\.id) == [1, 2])
        meeting.cluster.crash(3)
        try meeting.cluster.start(3)
        #expect(try meeting.cluster.replica(3).peerInfo.incarnations == before.incarnations)
        #expect(try meeting.cluster.replica(3).peerInfo.incarnation == before.incarnation)
    }

    /// A member that is down does not stop the others from using what it knew when they last met.
    @Test func whatAMemberKnowsIsRemembered() throws {
        let meeting = try Meeting()
        let cluster = meeting.cluster
        try meeting.sendHelloToAll()
        cluster.crash(3)
        for id in [1, 2] as [MemberID] {
            cluster.crash(id)
            try cluster.start(id)
        }
        try cluster.elect(1)
        #expect(try cluster.propose(Command.roleAdd("r"), by: 2).wasApplied)
    }

    @Test func aRestartBeforeTheFirstVoteNeedsNoSecondWait() throws {
        let meeting = try Meeting(wait: .milliseconds(0))
        try meeting.sendHelloToAll()
        for id in meeting.cluster.ids { meeting.cluster.crash(id) }
        for id in [1, 2] as [MemberID] { try meeting.cluster.start(id) }
        try meeting.sendHello(1, by: 2)
        #expect(try meeting.sendHello(2, by: 1).rejection == nil)
    }

    /// A member learns about the others' data directories from every member that has met them.
    @Test func whatOneKnowsItsPeersLearn() throws {
        let meeting = try Meeting(wait: .milliseconds(1))
        try meeting.cluster.pass(ticks: 1)
        try meeting.sendHello(1, by: 2)
        try meeting.sendHello(3, by: 1)
        try meeting.cluster.replaceDisk(2)
        #expect(try meeting.sendHello(3, by: 2).rejection?.reason == .otherDirectory)
    }

    /// Members 2 and 3 bootstrapped the cluster again while member 1, which had the data, was away.
    @Test func twoLineagesRejectEachOther() throws {
        let meeting = try Meeting(wait: .milliseconds(1_000))
        let cluster = meeting.cluster
        try meeting.sendHelloToAll()
        try cluster.elect(1)
        #expect(try cluster.put("a", by: 1).wasApplied)
        let old = try cluster.replica(1).peerInfo
        cluster.passes = { $0.from != 1 && $0.to != 1 }
        for id in [2, 3] as [MemberID] { try cluster.replaceDisk(id) }
        try cluster.pass(ticks: 12, for: [2, 3])
        try meeting.sendHello(2, by: 3)
        try meeting.sendHello(3, by: 2)
        try cluster.replica(2).campaign()
        try cluster.pass(ticks: 3, for: [2, 3])
        #expect(try cluster.put("b", by: 2).wasApplied)

        for id in [2, 3] as [MemberID] {
            let rejection = try #require(try meeting.sendHello(id, by: 1).rejection)
            #expect(rejection.reason == .otherDirectory)
            #expect(try meeting.sendHello(1, by: id).rejection?.reason == .otherDirectory)
            // By now it has data of its own, which nobody may take away from its clients.
            #expect(try meeting.respond(id, by: 1).farewell == nil)
        }
        #expect(try cluster.replica(1).peerInfo.incarnations == old.incarnations)
    }

    /// A member that never ran belongs to neither lineage. But each of the two others knows a different data directory for
    /// the third member.
    @Test func membersThatKnowDifferentDirectoriesOfAThirdRejectEachOther() throws {
        let meeting = try Meeting(wait: .milliseconds(1))
        try meeting.cluster.pass(ticks: 1)
        try meeting.sendHello(1, by: 2)
        try meeting.cluster.replaceDisk(2)
        try meeting.cluster.pass(ticks: 1)
        try meeting.sendHello(3, by: 2)
        let rejection = try #require(try meeting.sendHello(1, by: 3).rejection)
        #expect(rejection.reason == .otherLineage && rejection.message.contains("member 2"))
    }

    /// Member 4 was added and leads while member 3 was away. Nobody else may be left to tell member 3 about it.
    @Test func aMemberThatWasAwayFollowsALeaderItDoesNotKnow() throws {
        let cluster = Cluster(4)
        let meeting = Meeting(cluster)
        cluster.configure = { options in
            options.replica.strictReconfiguration = false
            guard case .found(let initialMembers) = options.beginning else { return }
            options.beginning = options.memberID == 4 ? .join : .found(Array(initialMembers.prefix(3)))
        }
        try cluster.startAll()
        try cluster.elect(1)
        try meeting.sendHello(1, by: 3)
        let before = try cluster.replica(4).peerInfo
        #expect(try !before.knowsLaterMembership(than: cluster.replica(3).peerInfo))
        cluster.crash(3)
        let joiner = Member(id: 4, name: "m4", peerURLs: ["http://m4"], clientURLs: [])
        try cluster.give(.changeMembership([.add(joiner)], Asked()), to: 1)
        try cluster.pass(ticks: 5)
        try cluster.sendSnapshots()
        try cluster.elect(4)
        try meeting.sendHello(1, by: 4)

        try cluster.start(3)
        #expect(try cluster.replica(3).machine.member(4) == nil)
        #expect(try cluster.replica(4).peerInfo.knowsLaterMembership(than: cluster.replica(3).peerInfo))
        #expect(try meeting.sendHello(3, by: 4).rejection == nil)
        cluster.crash(1)
        cluster.crash(2)
        try cluster.start(2)
        try cluster.pass(ticks: 10)
        try cluster.sendSnapshots()
        try cluster.pass(ticks: 5)
        #expect(try cluster.replica(3).machine.member(4) != nil)
        #expect(try cluster.put("a", by: 3).wasApplied)
        // Its data directory was recorded before its first message, so it cannot return with an empty one.
        try cluster.replaceDisk(4)
        #expect(try meeting.sendHello(3, by: 4).rejection?.reason == .otherDirectory)
    }

    /// The votes of members that leave count until the joint configuration has been left, so the others must still tell
    /// their data directories apart.
    @Test func aLeavingMemberStaysInTheIncarnationTable() throws {
        let meeting = try Meeting(wait: .milliseconds(1))
        let cluster = meeting.cluster
        try meeting.sendHelloToAll()
        try cluster.elect(1)
        // Members 4 and 5 never start, so the joint configuration cannot be left.
        let changes: [MembershipChange] = [
            .add(Member(id: 4, name: "", peerURLs: ["http://m4"], clientURLs: [])),
            .add(Member(id: 5, name: "", peerURLs: ["http://m5"], clientURLs: [])),
            .remove(2), .remove(3),
        ]
        try cluster.give(.changeMembership(changes, Asked()), to: 1)
        try cluster.pass(ticks: 2)
        #expect(try cluster.replica(2).machine.isRemoved(3))
        try meeting.sendHello(2, by: 1)
        try cluster.replaceDisk(3)
        #expect(try meeting.sendHello(2, by: 3).rejection?.reason == .otherDirectory)
    }

    /// A table with such an entry could not be read after a restart.
    @Test func aPeerWithoutAnIncarnationIsNotRecorded() throws {
        let meeting = try Meeting(wait: .milliseconds(1))
        try meeting.cluster.pass(ticks: 1)
        meeting.cluster.handshakes = []
        try meeting.cluster.give(.receivedHello(PeerHello(peer: 2, peerInfo: PeerInfo(), handshake: 1)), to: 1)
        #expect(meeting.cluster.handshakes.rejection == nil)
        #expect(try meeting.cluster.replica(1).peerInfo.incarnations.entries.isEmpty)
    }

    @Test func theFirstElectionBeginsAsSoonAsLateMembersAreConnected() throws {
        let meeting = try Meeting()
        let cluster = meeting.cluster
        cluster.passes = { _ in false }
        try meeting.sendHelloToAll()
        try cluster.pass(ticks: 4)
        cluster.loseNothing()
        #expect(try cluster.ticks { try cluster.replica(1).role == .leader } == 1)
    }
}
