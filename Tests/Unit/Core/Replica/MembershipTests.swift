import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct MembershipTests {
    private static let own = Member(id: 1, name: "m1", peerURLs: ["http://m1"], clientURLs: ["http://c1"])
    private static let unpublished = Member(id: 1, name: "", peerURLs: ["http://m1"], clientURLs: [])
    private var membership = Membership(ReplicaConfiguration(), members: [unpublished], saved: nil)

    @Test mutating func theQueueOfChangesIsBoundedAndExpiresInOrder() {
        let accepted = (1...17).count { second in
            membership.enqueue(
                Membership.QueuedChange(
                    list: ChangeList([.remove(2)]), requester: .local(Waiter()), since: .second(Double(second))))
        }
        #expect(accepted == 16)
        #expect(membership.takeChanges(before: .second(3)).count == 2)
        #expect(membership.nextChange?.since == .second(3))
    }

    @Test mutating func aTransferSucceedsWhenItsTargetLeads() {
        _ = membership.beginTransfer(to: 2, Waiter(), now: .second(1))
        #expect(membership.leaderChanged(to: nil, now: .second(1)) == nil)
        #expect(membership.leaderChanged(to: 2, now: .second(1)) != nil)
        #expect(membership.takeTransfer() == nil)
    }

    @Test mutating func aTransferFailsAfterTooLongWithoutALeader() {
        _ = membership.beginTransfer(to: 2, Waiter(), now: .second(1))
        #expect(membership.takeFailedTransfer(leader: nil, timeout: .seconds(7), now: .second(8)) == nil)
        #expect(membership.takeFailedTransfer(leader: nil, timeout: .seconds(7), now: .second(8.001)) != nil)
    }

    @Test mutating func aPublicationIsRepeatedUntilItIsApplied() {
        let proposed = [1, 1.999, 2].filter {
            membership.takePublication(of: Self.own, listed: Self.unpublished, now: .second($0)) == Self.own
        }
        #expect(proposed == [1, 2])
        membership.comparePublication(of: Self.own, with: Self.own)
        #expect(membership.takePublication(of: Self.own, listed: Self.own, now: .second(9)) == nil)
    }

    @Test mutating func aRemovedMemberIsReportedWithItsLastName() {
        #expect(membership.report(updated: Self.own, by: .automatic) == nil)
        let logEvents = membership.report([.remove(1)], members: [], by: .automatic)
        #expect(logEvents == [.memberRemoved(Self.own, by: .automatic)])
    }

    @Test mutating func aRemovedMemberStopsAfterThreeElectionTimeouts() {
        membership.removalApplied(now: .second(1))
        membership.removalApplied(now: .second(2))
        #expect(!membership.mustStopAfterRemoval(now: .second(4)))
        #expect(membership.mustStopAfterRemoval(now: .second(4.001)))
    }

    @Test mutating func aSilentLearnerIsStalledAfterTwentyElectionTimeouts() {
        let stalled = [1, 21, 21.001].filter {
            membership.management.isStalled(learner: 4, isReachable: false, now: .second($0))
        }
        #expect(stalled == [21.001])
    }
}
