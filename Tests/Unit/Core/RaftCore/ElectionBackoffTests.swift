import Testing

@testable import MoonraftRaftCore

@Suite struct ElectionBackoffTests {
    private var backoff = ElectionBackoff()

    @Test(arguments: [(4, 1), (5, 2), (34, 7), (35, 8), (100, 8)])
    mutating func aSlowSyncLengthensOnlyItsOwnElection(ticks: Int, factor: Int) {
        for _ in 0..<ticks { backoff.waitedForDisk(in: 2) }
        #expect(backoff.factor(in: 2, electionTicks: 10) == factor)
        #expect(backoff.factor(in: 3, electionTicks: 10) == 1)
    }

    @Test mutating func eachElectionWithLateVotesDoublesTheTimeout() {
        let factors = [2, 2, 3, 4, 5].map { (term: Term) in
            backoff.receivedLateVote(of: term)
            return backoff.factor(in: term, electionTicks: 10)
        }
        #expect(factors == [2, 2, 4, 8, 8])
    }
}
