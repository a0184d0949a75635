import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftReplica

@Suite struct ForwardedRequestsTests {
    private var forwarded = ForwardedRequests(term: 1, maxRuns: 2)
    private var term: Term = 2

    private mutating func receive(
        _ number: UInt64, run: UInt64 = 7, sentIn: Term? = nil, _ body: PeerRequest.Body = .propose([[1]])
    ) -> ForwardedRequests.Decision {
        let request = PeerRequest(from: 2, to: 1, term: sentIn ?? term, run: run, number: number, body: body)
        return forwarded.receive(request, term: term, isLeader: true)
    }

    @Test mutating func eachNumberOfARunIsAcceptedOnce() {
        #expect(receive(1, .propose([[1], [2]])) == .accept)
        #expect(receive(2) == .ignore)
        #expect(receive(3) == .accept)
        #expect(receive(3, run: 8) == .accept)
    }

    @Test mutating func aRenewalMayOvertakeAWrite() {
        #expect(receive(2, .renewLease(5)) == .accept)
        #expect(receive(1) == .accept)
    }

    @Test mutating func aRequestOfAnEarlierTermIsRejectedOnlyIfItIsKnownToBeNew() {
        #expect(receive(1, sentIn: 1) == .ignore)
        #expect(receive(2) == .accept)
        term = 3
        #expect(receive(2, sentIn: 2) == .ignore)
        #expect(receive(3, sentIn: 2) == .reject)
    }

    @Test mutating func aRequestOfAForgottenRunIsNotRejected() {
        #expect(receive(1, run: 7) == .accept)
        #expect(receive(1, run: 8) == .accept)
        term = 3
        #expect(receive(1, run: 9) == .accept)
        #expect(receive(1, run: 7, sentIn: 2) == .ignore)
    }

    @Test mutating func aRunBeyondTheLimitIsRejectedUntilTheNextTerm() {
        #expect(receive(1, run: 7) == .accept)
        #expect(receive(1, run: 8) == .accept)
        #expect(receive(1, run: 9) == .rejectAndEndTerm)
        #expect(receive(1, run: 9) == .rejectAndEndTerm)
        #expect(receive(2, run: 7) == .accept)
        term = 3
        #expect(receive(1, run: 9, sentIn: 2) == .reject)
        #expect(receive(2, run: 9) == .accept)
    }

    @Test mutating func anOvertakenRequestIsRejectedEachTime() {
        #expect(receive(3) == .accept)
        #expect(receive(1, .propose([[1], [2]])) == .reject)
        #expect(receive(1, .propose([[1], [2]])) == .reject)
        #expect(receive(2, .propose([[2], [3]])) == .ignore)
    }

    @Test mutating func onlyTheLatestGapsAreRemembered() {
        for gap in 1...ForwardedRequests.maxGapsPerRun { _ = receive(UInt64(2 * gap)) }
        let next = UInt64(2 * ForwardedRequests.maxGapsPerRun + 1)
        _ = receive(next, .renewLease(5))
        _ = receive(next + 1)
        #expect(receive(1) == .reject)
        _ = receive(next + 3)
        #expect(receive(1) == .ignore)
        #expect(receive(3) == .reject)
    }

    @Test mutating func malformedRequestsAreIgnored() {
        #expect(receive(.max) == .ignore)
        #expect(receive(1, .propose([])) == .ignore)
        #expect(receive(1, sentIn: .max) == .ignore)
    }
}
