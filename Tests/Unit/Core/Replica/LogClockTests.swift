import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

/// The times that leaders put into the log, and the compactions that follow from them.
@Suite struct LogClockTests {
    private func cluster(_ count: Int = 1) throws -> Cluster {
        let cluster = try Cluster.led(count) { $0.replica.autoCompaction = .periodic(.seconds(20)) }
        for id in cluster.ids { cluster.clockErrors[id] = 0 }
        try cluster.introduceAll()
        try cluster.pass(ticks: 3)
        return cluster
    }

    /// Writes one revision in each second, and returns the length of the history after each.
    @discardableResult
    private func write(seconds: Int, _ cluster: Cluster, by id: MemberID = 1) throws -> [Int64] {
        try (0..<seconds).map { _ in
            try cluster.pass(ticks: 10)
            try cluster.put("k", by: id)
            let store = try cluster.replica(id).machine.store
            return store.currentRevision - store.compactRevision
        }
    }

    private func revision(at second: Int64, _ cluster: Cluster) throws -> Int64? {
        let machine = try cluster.replica(1).machine
        return try machine.times.point(at: second, current: machine.store.currentRevision)?.revision
    }

    @Test func aClockThatJumpsNeitherShortensNorStopsCompaction() throws {
        let cluster = try cluster()
        try write(seconds: 30, cluster)
        for error: Int64 in [86_400, 0, -86_400, 0] {
            cluster.clockErrors[1] = error
            #expect(try write(seconds: 20, cluster).filter { !(20...44).contains($0) } == [])
        }
    }

    @Test(arguments: [1, 2, 5]) func aClockThatRunsFastDoesNotSpeedUpSteadyTime(ticksPerGainedSecond: Int) throws {
        let cluster = try cluster()
        for _ in 0..<150 / ticksPerGainedSecond {
            try cluster.pass(ticks: ticksPerGainedSecond)
            cluster.clockErrors[1, default: 0] += 1
            try cluster.put("k", by: 1)
        }
        #expect((10...15).contains(try cluster.replica(1).machine.times.leastAge(of: 1)))
    }

    @Test func restartsWithWrongClocksDoNotRestartTheWaitForACompaction() throws {
        let cluster = try cluster()
        try write(seconds: 19, cluster)
        for error: Int64 in [0, 86_400, 0, -86_400, 0] {
            cluster.crash(1)
            cluster.clockErrors[1] = error
            try cluster.start(1)
            #expect(try write(seconds: 10, cluster).filter { !(20...44).contains($0) } == [])
        }
    }

    @Test func anIdleLeaderRecordsThatItsClockWasCorrected() throws {
        let cluster = try cluster()
        try write(seconds: 2, cluster)
        cluster.clockErrors[1] = 600
        try write(seconds: 1, cluster)
        let index = try cluster.replica(1).machine.appliedIndex
        cluster.clockErrors[1] = 0
        try cluster.pass(ticks: 50)
        #expect(try cluster.replica(1).machine.appliedIndex == index + 1)
        #expect(try revision(at: cluster.trueSecond, cluster) == 4)
    }

    @Test func aNewLeaderWhoseClockIsBehindIsNoticedAfterAPause() throws {
        let cluster = try cluster(3)
        cluster.clockErrors[2] = -5
        try write(seconds: 1, cluster)
        try cluster.pass(ticks: 80)
        let beforeTheWrite = cluster.trueSecond
        try cluster.elect(2)
        try write(seconds: 1, cluster, by: 2)
        #expect(throws: AmbiguousTime.self) { try revision(at: beforeTheWrite, cluster) }
    }
}
