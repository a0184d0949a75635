import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftReplica

/// Who is right when hashes differ, and when the leader asks for more than the running hash.
@Suite struct HashComparisonTests {

    /// Member N reports the hash at position N - 1. Each member is its own origin unless `origins` says otherwise.
    private func verdict(
        _ hashes: [UInt64], origins: [MemberID]? = nil, voters: [MemberID] = [1, 2, 3], current: [MemberID]? = nil
    ) -> HashVerdict {
        let reports = hashes.enumerated().map { position, hash in
            let member = MemberID(UInt64(position + 1))
            return (member: member, report: HashReport(round: 1, hash: hash, origin: origins?[position] ?? member))
        }
        return HashVerdict(reports, voters: voters, expected: current ?? voters)
    }

    @Test func equalHashesAndTooFewReportsProveNothing() {
        #expect(verdict([7, 7, 7]) == .open)
        #expect(verdict([7, 8]) == .open)
    }

    @Test func twoVotersThatDifferDoNotWaitForOneThatIsDown() {
        #expect(verdict([7, 8], current: [1, 2]) == .unclear)
        #expect(verdict([7, 7], current: [1, 2]) == .open)
    }

    @Test func aLearnerThatDiffersRaisesNoAlarmWhileAVoterIsDown() {
        #expect(verdict([7, 7, 8], origins: [1, 1, 3], voters: [1, 2, 4], current: [1, 2, 3]) == .open)
    }

    @Test func twoIndependentCopiesOutvoteTheThird() {
        #expect(verdict([7, 7, 8]) == .outvoted([3]))
        #expect(verdict([8, 7, 7]) == .outvoted([1]))
    }

    @Test func aCopyOfACopyIsNoWitness() {
        #expect(verdict([7, 7, 8], origins: [2, 2, 3]) == .unclear)
        #expect(verdict([7, 7, 7, 7, 8], origins: [1, 1, 3, 4, 5], voters: [1, 2, 3, 4, 5]) == .outvoted([5]))
    }

    @Test func aLearnerHasNoSay() {
        #expect(verdict([7, 8, 8], voters: [1]) == .outvoted([2, 3]))
        #expect(verdict([7, 8, 8], voters: [1, 2]) == .unclear)
    }

    /// A leader of three current members.
    private struct Leader {
        var comparison = HashComparison(ReplicaConfiguration(), compactRevision: 0, now: .distantPast)
        var situation = HashComparison.Situation(
            lastIndex: 9, compactRevision: 0, voters: [1, 2, 3], current: [1, 2, 3])
        var now: Instant = .distantPast

        /// Lets a second pass, and gives the members' reports to the round that begins.
        @discardableResult
        mutating func round(_ hashes: [UInt64] = [7, 7, 7], origins: [MemberID] = [1, 2, 3]) throws -> HashRequest {
            now += .seconds(1)
            let next = comparison.nextRequest(situation, now: now)
            let request = try #require(next)
            for (position, hash) in hashes.enumerated() {
                let report = HashReport(round: request.round, hash: hash, origin: origins[position])
                _ = comparison.add(report, of: MemberID(UInt64(position + 1)), now: now)
            }
            return request
        }
    }

    @Test func historiesAreComparedOnceAndThenAfterEachCompaction() throws {
        var leader = Leader()
        #expect(try [leader.round().depth, leader.round().depth] == [.history, .state])
        leader.situation.compactRevision = 5
        #expect(try [leader.round().depth, leader.round().depth] == [.history, .state])
    }

    @Test func aDeepRoundThatStaysIncompleteIsRepeatedLessAndLessOften() throws {
        var leader = Leader()
        let deep = try (1...16).filter { _ in try leader.round([7, 7]).depth == .history }
        #expect(deep == [1, 3, 7, 15])
    }

    @Test func aCopyBecomesAWitnessOnlyAfterAllVotersHaveAgreed() throws {
        var leader = Leader()
        let first = try leader.round()
        try leader.round(origins: [1, 1, 3])
        leader.situation.current = [1, 2]
        #expect(try leader.round([7, 7], origins: [1, 1]).depth == .state)
        leader.situation.current = [1, 2, 3]
        let deep = try leader.round(origins: [1, 1, 3])
        #expect(deep.depth == .history && deep.agreedRound == first.round)
        #expect(try leader.round().agreedRound == deep.round)
    }

    @Test(arguments: [([1, 2, 3], true), ([1, 1, 1], false)] as [([MemberID], Bool)])
    func onlyIndependentCopiesEndADispute(origins: [MemberID], ends: Bool) throws {
        var leader = Leader()
        leader.situation.isDisputed = true
        #expect(try leader.round(origins: origins).depth == .history)
        #expect(leader.comparison.takeSettlement() == ends)
        #expect(try leader.round(origins: origins).agreedRound == 0)
    }

    @Test func filesCountAsVerifiedOnlyIfAMajorityAgreesAndNobodyDiffers() throws {
        for (hashes, verified) in [([7], []), ([7, 7], [1, 2]), ([7, 7, 8], [])] as [([UInt64], [MemberID])] {
            var leader = Leader()
            leader.comparison.requestVerification()
            #expect(try leader.round(hashes).depth == .file)
            #expect(leader.comparison.verified == verified)
        }
    }

    @Test func theHashOfAReplacedDatabaseIsNotReported() throws {
        var reporter = HashReporter()
        reporter.receive(HashRequest(round: 1, index: 5, depth: .history), appliedIndex: 5)
        guard case .compute(let job)? = reporter.respond(runningHash: 7, origin: 1, revision: 3, compactRevision: 0)
        else {
            Issue.record("no job")
            return
        }
        reporter.databaseChanged()
        #expect(reporter.finish(job, hash: 9) == nil)
        #expect(!reporter.isConfirmed(by: HashRequest(round: 2, index: 5, depth: .state, agreedRound: 1)))
    }
}
