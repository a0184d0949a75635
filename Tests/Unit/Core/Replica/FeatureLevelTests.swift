import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica
@testable import MoonraftSimulation

@Suite struct FeatureLevelTests {
    /// Member 1 leads, and has met nobody.
    private let cluster: Cluster

    private let newCommand = Command.leaseGrant(id: 7, ttlSeconds: 60)

    init() throws { cluster = try Cluster.ofNextRelease() }

    private func levels() throws -> [FeatureLevel] {
        try cluster.ids.map { try cluster.replica($0).machine.featureLevel }
    }

    /// The leader receives the Hello of a member.
    private func meet(_ id: MemberID, _ change: (inout PeerInfo) -> Void = { _ in }) throws {
        var info = try cluster.replica(id).peerInfo
        change(&info)
        cluster.handshakes = []
        try cluster.give(.receivedHello(PeerHello(peer: id, peerInfo: info, handshake: 1)), to: 1)
    }

    @Test func theLevelRisesWhenTheLastMemberIsUpgraded() throws {
        try meet(2)
        try meet(3) { $0.supportedFeatureLevel = .oldest }
        try cluster.pass(ticks: 3)
        #expect(try levels() == [.oldest, .oldest, .oldest])
        #expect(try cluster.propose(newCommand, by: 1).rejection == .notCapable)
        try meet(3)
        try cluster.pass(ticks: 3)
        #expect(try levels() == [.next, .next, .next])
        #expect(try cluster.propose(newCommand, by: 2).wasApplied)
    }

    @Test func oneMemberHoldsTheLevelBack() throws {
        try meet(2)
        try meet(3) { $0.maxFeatureLevel = .oldest }
        try cluster.pass(ticks: 3)
        #expect(try levels() == [.oldest, .oldest, .oldest])
    }

    @Test func aMemberThatIsDownHoldsTheLevelBack() throws {
        try meet(2)
        try cluster.give(.unreachable(2), to: 1)
        try meet(3)
        try cluster.pass(ticks: 3)
        #expect(try cluster.replica(1).machine.featureLevel == .oldest)
    }

    @Test func afterwardsThePreviousReleaseIsRejectedButAHoldIsHarmless() throws {
        try meet(2)
        try meet(3)
        try cluster.pass(ticks: 3)
        try meet(3) { $0.supportedFeatureLevel = .oldest }
        #expect(cluster.handshakes.rejection?.reason == .oldRelease)
        try meet(3) { $0.maxFeatureLevel = .oldest }
        #expect(cluster.handshakes.rejection == nil)
    }

    @Test func aRaisedLevelIsStoredAndKeepsThePreviousReleaseFromStarting() throws {
        try meet(2)
        try meet(3)
        try cluster.pass(ticks: 5)
        cluster.crash(3)
        try cluster.start(3)
        #expect(try cluster.replica(3).machine.featureLevel == .next)
        cluster.crash(3)
        cluster.machineConfiguration = StateMachineConfiguration()
        #expect(throws: MoonraftStateMachine.RestoreError.newerData(UnsupportedFeatureLevel(.next))) {
            try cluster.start(3)
        }
    }

    @Test func thisReleaseDoesNotRaiseAClusterToTheLevelOfItsPeers() throws {
        let cluster = try Cluster.led()
        for id in [2, 3] as [MemberID] {
            var info = try cluster.replica(id).peerInfo
            info.supportedFeatureLevel = .next
            try cluster.give(.receivedHello(PeerHello(peer: id, peerInfo: info, handshake: 1)), to: 1)
        }
        try cluster.pass(ticks: 3)
        #expect(try cluster.replica(1).machine.featureLevel == .newest)
    }

    @Test func anEntryWithTheLevelOfALaterReleaseIsNotIgnored() throws {
        let entry = Command.encode(kind: .raiseFeatureLevel, origin: .core, body: [8, 200, 1])
        let machine = try cluster.replica(1).machine
        machine.store.beginBatch()
        defer { machine.store.endBatch() }
        let result = machine.apply(
            index: machine.appliedIndex + 1, term: machine.appliedTerm, data: entry, now: LeaseTime(milliseconds: 0))
        #expect(result.effect == .featureLevelUnsupported(FeatureLevel(number: 200)) && machine.featureLevel == .oldest)
    }
}

extension Cluster {
    /// Three members of a release with one level more, in which leases are new. Member 1 leads.
    static func ofNextRelease() throws -> Cluster {
        let cluster = Cluster()
        cluster.machineConfiguration.supportedFeatureLevel = .next
        cluster.machineConfiguration.commandLevels = [.leaseGrant: .next]
        try cluster.startAll()
        try cluster.elect(1)
        return cluster
    }
}
