import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftReplica

@Suite struct ProposalTrackerTests {
    private var tracker = ProposalTracker(run: 7, appliedTerm: 2)
    private let put = QueuedProposal(proposal: Proposal(entry: [1], waiter: Asked()), since: .second(1))

    private mutating func respond(to tag: EntryTag, _ body: PeerResponse.Body) -> Int {
        let response = PeerResponse(from: 1, to: 2, run: tag.run, number: tag.number, count: 1, body: body)
        return tracker.receive(response, term: 2, retryAt: .second(2)).count
    }

    @Test mutating func aForwardedProposalIsFoundOnlyByItsOwnTag() {
        let tag = tracker.track(.proposal(put), term: 2)
        #expect(tracker.takeProposal(index: 5, term: 2, tag: EntryTag(run: 8, number: tag.number)) == nil)
        #expect(tracker.takeProposal(index: 6, term: 2, tag: tag) != nil)
        #expect(tracker.count == 0)
    }

    @Test mutating func aProposalIsRepeatedOnlyAfterALaterTermIsApplied() {
        tracker.track(.proposal(put), term: 2)
        tracker.withdrawQueries(before: 3)
        #expect(!tracker.hasParked)
        tracker.willApply(term: 3)
        #expect(tracker.resume(term: 3, now: .second(1)).count == 1)
    }

    @Test mutating func aCommandOfTheCoreIsNotRepeated() {
        let own = QueuedProposal(proposal: Proposal(entry: [2], waiter: nil), since: .second(1))
        tracker.track([own, put], at: 5..<7, term: 2)
        tracker.willApply(term: 3)
        #expect(tracker.takeParked().count == 1)
    }

    @Test mutating func anEntryThatThisLogHasLostMayStillBeApplied() {
        let later = QueuedProposal(proposal: Proposal(entry: [2], waiter: Asked()), since: .second(2))
        tracker.track([put], at: 5..<6, term: 2)
        tracker.track([later], at: 5..<6, term: 4)
        #expect(tracker.takeProposal(index: 5, term: 2, tag: nil)?.since == put.since)
        #expect(tracker.takeParked().map(\.since) == [later.since])
    }

    @Test mutating func aReturnedProposalWaitsBeforeItGoesToTheSameLeader() {
        let tag = tracker.track(.proposal(put), term: 2)
        #expect(respond(to: tag, .rejected(.leaderChanged)) == 0)
        #expect(tracker.resume(term: 2, now: .second(1.999)).isEmpty)
        #expect(tracker.resume(term: 2, now: .second(2)).count == 1)
    }

    @Test mutating func aResponseOfTheWrongKindCompletesNothing() {
        let tag = tracker.track(.proposal(put), term: 2)
        #expect(respond(to: tag, .leaseRenewed(timeToLiveSeconds: 1)) == 0)
        #expect(respond(to: tag, .rejected(.tooManyRequests)) == 1)
    }

    @Test mutating func aProposalThatASnapshotMayCoverIsNotRepeated() {
        tracker.track(.proposal(put), term: 2)
        #expect(tracker.snapshotInstalled(term: 3).count == 1)
        #expect(tracker.count == 0)
    }

    @Test mutating func requestsExpireWhereverTheyWait() {
        tracker.track([put], at: 5..<6, term: 2)
        tracker.track([put], at: 5..<6, term: 4)
        tracker.track(.proposal(put), term: 5)
        tracker.park(.proposal(put))
        #expect(tracker.expireInFlight(before: .second(1)).isEmpty)
        #expect(tracker.expireParked(before: .second(1)).isEmpty)
        #expect(tracker.expireInFlight(before: .second(1.001)).count == 3)
        #expect(tracker.expireParked(before: .second(1.001)).count == 1)
    }
}
