import MoonraftBase
import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage
import Testing

@testable import MoonraftReplica

/// The log on disk is limited by bytes. The sizes here are the defaults divided by 1,024.
struct LogSizeTests {
    private func cluster(_ size: Int, archives: Bool = false) throws -> Cluster {
        try Cluster.led(size) { options in
            options.wal.segmentBytes = 64 << 10
            options.raft.maxRetainedBytes = 64 << 10
            options.raft.maxInflightBytes = 32 << 10
            options.replica.maxLogGrowthBytes = 32 << 10
            options.replica.retainsEntries = archives
        }
    }

    /// Puts values of 10 kB, and lets the backends commit each one.
    private func write(_ count: Int, to cluster: Cluster) throws {
        let body = ByteWriter.encode {
            $0.string(1, "k")
            $0.string(2, String(repeating: "x", count: 10_000))
        }
        for _ in 0..<count {
            try cluster.propose(Command.encode(kind: .put, body: body), by: 1)
            try cluster.pass(ticks: 1)
        }
    }

    private func restart(_ cluster: Cluster) throws {
        cluster.ids.forEach(cluster.crash)
        try cluster.startAll()
        try cluster.elect(1)
    }

    private func segments(in cluster: Cluster) throws -> Int {
        try cluster.ids.map { try #require(cluster.members[$0]?.wal).segmentCount }.reduce(0, max)
    }

    @Test func aReleaseIsDueAtTheLimitAndKeepsWhatTheBackendLacks() {
        let configuration = ReplicaConfiguration()
        var schedule = BackendSchedule(configuration, appliedIndex: 1, isCompacting: false)
        func keepFrom(after bytes: Int, applied: LogIndex, compacted: LogIndex) -> LogIndex? {
            schedule.logGrew(bytes: bytes)
            let applied = WALSnapshot(index: applied, term: 1)
            return schedule.releaseLog(through: applied, commitIndex: 50, compactedIndex: compacted)?.keepFrom
        }
        #expect(keepFrom(after: configuration.maxLogGrowthBytes - 1, applied: 10, compacted: 5) == nil)
        #expect(keepFrom(after: 1, applied: 20, compacted: 15) == 15)
        #expect(keepFrom(after: configuration.maxLogGrowthBytes - 1, applied: 30, compacted: 25) == nil)
        #expect(keepFrom(after: 1, applied: 40, compacted: 45) == 40)
    }

    @Test(arguments: [1, 3]) func oneBusyKeyDoesNotFillTheDisk(members: Int) throws {
        let cluster = try cluster(members)
        for _ in 0..<30 {
            try write(1, to: cluster)
            #expect(try segments(in: cluster) <= 3)
        }
        try restart(cluster)
        #expect(try cluster.version(of: "k", at: 1) == 30)
    }

    @Test func theHeadersOfTinyEntriesCountToo() throws {
        let cluster = try Cluster.led(1) { options in
            options.wal.reducedSegmentBytes = 4 << 10
            options.replica.maxLogGrowthBytes = 4 << 10
        }
        for _ in 0..<150 { try cluster.put("k", by: 1) }
        try cluster.pass(ticks: 1)
        #expect(try segments(in: cluster) == 1)
    }

    @Test func runsThatEachStayBelowTheLimitDoNotFillTheDisk() throws {
        let cluster = try cluster(1)
        for _ in 0..<12 {
            try write(2, to: cluster)
            try restart(cluster)
        }
        #expect(try segments(in: cluster) <= 2 && cluster.version(of: "k", at: 1) == 24)
    }

    @Test func aFollowerThatLagsNeedsNoSnapshotFromARestartedLeader() throws {
        let cluster = try cluster(3)
        try write(11, to: cluster)
        cluster.crash(3)
        try write(5, to: cluster)
        try restart(cluster)
        #expect(try cluster.snapshots.isEmpty && cluster.version(of: "k", at: 3) == 16)
    }

    @Test func entriesThatTheArchiveLacksSurviveARestart() throws {
        let cluster = try cluster(1, archives: true)
        try write(12, to: cluster)
        let archived = try cluster.replica(1).lastIndex
        try cluster.give(.consumed(archived), to: 1)
        try write(4, to: cluster)
        try restart(cluster)
        #expect(try cluster.replica(1).appliedLog(from: archived).entries.first?.index == archived)
    }
}
