// What a process without data concludes from the responses of the others.

import MoonraftBase
import MoonraftReplica
import MoonraftStateMachine
import Testing

@Suite struct FormationTests {
    private let wanted = wantedMembers(3)

    private func formation(at position: Int = 0, formerCluster: UInt64? = nil, mayFound: Bool = true) -> Formation {
        var formation = Formation(
            JoinRequest(id: 100, peerURLs: ["http://p\(position)"]), wanted: wanted, formerCluster: formerCluster)
        if !mayFound { formation.forbidFounding() }
        return formation
    }

    private var allEmpty: [String: Formation.Response] {
        Dictionary(
            uniqueKeysWithValues: (0..<3).map {
                ("http://p\($0)", .empty(id: MemberID(UInt64($0 + 1)), wanted: wanted.summary))
            })
    }

    private func cluster(_ id: UInt64 = 7, at urls: String..., memberID: MemberID = 1) -> Formation.Response {
        let members = [Member(id: memberID, name: "", peerURLs: urls, clientURLs: [])]
        return .member(clusterID: id, members: members, hasLeader: true, wanted: wanted.summary)
    }

    /// The decision after the last of the rounds. Each lists how it differs from a round in which all are empty.
    private func decide(_ formation: Formation, _ rounds: [String: Formation.Response]...) -> Formation.Decision? {
        var formation = formation
        return rounds.map { formation.decide(allEmpty.merging($0) { $1 }) { 101 } }.last
    }

    @Test func onlyTheFirstMemberFoundsAndOnlyAfterTwoEqualRounds() {
        #expect(decide(formation(), [:]) == .wait(.founding(by: "p0")))
        #expect(decide(formation(), [:], [:]) == .found)
        #expect(decide(formation(), [:], ["http://p1": .empty(id: 9, wanted: wanted.summary)]) != .found)
        #expect(decide(formation(at: 1), [:], [:]) == .wait(.founding(by: "p0")))
    }

    @Test func aSilentMemberOrAnotherListPreventsANewCluster() {
        let silent = ["http://p2": Formation.Response.failed("timed out")]
        #expect(decide(formation(), silent, silent) == .wait(.noResponse(["p2 (timed out)"])))
        let other = ["http://p2": Formation.Response.empty(id: 3, wanted: wantedMembers(5).summary)]
        #expect(decide(formation(), other, other) == .wait(.differentConfiguration(of: "p2")))
    }

    @Test func anyTraceOfAnEarlierClusterPreventsANewOne() {
        #expect(decide(formation(), ["http://p2": .removed], [:], [:]) == .wait(.clusterIsDown([])))
        #expect(decide(formation(), ["http://p2": cluster(at: "http://p2")], [:], [:]) == .wait(.clusterIsDown([])))
        #expect(decide(formation(formerCluster: 7), [:], [:]) == .wait(.clusterIsDown([])))
        #expect(decide(formation(mayFound: false), [:], [:]) == .wait(.clusterIsDown([])))
    }

    @Test func aSpareCountsOnlyIfItsClusterHasThisMember() {
        let (ours, unrelated) = (["http://p3": cluster(at: "http://p0")], ["http://p3": cluster(at: "http://p3")])
        #expect(decide(formation(), ours, ours) == .wait(.admission))
        #expect(decide(formation(), unrelated, unrelated) == .found)
    }

    @Test func aProcessJoinsOnlyUnderItsOwnID() {
        #expect(decide(formation(), ["http://p1": cluster(at: "http://p0")]) == .wait(.admission))
        let added = Member(id: 100, name: "", peerURLs: ["http://p0"], clientURLs: [])
        #expect(
            decide(formation(), ["http://p1": cluster(at: "http://p0", memberID: 100)])
                == .join(clusterID: 7, members: [added]))
    }

    @Test func theDataOfAnotherClusterIsReported() {
        #expect(decide(formation(formerCluster: 8), ["http://p1": cluster(at: "http://p1")]) == .wait(.otherCluster(7)))
    }

    @Test func aProcessThatWaitsForLongTakesANewID() {
        var formation = formation(at: 1)
        for _ in 0..<Formation.roundsPerID { _ = formation.decide([:]) { 101 } }
        #expect(formation.request.id == 101)
    }
}
