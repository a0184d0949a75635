import MoonraftBase
import Testing

@testable import MoonraftReplica

/// All times are milliseconds.
@Suite struct LeaderRankingTests {
    private func member(priority: Int = 0, sync: Int = 0, distance: Int = 0) -> Candidacy {
        var candidacy = Candidacy()
        candidacy.priority = priority
        candidacy.syncTime = .milliseconds(sync)
        candidacy.quorumRoundTrip = .milliseconds(distance)
        candidacy.reachedVoters = 2
        return candidacy
    }

    /// The followers have the ids from 2 on.
    private func ranking(leader: Candidacy, _ followers: Candidacy...) -> LeaderRanking {
        let candidates = followers.enumerated().map { position, candidacy in
            var candidate = LeaderRanking.Candidate(id: MemberID(UInt64(position + 2)))
            candidate.info.candidacy = candidacy
            return candidate
        }
        return LeaderRanking(leader: leader, candidates: candidates)
    }

    private func yields(_ leader: Candidacy, to follower: Candidacy) -> Bool {
        let ranking = ranking(leader: leader, follower)
        return ranking.advantage(of: ranking.candidates[0]) != nil
    }

    @Test func clearlySlowerMeansTwiceAsLongAndTenMillisecondsMore() {
        #expect(!yields(member(distance: 90), to: member(distance: 40)))
        #expect(yields(member(distance: 91), to: member(distance: 40)))
        #expect(!yields(member(sync: 10), to: member()))
        #expect(yields(member(sync: 11), to: member()))
    }

    @Test func aPriorityOutweighsDistanceButNotASlowDisk() {
        #expect(yields(member(), to: member(priority: 1, distance: 100)))
        #expect(yields(member(priority: 1, sync: 100), to: member()))
        #expect(yields(member(), to: member(priority: 1, sync: 5)))
        #expect(!yields(member(), to: member(priority: 1, sync: 6)))
    }

    @Test func aFastDiskFarAwayIsNoAdvantage() { #expect(!yields(member(sync: 30), to: member(distance: 100))) }

    @Test func aMemberThatReportsNothingLeadsOnlyIfItMust() {
        #expect(!yields(member(sync: 900, distance: 900), to: Candidacy()))
        #expect(ranking(leader: member(), Candidacy(), member()).best() == 3)
        #expect(ranking(leader: member(), Candidacy()).best() == 2)
    }

    @Test func leadershipNeverGoesRoundInACircle() {
        let kinds = [0, 1].flatMap { priority in
            [0, 8, 30].flatMap { sync in [0, 25].map { member(priority: priority, sync: sync, distance: $0) } }
        }
        func comesToRest(_ members: [Candidacy], moves: Int) -> Bool {
            let ranking = ranking(leader: members[0], members[1], members[2])
            return (1...2).allSatisfy { next in
                ranking.advantage(of: ranking.candidates[next - 1]) == nil
                    || moves > 0 && comesToRest([members[next], members[0], members[3 - next]], moves: moves - 1)
            }
        }
        for first in kinds {
            for second in kinds { #expect(kinds.allSatisfy { comesToRest([first, second, $0], moves: 2) }) }
        }
    }

    @Test func eachFlawOutweighsAPriority() {
        let flaws: [(inout LeaderRanking.Candidate) -> Void] = [
            { $0.isConnected = false }, { $0.keepsUp = false }, { $0.isSteady = false }, { $0.failedTransfers = 1 },
            { $0.info.isDamaged = true }, { $0.info.isDiskFull = true }, { $0.info.isStopping = true },
            { $0.info.candidacy.reachedVoters = 1 }, { $0.info.candidacy.syncTime = .seconds(1) },
        ]
        for flaw in flaws {
            var ranking = ranking(leader: member(), member(), member(priority: 1))
            #expect(ranking.best() == 3)
            flaw(&ranking.candidates[1])
            #expect(ranking.best() == 2)
        }
    }

    @Test func amongTheFastestTheLongestLogWinsAndThenTheLowestID() {
        var ranking = ranking(leader: member(), member(distance: 50), member(), member(distance: 2))
        ranking.candidates[0].match = 9
        #expect(ranking.best() == 3)
        ranking.candidates[2].match = 1
        #expect(ranking.best() == 4)
        #expect(ranking.bestWithLongestLog == 2)
    }

    @Test func theDistanceIsThatOfTheLastMemberOfTheNearestQuorum() {
        func distance(_ roundTrips: Int?...) -> Duration? {
            var own = OwnCandidacy(priority: 0)
            own.update(roundTrips: roundTrips.map { $0.map { .milliseconds($0) } }, isLeader: false, now: .second(1))
            return own.current.quorumRoundTrip
        }
        #expect(distance(70, 5) == .milliseconds(5))
        #expect(distance(70, 5, 30) == .milliseconds(30))
        #expect(distance(70, 5, nil, 30) == .milliseconds(30))
        #expect(distance(nil, 5, nil, nil) == nil)
    }

    @Test func theBackoffDoublesUpToALimitAndIsForgotten() {
        var backoff = HandOverBackoff(.seconds(1))
        for seconds in [2, 4, 8, 16, 32, 32] {
            backoff.attempted(now: .second(1))
            #expect(backoff.time(at: .second(256)) == .seconds(seconds))
        }
        #expect(backoff.time(at: .second(257)) == .seconds(1))
    }
}
