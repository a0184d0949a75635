// Changes whose effect depends on the version or the settings of etcd. The others come from real servers in
// Tests/EndToEnd/storage/test_etcd_members.py.

import MoonraftBase
import MoonraftKVCodec
import MoonraftStateMachine
import Testing

@testable import MoonraftMigration
@testable import MoonraftSnapshots

@Suite struct EtcdMembershipTests {
    private func member(_ id: UInt64, isLearner: Bool = false) -> Member {
        Member(id: MemberID(id), name: "", peerURLs: ["http://m\(id)"], clientURLs: [], isLearner: isLearner)
    }

    /// Voter 1 and learner 2.
    private func membership(_ stored: EtcdState.Stored) -> EtcdMembership {
        EtcdMembership(
            EtcdRaftSnapshot(voters: [1], learners: [2], members: [member(1), member(2, isLearner: true)]), stored)
    }

    private func change(type: UInt64, _ id: UInt64, _ context: String) -> EtcdLog.Entry {
        var writer = ByteWriter()
        writer.uint64(2, type)
        writer.uint64(3, id)
        writer.string(4, context)
        return EtcdLog.Entry(isCommand: false, data: writer.bytes)
    }

    @Test(arguments: [true, false]) func aSecondLearnerCountsIfTheDatabaseHasIt(isStored: Bool) throws {
        var membership = membership(.init(members: isStored ? [member(3)] : []))
        let isApplied = try membership.apply(change(type: 3, 3, #"{"peerURLs":["http://m3"],"isLearner":true}"#))
        #expect(isApplied == isStored)
        #expect(membership.members.map(\.id) == (isStored ? [1, 2, 3] : [1, 2]))
    }

    @Test(arguments: [true, false]) func anUpdatedLearnerIsPromotedIfRaftCountsItAsAVoter(isVoter: Bool) throws {
        var membership = membership(.init(voters: isVoter ? [1, 2] : [1]))
        _ = try membership.apply(change(type: 2, 2, #"{"peerURLs":["http://new"]}"#))
        #expect(membership.members[1].isLearner && membership.members[1].peerURLs == ["http://new"])
        _ = try membership.apply(change(type: 0, 2, #"{"peerURLs":null,"isPromote":true}"#))
        #expect(membership.members[1].isLearner == !isVoter)
    }

    @Test func aMemberPublishesItselfAsInEtcd36() throws {
        var request = ByteWriter()
        request.nested(100) { $0.uint64(1, 77) }
        request.nested(1301) { change in
            change.uint64(1, 2)
            change.nested(2) { attributes in
                attributes.string(1, "second")
                for url in ["http://a", "http://b"] { attributes.string(2, url) }
            }
        }
        var membership = membership(.init())
        _ = try membership.apply(EtcdLog.Entry(data: request.bytes))
        var expected = member(2, isLearner: true)
        expected.name = "second"
        expected.clientURLs = ["http://a", "http://b"]
        #expect(membership.members == [member(1), expected])
    }

    @Test func raftsConfigurationOverrulesTheStore() {
        let snapshot = EtcdRaftSnapshot(
            voters: [1], learners: [2], members: [member(1, isLearner: true), member(2), member(3)], removedIDs: [1, 4])
        let membership = EtcdMembership(snapshot, .init())
        #expect(membership.members == [member(1), member(2, isLearner: true)])
        #expect(membership.removedIDs == [4])
    }
}
