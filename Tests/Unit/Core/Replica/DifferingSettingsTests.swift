// Members with different settings, as while an operator changes them one by one, apply every entry in the same way.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct DifferingSettingsTests {
    private func learner(_ id: MemberID) -> MembershipChange {
        .add(Member(id: id, name: "", peerURLs: ["http://m\(id)"], clientURLs: [], isLearner: true))
    }

    @Test func theLeaderSettingBoundsTheLearnersEverywhere() throws {
        let cluster = Cluster()
        cluster.configure = { $0.replica.maxLearners = $0.memberID == 1 ? 2 : 1 }
        try cluster.startAll()
        try cluster.elect(1)
        for id: MemberID in [11, 12, 13] {
            let asked = Asked()
            try cluster.give(.changeMembership([learner(id)], asked), to: 2)
            if id == 13 {
                #expect(asked.rejection == .tooManyLearners)
            } else {
                guard case .membershipChanged(let members)? = asked.responses.first else {
                    Issue.record("\(id): \(asked.responses)")
                    return
                }
                #expect(members.contains { $0.id == id })
            }
        }
        let members = try cluster.replica(1).machine.members
        #expect(members.filter(\.isLearner).map(\.id) == [11, 12])
        for id in cluster.ids {
            #expect(try cluster.replica(id).machine.members == members)
            #expect(try Set(cluster.replica(id).raft.confState.learners) == [11, 12])
        }
    }

    /// The changes of one list count together, both additions and removals.
    @Test func learnersOfOneListAreCountedTogether() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        let asked = Asked()
        try cluster.give(.changeMembership([learner(11), learner(12)], asked), to: 1)
        #expect(asked.rejection == .tooManyLearners)
        let replaced = Asked()
        try cluster.give(.changeMembership([learner(11), .remove(11), learner(12)], replaced), to: 1)
        #expect(replaced.rejection == nil)
    }
}
