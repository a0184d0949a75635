import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

/// Member 1 leads at first. It waits 10 ticks for a faster member, and 30 for a preferred one.
@Suite struct SuccessionTests {
    @Test func aDistantLeaderHandsOverAndSaysWhy() throws {
        let sites = try Sites()
        sites.distance = { $0 == 1 ? 100 : 0 }
        #expect(try sites.leaders(during: 16) == [1])
        #expect(try sites.leaders(during: 40) == [1, 2])
        #expect(sites.reasons == [.slowCommits(commitTime: .milliseconds(100), successor: .zero)])
    }

    @Test func aLeaderWithASlowDiskHandsOverToAFastOne() throws {
        let sites = try Sites()
        sites.syncTime = { $0 == 3 ? 0 : 200 }
        #expect(try sites.leaders(during: 40) == [1, 3])
        #expect(sites.reasons == [.slowDisk(syncTime: .milliseconds(200), successor: .zero)])
    }

    @Test(arguments: [(200, false), (500, true)])
    func aNewLeaderHandsOverAtOnceIfItIsFarSlower(syncTime: Int, moves: Bool) throws {
        let sites = try Sites(minWait: .seconds(10))
        sites.syncTime = { $0 == 1 ? syncTime : 0 }
        #expect(try sites.leaders(during: 15) == (moves ? [1, 2] : [1]))
    }

    @Test(arguments: [(500, true), (2_000, false)])
    func aMemberThatIsFarFasterThanItsQuorumCampaignsLast(syncTime: Int, isPrompt: Bool) throws {
        let sites = try Sites()
        let cluster = sites.cluster
        sites.syncTime = { _ in syncTime }
        try sites.leaders(during: 12)
        cluster.crash(1)
        try cluster.start(1)
        try cluster.introduceAll()
        func hasCampaigned(within ticks: Int) throws -> Bool {
            try cluster.pass(ticks: ticks, for: [1])
            return try cluster.replica(1).role != .follower
        }
        #expect(try hasCampaigned(within: 30) == isPrompt)
        #expect(try hasCampaigned(within: 140))
    }

    @Test func nothingMovesIfAllAreSlow() throws {
        let sites = try Sites()
        sites.syncTime = { $0 == 1 ? 300 : 200 }
        sites.distance = { _ in 100 }
        #expect(try sites.leaders(during: 50) == [1])
    }

    @Test func delaysThatComeAndGoMoveNothing() throws {
        let sites = try Sites()
        sites.distance = { [unowned sites] in $0 == 1 && sites.ticks % 8 != 0 ? 500 : 0 }
        sites.syncTime = { [unowned sites] in $0 == 1 && sites.ticks % 3 == 0 ? 500 : 0 }
        #expect(try sites.leaders(during: 50) == [1])
    }

    @Test func slownessThatFollowsTheLeaderDoesNotSendItBack() throws {
        let sites = try Sites()
        sites.syncTime = { [unowned sites] in $0 == sites.leader ? 100 : 0 }
        #expect(try sites.leaders(during: 200) == [1, 2, 3])
    }

    @Test func slownessThatFollowsTheLeaderMovesItEverMoreRarely() throws {
        let sites = try Sites(minWait: .milliseconds(200))
        sites.syncTime = { [unowned sites] in $0 == sites.leader ? 100 : 0 }
        #expect(try sites.leaders(during: 180) == [1, 2, 3, 1, 2, 3])
    }

    @Test func oneOfThePreferredMembersTakesOverAndStays() throws {
        let sites = try Sites()
        try sites.prefer(2, 3)
        #expect(try sites.leaders(during: 29) == [1])
        #expect(try sites.leaders(during: 50) == [1, 2])
        #expect(sites.reasons == [.lowerPriority])
    }

    @Test func aPreferredMemberThatKeepsFailingDoesNotLead() throws {
        let sites = try Sites()
        try sites.prefer(3)
        for _ in 1...3 {
            #expect(try sites.leaders(during: 25) == [1])
            try sites.cluster.give(.unreachable(3), to: 1)
            try sites.cluster.pass(ticks: 1)
            try sites.cluster.give(.reachable(3), to: 1)
        }
    }

    @Test func aPreferredMemberThatLagsHoldsUpNoWrite() throws {
        let sites = try Sites()
        try sites.prefer(3)
        sites.cluster.stallDisks(of: [3])
        for _ in 1...10 { #expect(try sites.cluster.put("a", by: 1).wasApplied && sites.leaders(during: 5) == [1]) }
    }

    @Test func failedTransfersBackOff() throws {
        let sites = try Sites()
        try sites.prefer(3)
        sites.cluster.passes = { !$0.asksToCampaign }
        var attempts: [Int] = []
        while attempts.count < 3, sites.ticks < 300 {
            let wasIdle = try sites.cluster.replica(1).raft.transferTarget == nil
            try sites.leaders(during: 1)
            if wasIdle, try sites.cluster.replica(1).raft.transferTarget == 3 { attempts.append(sites.ticks) }
        }
        // Each attempt takes an election timeout.
        #expect(zip(attempts.dropFirst(), attempts).map { $0 - $1 - 10 } == [60, 120])
    }

    @Test func aLeaderThatMustGoTriesAnotherTargetAfterAFailure() throws {
        let sites = try Sites()
        sites.cluster.passes = { !$0.asksToCampaign || $0.to == 3 }
        try sites.cluster.give(.damaged(.file("a page is torn")), to: 1)
        #expect(try sites.leaders(during: 15) == [1, 3])
        #expect(sites.reasons == [.damaged])
    }

    @Test func aLeaderThatStopsChoosesThePreferredMember() throws {
        let sites = try Sites()
        try sites.prefer(3)
        try sites.leaders(during: 2)
        try sites.cluster.give(.stop, to: 1)
        #expect(sites.leader == 3 && sites.reasons == [.stopping])
    }

    @Test(arguments: [1, 2] as [MemberID]) func aManualMoveLastsUntilAPriorityChanges(target: MemberID) throws {
        let sites = try Sites()
        try sites.prefer(3)
        try sites.leaders(during: 3)
        try sites.cluster.give(.transferLeadership(to: target, Asked()), to: 1)
        #expect(try sites.leaders(during: 60) == [target])
        try sites.cluster.give(.leaderPriority(2), to: 3)
        #expect(try sites.leaders(during: 35) == [target, 3])
    }

    @Test func aManualMoveToASlowMemberLastsUntilItIsClearlySlowerStill() throws {
        let sites = try Sites()
        sites.distance = { $0 == 2 ? 100 : 0 }
        try sites.leaders(during: 10)
        try sites.cluster.give(.transferLeadership(to: 2, Asked()), to: 1)
        #expect(try sites.leaders(during: 40) == [2])
        sites.distance = { $0 == 2 ? 250 : 0 }
        #expect(try sites.leaders(during: 20) == [2, 1])
    }

    @Test(arguments: [(100, 0), (0, 100)])
    func aManualMoveToAMemberThatHasJustBecomeSlowLasts(distance: Int, syncTime: Int) throws {
        let sites = try Sites()
        sites.distance = { $0 == 2 ? distance : 0 }
        sites.syncTime = { $0 == 2 ? syncTime : 0 }
        try sites.cluster.give(.transferLeadership(to: 2, Asked()), to: 1)
        #expect(try sites.leaders(during: 30) == [2])
    }
}

/// Three members that measure, in milliseconds, and exchange their Hello messages at each tick.
private final class Sites {
    let cluster: Cluster
    var syncTime: (MemberID) -> Int = { _ in 0 }
    /// A round trip takes the larger distance of its two ends.
    var distance: (MemberID) -> Int = { _ in 0 }
    private(set) var ticks = 0

    init(minWait: Duration = .seconds(1)) throws {
        cluster = try Cluster.led { $0.replica.handOver.minWait = minWait }
        try leaders(during: 12)
    }

    var leader: MemberID? { cluster.ids.first { cluster.members[$0]?.replica?.role == .leader } }

    /// What member 1 has logged about its hand-overs.
    var reasons: [HandOverReason] {
        cluster.logEvents[1, default: []].compactMap {
            if case .leaderLost(_, _, .handedOver(_, let reason)) = $0 { reason } else { nil }
        }
    }

    func prefer(_ ids: MemberID...) throws {
        for id in ids { try cluster.give(.leaderPriority(1), to: id) }
    }

    /// Lets ticks pass, and returns the leaders in their order.
    @discardableResult func leaders(during count: Int) throws -> [MemberID?] {
        var leaders = [leader]
        for _ in 0..<count {
            ticks += 1
            for id in cluster.ids {
                try cluster.give(.syncMeasured(.milliseconds(syncTime(id))), to: id)
                for peer in cluster.ids where peer != id {
                    try cluster.give(.roundTripMeasured(peer, .milliseconds(max(distance(id), distance(peer)))), to: id)
                }
            }
            try cluster.introduceAll()
            try cluster.pass(ticks: 1)
            if leaders.last != leader { leaders.append(leader) }
        }
        return leaders
    }
}

extension PeerMessage {
    fileprivate var asksToCampaign: Bool {
        if case .raft(let message) = self { message.body == .timeoutNow } else { false }
    }
}
