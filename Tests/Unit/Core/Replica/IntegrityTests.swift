import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftReplica

@Suite struct IntegrityTests {
    private var integrity = Integrity(ReplicaConfiguration(), lastIndex: 5, compactRevision: 0, now: .second(1))

    @discardableResult
    private mutating func find(_ damage: Damage, isSoleVoter: Bool) -> (
        reaction: Integrity.Reaction, logEvents: [NodeLogEvent]
    ) {
        integrity.found(damage, isSoleVoter: isSoleVoter, now: .second(1)) { _ in [:] }
    }

    private mutating func hash(_ depth: HashRequest.Depth) -> HashReporter.Step? {
        _ = integrity.receive(HashRequest(round: 1, index: 6, depth: depth, agreedRound: 0), appliedIndex: 6)
        return integrity.hash(runningHash: 7, origin: 1, revision: 3, compactRevision: 0)
    }

    @Test mutating func aMemberHaltsOnceAndOnlyASnapshotRepairsIt() {
        #expect(find(.file("torn"), isSoleVoter: false).reaction == .halt)
        #expect(find(.file("torn"), isSoleVoter: false).reaction == .proceed)
        #expect(integrity.foundNoDamage(now: .second(2)) == false)
        #expect(integrity.snapshotInstalled(now: .second(4)) == .seconds(3))
        #expect(!integrity.isDamaged)
    }

    @Test mutating func aSoleVoterReportsDamageOnceAndExitsOnlyIfItCannotCommit() {
        #expect(find(.file("torn"), isSoleVoter: true).logEvents.count == 1)
        #expect(find(.file("torn"), isSoleVoter: true).logEvents.isEmpty)
        #expect(integrity.isDamaged && !integrity.isRepairing)
        #expect(find(.failedCommit("torn"), isSoleVoter: true).reaction == .exit(reason: "torn"))
    }

    @Test mutating func aDamagedDatabaseReportsNoHash() {
        #expect(hash(.state) != nil)
        guard case .compute(let job) = hash(.history) else {
            Issue.record("the history is not hashed")
            return
        }
        find(.file("torn"), isSoleVoter: true)
        #expect(hash(.state) == nil)
        #expect(integrity.finish(job, hash: 1) == nil)
    }

    @Test mutating func aLogRepairThatWaitsIsReportedOnce() {
        let awaited = [MemberName(id: 2, name: "m2")]
        let reported = [1, 5.999, 6, 7].filter {
            integrity.followLogRepair(isLogIncomplete: true, awaited: awaited, now: .second($0)) != nil
        }
        #expect(reported == [6])
        let end = integrity.followLogRepair(isLogIncomplete: false, awaited: [], now: .second(8))
        #expect(end == .logRepaired(took: .seconds(7)))
    }
}
