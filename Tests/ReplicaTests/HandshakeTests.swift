// Which members may take part. Each test shows in a few greetings what would happen to a cluster with real disks.
// Longer sequences are left to the simulator, which loses disks at random.

import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

/// A cluster whose members greet each other only when the test says so.
private struct Meeting {
    let cluster: Cluster

    init(_ cluster: Cluster) { self.cluster = cluster }

    init(wait: UInt64 = 10_000) throws {
        cluster = Cluster()
        cluster.configure = { $0.replica.foundingWaitMilliseconds = wait }
        try cluster.startAll()
    }

    /// The answer of `host` to a greeting of `guest`, and all other effects of the greeting.
    @discardableResult
    func greet(_ host: NodeID, by guest: NodeID) throws -> [HandshakeEffect] {
        let standing = try cluster.replica(guest).standing
        return try give(host, PeerGreeting(peer: guest, standing: standing, handshake: 1))
    }

    /// Passes the answer of a host that refused it to `guest`.
    func answer(_ guest: NodeID, by host: NodeID) throws -> [HandshakeEffect] {
        let standing = try cluster.replica(host).standing
        return try give(guest, PeerGreeting(peer: host, standing: standing, handshake: nil))
    }

    private func give(_ id: NodeID, _ greeting: PeerGreeting) throws -> [HandshakeEffect] {
        cluster.handshakes = []
        try cluster.give(.greeted(greeting), to: id)
        return cluster.handshakes
    }

    func greetAll() throws {
        // Twice, because the members that greeted first were told to wait.
        for _ in 0..<2 {
            for host in cluster.ids { for guest in cluster.ids where guest != host { try greet(host, by: guest) } }
        }
    }
}

extension [HandshakeEffect] {
    /// nil if the peer was accepted.
    fileprivate var refusal: HandshakeRefusal? {
        for case .answer(_, let refusal) in self { return refusal }
        Issue.record("no verdict")
        return nil
    }

    fileprivate var farewell: String? {
        for case .leave(let reason) in self { return reason }
        return nil
    }
}

@Suite struct HandshakeTests {
    @Test func aNewClusterBeginsOnceAllHaveGreeted() throws {
        let meeting = try Meeting()
        let cluster = meeting.cluster
        #expect(try meeting.greet(1, by: 2).refusal?.reason == .waiting)
        try cluster.pass(ticks: 30)
        #expect(try cluster.replica(1).role == .follower && cluster.replica(1).term == 1)
        #expect(try meeting.greet(1, by: 3).refusal?.reason == .waiting)
        #expect(try !cluster.replica(1).standing.isWaiting)
        try meeting.greetAll()
        // Much earlier than an election timeout.
        try cluster.pass(ticks: 4)
        #expect(try cluster.replica(1).role == .leader)
        #expect(try cluster.put("a", by: 1).wasApplied)
    }

    @Test func twoOfThreeBeginAfterTheWait() throws {
        let meeting = try Meeting(wait: 2_000)
        try meeting.cluster.pass(ticks: 25, for: [1, 2])
        #expect(try meeting.greet(1, by: 2).refusal == nil)
        #expect(try meeting.greet(2, by: 1).refusal == nil)
        try meeting.cluster.pass(ticks: 40, for: [1, 2])
        #expect(try meeting.cluster.put("a", by: 1).wasApplied)
    }

    /// A member that had acknowledged writes returns without them. Its vote must not help to discard them.
    @Test func aMemberThatLostItsDiskIsRefusedAndLeaves() throws {
        let meeting = try Meeting()
        try meeting.greetAll()
        try meeting.cluster.elect(1)
        try meeting.cluster.replaceDisk(2)
        let refusal = try #require(try meeting.greet(3, by: 2).refusal)
        #expect(refusal.reason == .otherFolder)
        #expect(refusal.text.contains("moonctl member replace 2 m2 --peer-urls=http://m2 --yes"))
        let farewell = try #require(try meeting.answer(2, by: 3).farewell)
        #expect(farewell.contains("member replace 2 m2 --peer-urls=http://m2") && farewell.contains("(m3) knows"))
    }

    /// A member still knows after a restart what it has recorded.
    @Test func theRosterOutlivesACrash() throws {
        let meeting = try Meeting()
        try meeting.greetAll()
        let before = try meeting.cluster.replica(3).standing
        #expect(before.roster.entries.map(\.id) == [1, 2])
        meeting.cluster.crash(3)
        try meeting.cluster.start(3)
        #expect(try meeting.cluster.replica(3).standing.roster == before.roster)
        #expect(try meeting.cluster.replica(3).standing.instance == before.instance)
    }

    /// Members of earlier releases pass over commands that they do not know, and would differ for ever.
    @Test func usersWaitUntilAllMembersKnowThem() throws {
        let meeting = try Meeting()
        let cluster = meeting.cluster
        try meeting.greetAll()
        try cluster.elect(1)
        var old = try cluster.replica(3).standing
        old.newestCommand = Standing().newestCommand
        for host in [1, 2] as [NodeID] {
            try cluster.give(.greeted(PeerGreeting(peer: 3, standing: old, handshake: 1)), to: host)
            #expect(try cluster.propose(Command.roleAdd("r"), by: host).refusal == .notCapable)
        }
        #expect(try cluster.put("a", by: 2).wasApplied)
        // Member 3 is upgraded.
        for host in [1, 2] as [NodeID] { #expect(try meeting.greet(host, by: 3).refusal == nil) }
        #expect(try cluster.propose(Command.roleAdd("r"), by: 2).wasApplied)
        // From now on nobody may return to the earlier release.
        cluster.handshakes = []
        try cluster.give(.greeted(PeerGreeting(peer: 3, standing: old, handshake: 1)), to: 1)
        #expect(cluster.handshakes.refusal?.reason == .oldRelease)
        #expect(try cluster.propose(Command.roleAdd("s"), by: 1).wasApplied)
    }

    /// The same holds for the requirements of plugins, but only for the commands that have them.
    @Test func requirementsWaitUntilAllMembersKnowThem() throws {
        let meeting = try Meeting()
        let cluster = meeting.cluster
        try meeting.greetAll()
        try cluster.elect(1)
        var old = try cluster.replica(3).standing
        old.newestCommand = Command.Kind.authenticate.rawValue
        try cluster.give(.greeted(PeerGreeting(peer: 3, standing: old, handshake: 1)), to: 1)
        let put = Command.encode(kind: .put, body: [0x0A, 1, 0x61])
        let absent = Requirement([Condition(.absent, key: [0x61])])
        let guarded = Command.requiring(Requirement.encode([absent]), for: put)
        #expect(try cluster.propose(guarded, by: 1).refusal == .notCapable)
        #expect(try meeting.greet(1, by: 3).refusal == nil)
        #expect(try cluster.propose(guarded, by: 1).wasApplied)
        cluster.handshakes = []
        try cluster.give(.greeted(PeerGreeting(peer: 3, standing: old, handshake: 1)), to: 1)
        #expect(cluster.handshakes.refusal?.reason == .oldRelease)
    }

    /// A member that is down does not stop the others from using what it knew when they last met.
    @Test func whatAMemberKnowsIsRemembered() throws {
        let meeting = try Meeting()
        let cluster = meeting.cluster
        try meeting.greetAll()
        cluster.crash(3)
        for id in [1, 2] as [NodeID] {
            cluster.crash(id)
            try cluster.start(id)
        }
        try cluster.elect(1)
        #expect(try cluster.propose(Command.roleAdd("r"), by: 2).wasApplied)
    }

    /// A member learns about the others' data folders from every member that has met them.
    @Test func whatOneKnowsItsPeersLearn() throws {
        let meeting = try Meeting(wait: 1)
        try meeting.cluster.pass(ticks: 1)
        try meeting.greet(1, by: 2)
        try meeting.greet(3, by: 1)
        try meeting.cluster.replaceDisk(2)
        #expect(try meeting.greet(3, by: 2).refusal?.reason == .otherFolder)
    }

    /// Members 2 and 3 founded the cluster again while member 1, which had the data, was away.
    @Test func twoHistoriesRefuseEachOther() throws {
        let meeting = try Meeting(wait: 1_000)
        let cluster = meeting.cluster
        try meeting.greetAll()
        try cluster.elect(1)
        #expect(try cluster.put("a", by: 1).wasApplied)
        let old = try cluster.replica(1).standing
        cluster.passes = { $0.from != 1 && $0.to != 1 }
        for id in [2, 3] as [NodeID] { try cluster.replaceDisk(id) }
        try cluster.pass(ticks: 12, for: [2, 3])
        try meeting.greet(2, by: 3)
        try meeting.greet(3, by: 2)
        try cluster.replica(2).campaign()
        try cluster.pass(ticks: 3, for: [2, 3])
        #expect(try cluster.put("b", by: 2).wasApplied)

        for id in [2, 3] as [NodeID] {
            let refusal = try #require(try meeting.greet(id, by: 1).refusal)
            #expect(refusal.reason == .otherFolder)
            #expect(try meeting.greet(1, by: id).refusal?.reason == .otherFolder)
            // By now it has data of its own, which nobody may take away from its clients.
            #expect(try meeting.answer(id, by: 1).farewell == nil)
        }
        #expect(try cluster.replica(1).standing == old)
    }

    /// A member that never ran has neither history. But each of the two others knows a different data folder for
    /// the third member.
    @Test func membersThatKnowDifferentFoldersOfAThirdRefuseEachOther() throws {
        let meeting = try Meeting(wait: 1)
        try meeting.cluster.pass(ticks: 1)
        try meeting.greet(1, by: 2)
        try meeting.cluster.replaceDisk(2)
        try meeting.cluster.pass(ticks: 1)
        try meeting.greet(3, by: 2)
        let refusal = try #require(try meeting.greet(1, by: 3).refusal)
        #expect(refusal.reason == .otherHistory && refusal.text.contains("member 2"))
    }

    /// Member 4 was added and leads while member 3 was away. Nobody else may be left to tell member 3 about it.
    @Test func aMemberThatWasAwayFollowsALeaderItDoesNotKnow() throws {
        let cluster = Cluster(4)
        let meeting = Meeting(cluster)
        cluster.configure = { options in
            options.replica.strictReconfiguration = false
            guard case .found(let founders) = options.beginning else { return }
            options.beginning = options.memberID == 4 ? .join : .found(Array(founders.prefix(3)))
        }
        try cluster.startAll()
        try cluster.elect(1)
        try meeting.greet(1, by: 3)
        let before = try cluster.replica(4).standing
        #expect(try !before.knowsLaterMembership(than: cluster.replica(3).standing))
        cluster.crash(3)
        let joiner = Member(id: 4, name: "m4", peerURLs: ["http://m4"], clientURLs: [])
        try cluster.give(.changeMembership([.add(joiner)], Asked()), to: 1)
        try cluster.pass(ticks: 5)
        try cluster.sendSnapshots()
        try cluster.elect(4)
        try meeting.greet(1, by: 4)

        try cluster.start(3)
        #expect(try cluster.replica(3).machine.member(4) == nil)
        #expect(try cluster.replica(4).standing.knowsLaterMembership(than: cluster.replica(3).standing))
        #expect(try meeting.greet(3, by: 4).refusal == nil)
        cluster.crash(1)
        cluster.crash(2)
        try cluster.start(2)
        try cluster.pass(ticks: 10)
        try cluster.sendSnapshots()
        try cluster.pass(ticks: 5)
        #expect(try cluster.replica(3).machine.member(4) != nil)
        #expect(try cluster.put("a", by: 3).wasApplied)
        // Its data folder was recorded before its first message, so it cannot return with an empty one.
        try cluster.replaceDisk(4)
        #expect(try meeting.greet(3, by: 4).refusal?.reason == .otherFolder)
    }

    /// The votes of members that leave count until the joint configuration has been left, so the others must still tell
    /// their data folders apart.
    @Test func aLeavingMemberStaysOnTheRoster() throws {
        let meeting = try Meeting(wait: 1)
        let cluster = meeting.cluster
        try meeting.greetAll()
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
        try meeting.greet(2, by: 1)
        try cluster.replaceDisk(3)
        #expect(try meeting.greet(2, by: 3).refusal?.reason == .otherFolder)
    }

    /// Versions before 0.3 do not send an instance. During a rolling upgrade they are accepted and not recorded.
    @Test func aPeerWithoutAnInstanceIsLetIn() throws {
        let meeting = try Meeting(wait: 1)
        try meeting.cluster.pass(ticks: 1)
        meeting.cluster.handshakes = []
        try meeting.cluster.give(.greeted(PeerGreeting(peer: 2, standing: Standing(), handshake: 1)), to: 1)
        #expect(meeting.cluster.handshakes.refusal == nil)
        #expect(try meeting.cluster.replica(1).standing.roster.entries.isEmpty)
    }
}
