import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct FeatureLevelTests {
    /// Member 1 leads, and has met nobody.
    private let cluster: Cluster

    init() throws { cluster = try Cluster.led() }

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
        try meet(3) { $0.supportedFeatureLevel = .version05 }
        try cluster.pass(ticks: 3)
        #expect(try levels() == [.version05, .version05, .version05])
        #expect(try cluster.propose(Command.beginHistory(id: 1, time: 1), by: 1).rejection == .notCapable)
        try meet(3)
        try cluster.pass(ticks: 3)
        #expect(try levels() == [.newest, .newest, .newest])
    }

    @Test func oneMemberHoldsTheLevelBack() throws {
        try meet(2)
        try meet(3) { $0.maxFeatureLevel = .version05 }
        try cluster.pass(ticks: 3)
        #expect(try levels() == [.version05, .version05, .version05])
    }

    @Test func aMemberThatIsDownHoldsTheLevelBack() throws {
        try meet(2)
        try cluster.give(.unreachable(2), to: 1)
        try meet(3)
        try cluster.pass(ticks: 3)
        #expect(try cluster.replica(1).machine.featureLevel == .version05)
    }

    @Test func afterwardsThePreviousReleaseIsRejectedButAHoldIsHarmless() throws {
        try meet(2)
        try meet(3)
        try cluster.pass(ticks: 3)
        try meet(3) { $0.supportedFeatureLevel = .version05 }
        #expect(cluster.handshakes.rejection?.reason == .oldRelease)
        try meet(3) { $0.maxFeatureLevel = .version05 }
        #expect(cluster.handshakes.rejection == nil)
    }

    @Test func aMemberThatWasTakenBackTooLateMakesUpForTheEntriesThatItSkipped() throws {
        let entries = [Command.raiseFeatureLevel(to: .version06), [], Command.beginHistory(id: 7, time: 1)]
        let machine = try cluster.replica(2).machine
        #expect(machine.featureLevel == .version05 && machine.lineage.isPending)

        machine.applyCommandsSkippedByRelease05(entries)
        #expect(machine.featureLevel == .version06 && machine.lineage.id == 7)
    }

    @Test func anEntryWithTheLevelOfALaterReleaseIsNotIgnored() throws {
        let entry = Command.encode(kind: .raiseFeatureLevel, origin: .core, body: [8, 200, 1])
        let machine = try cluster.replica(1).machine
        machine.store.beginBatch()
        defer { machine.store.endBatch() }
        let result = machine.apply(
            index: machine.appliedIndex + 1, term: machine.appliedTerm, data: entry, now: LeaseTime(milliseconds: 0))
        #expect(result.effect == .featureLevelUnsupported(200) && machine.featureLevel == .version05)
    }
}
