// When the replica compacts, commits to the backend, lets the log go, and compares its data with the others.
import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage
import Testing

@testable import MoonraftReplica
@testable import MoonraftSimulation

@Suite struct CompactionTimerTests {
    private func minutes(_ count: Int) -> Instant { .distantPast + .seconds(60 * count) }

    private func compactRevision(_ cluster: Cluster, at id: MemberID = 1) throws -> Int64 {
        try cluster.replica(id).machine.store.compactRevision
    }

    /// The compactions that a member has reported, without their durations.
    private func compactions(_ cluster: Cluster) -> [NodeLogEvent] {
        (cluster.logEvents[1] ?? []).compactMap { event in
            guard case .compacted(let revision, let records, let requests, _, let by) = event else { return nil }
            return .compacted(revision: revision, records: records, requests: requests, took: .zero, by: by)
        }
    }

    /// A sole member at revision 601 with two versions of 300 keys. A compaction needs several steps.
    private func withHistory(pause: Duration = .milliseconds(10)) throws -> Cluster {
        let cluster = try Cluster.led(1) { options in
            options.replica.compactionBatch = 10
            options.replica.compactionPause = pause
        }
        for number in 0..<600 { try cluster.put("key\(number % 300)", by: 1) }
        try cluster.pass(ticks: 1)
        return cluster
    }

    // MARK: Automatic compaction

    @Test func revisionModeLooksEveryFiveMinutes() {
        var compactor = AutoCompactor(.revision(retention: 10), now: minutes(1))
        #expect(compactor.tick(now: minutes(6) - .milliseconds(1), currentRevision: 50) == nil)
        #expect(compactor.tick(now: minutes(6), currentRevision: 10) == nil, "nothing is old enough")
        #expect(compactor.tick(now: minutes(11) - .milliseconds(1), currentRevision: 50) == nil)
        #expect(compactor.tick(now: minutes(11), currentRevision: 11) == 1)
        #expect(compactor.tick(now: minutes(16), currentRevision: 11) == nil, "nothing new to compact")
        #expect(compactor.tick(now: minutes(21), currentRevision: 105) == 95)
    }

    @Test(arguments: [
        (period: 30, times: [30, 60, 90, 120, 150, 180, 210, 240]), (60, [60, 120, 180, 240]), (120, [120, 180, 240]),
    ])
    func periodicModeCompactsEveryPeriodButAtLeastHourly(period: Int, times: [Int]) {
        var compactor = AutoCompactor(.periodic(.seconds(60 * period)), now: .distantPast)
        var found: [Int: Int64] = [:]
        for now in 0...240 { found[now] = compactor.tick(now: minutes(now), currentRevision: Int64(now) + 1) }
        #expect(found == Dictionary(uniqueKeysWithValues: times.map { ($0, Int64($0 - period) + 1) }))
    }

    @Test func theLeaderCompactsWhatIsOlderThanThePeriod() throws {
        let cluster = try Cluster.led { $0.replica.autoCompaction = .periodic(.seconds(10)) }
        for _ in 0..<5 { try cluster.put("k", by: 1) }
        try cluster.pass(ticks: 130)
        for _ in 0..<5 { try cluster.put("k", by: 1) }
        #expect(try compactRevision(cluster) < 6)
        try cluster.pass(ticks: 100)
        for id in cluster.ids { #expect(try compactRevision(cluster, at: id) == 6) }
        #expect(
            compactions(cluster).last == .compacted(revision: 6, records: 4, requests: 1, took: .zero, by: .automatic))
    }

    @Test func anEmptyClusterIsNotCompactedSoItStillTakesAMigration() throws {
        let cluster = try Cluster.led { $0.replica.autoCompaction = .periodic(.seconds(10)) }
        try cluster.pass(ticks: 230)
        #expect(try compactRevision(cluster) <= 0)
        try cluster.put("k", by: 1)
        try cluster.pass(ticks: 230)
        #expect(try compactRevision(cluster) == 2)
    }

    @Test func aNewLeaderDoesNotRestartTheWaitForAPeriodicCompaction() throws {
        let cluster = try Cluster.led { $0.replica.autoCompaction = .periodic(.seconds(10)) }
        for _ in 0..<5 { try cluster.put("k", by: 1) }
        try cluster.pass(ticks: 130)
        for _ in 0..<5 { try cluster.put("k", by: 1) }
        try cluster.pass(ticks: 20)
        #expect(try compactRevision(cluster) < 6)
        try cluster.elect(2)
        #expect(try compactRevision(cluster) == 6)
    }

    @Test func theQuotaCompactorHasExactLimits() {
        func first(used: Int64 = 800, quota: Int64? = 1000, revision: Int64, compacted: Int64 = -1) -> Int64? {
            var compactor = QuotaCompactor(QuotaCompaction(percent: 80, retention: 100))
            return compactor.tick(
                now: .distantPast, usedBytes: used, quotaBytes: quota, currentRevision: revision,
                compactRevision: compacted)
        }
        #expect(first(revision: 110) == nil && first(revision: 111) == 11)
        #expect(first(revision: 610, compacted: 500) == nil && first(revision: 611, compacted: 500) == 511)
        #expect(first(used: 799, revision: 500) == nil && first(quota: nil, revision: 500) == nil)

        var compactor = QuotaCompactor(QuotaCompaction(percent: 80, retention: 100))
        let targets = ([5, 10_004, 10_005] as [UInt64]).map { now in
            compactor.tick(
                now: .distantPast + .milliseconds(now), usedBytes: 800, quotaBytes: 1000, currentRevision: 500,
                compactRevision: -1)
        }
        #expect(targets == [400, nil, 400])
    }

    @Test func theQuotaCompactorIsOffByDefault() {
        var compactor = QuotaCompactor(QuotaCompaction())
        let target = compactor.tick(
            now: .distantPast, usedBytes: 1000, quotaBytes: 1000, currentRevision: 99_999, compactRevision: -1)
        #expect(target == nil)
    }

    @Test func theLeaderCompactsBeforeItsKeyIndexLimitsWrites() throws {
        let cluster = Cluster(1)
        cluster.storeConfiguration.indexQuotaBytes = 100_000
        cluster.configure = { $0.replica.quotaCompaction = QuotaCompaction(percent: 90, retention: 5) }
        try cluster.startAll()
        try cluster.elect(1)
        let long = String(repeating: "k", count: 5000)
        for number in 0..<13 { try cluster.put("\(number)" + long, by: 1) }
        try cluster.pass(ticks: 2)
        #expect(try compactRevision(cluster) == -1)

        try cluster.put(long, by: 1)
        try cluster.pass(ticks: 2)
        #expect(try compactRevision(cluster) == 10)
    }

    @Test func theLeaderCompactsNearItsQuotaAndSaysSo() throws {
        let cluster = Cluster(1)
        cluster.machineConfiguration.quotaBytes = 1_000_000
        cluster.configure = { $0.replica.quotaCompaction = QuotaCompaction(percent: 90, retention: 5) }
        try cluster.startAll()
        try cluster.elect(1)
        for _ in 0..<19 { try cluster.put("k", by: 1) }
        try cluster.replica(1).machine.storageBytes = 899_999
        try cluster.pass(ticks: 2)
        #expect(try compactRevision(cluster) == -1)

        cluster.logEvents = [:]
        try cluster.replica(1).machine.storageBytes = 900_000
        try cluster.pass(ticks: 5)
        let text = "the database uses 900000 bytes of its quota of 1000000; compacting the history before revision 15"
        #expect(cluster.logEvents[1]?.first == .note(.warning, text))
        #expect(
            compactions(cluster) == [.compacted(revision: 15, records: 13, requests: 1, took: .zero, by: .automatic)])

        for _ in 0..<5 { try cluster.put("k", by: 1) }
        #expect(try cluster.ticks { try compactRevision(cluster) == 20 } == 96, "ten seconds after the first")
    }

    // MARK: Steps

    @Test func onlyAPhysicalCompactionWaitsUntilTheRecordsAreGone() throws {
        let cluster = try withHistory()
        #expect(try cluster.propose(Command.compact(revision: 400), by: 1).wasApplied)
        try cluster.pass(ticks: 1)
        let physical = try cluster.propose(Command.compact(revision: 601, physical: true), by: 1, requester: "c")
        let ticks = try #require(try cluster.ticks { physical.wasApplied })
        #expect(ticks > 1)
        let both = NodeLogEvent.compacted(revision: 601, records: 300, requests: 2, took: .zero, by: .client("c"))
        #expect(compactions(cluster) == [both])
        #expect(try cluster.replica(1).machine.store.recordCount == 300)
    }

    /// It once waited for the next regular commit, so even the smallest one took 100 ms.
    @Test func aPhysicalCompactionCommitsAsSoonAsItEnds() throws {
        let cluster = try Cluster.led(1) { $0.replica.backendInterval = .seconds(60) }
        for _ in 0..<3 { try cluster.put("key", by: 1) }
        try cluster.pass(ticks: 1)
        let asked = try cluster.propose(Command.compact(revision: 4, physical: true), by: 1)
        try cluster.pass(ticks: 1)
        #expect(asked.wasApplied)
    }

    @Test func aCompactionPausesBetweenItsSteps() throws {
        func ticksNeeded(pause: Duration) throws -> Int {
            let cluster = try withHistory(pause: pause)
            let asked = try cluster.propose(Command.compact(revision: 601, physical: true), by: 1)
            return try #require(try cluster.ticks { asked.wasApplied })
        }
        // The records are deleted in two steps. The scan of the index before them does not pause.
        #expect(try ticksNeeded(pause: .seconds(1)) - ticksNeeded(pause: .milliseconds(100)) == 9)
    }

    @Test func aCompactionGivesWayToLateWritesUnlessItWouldFallBehindThem() throws {
        let cluster = try withHistory()
        let replica = try cluster.replica(1)
        try cluster.propose(Command.compact(revision: 601), by: 1)
        try cluster.pass(ticks: 1)
        replica.slowDownCompaction(by: 1_000, now: cluster.now)
        let steps = replica.statistics.compactionSteps
        try cluster.pass(ticks: 20)
        #expect(replica.isCompacting && replica.statistics.compactionSteps == steps)
        for _ in 0..<5 { try cluster.put("k", by: 1) }
        try cluster.pass(ticks: 1)
        #expect(replica.statistics.compactionSteps == steps + 1)
    }

    @Test func aCompactionGoesOnAfterACrash() throws {
        let cluster = try withHistory()
        try cluster.propose(Command.compact(revision: 601), by: 1)
        try cluster.pass(ticks: 1)
        cluster.crash(1)
        try cluster.start(1)
        #expect(try cluster.replica(1).machine.store.recordCount > 300)
        try cluster.pass(ticks: 50)
        #expect(try cluster.replica(1).machine.store.recordCount == 300)
    }

    // MARK: Commits

    @Test func aCommitIsDueAfterItsInterval() throws {
        let cluster = try Cluster.led(1) { $0.replica.backendInterval = .milliseconds(700) }
        let replica = try cluster.replica(1)
        var waits: [Int?] = []
        for _ in 0..<3 {
            try cluster.put("k", by: 1)
            waits.append(try cluster.ticks { replica.pendingBytes == 0 })
        }
        #expect(waits.dropFirst() == [7, 7])
    }

    @Test func aCommitIsDueAfterEnoughEntries() throws {
        let cluster = try Cluster.led(1) { options in
            options.replica.backendInterval = .seconds(3600)
            options.replica.backendBatchRecords = 4
        }
        try cluster.ask(1) { .commitToBackend($0) }
        try cluster.pass(ticks: 1)
        let isCommitted = try (0..<8).map { _ in
            try cluster.put("k", by: 1)
            try cluster.pass(ticks: 1)
            return try cluster.replica(1).pendingBytes == 0
        }
        #expect(isCommitted == [false, false, false, true, false, false, false, true])
    }

    @Test func theLogIsReleasedEverySnapshotCountAndKeepsEntriesForFollowers() throws {
        let cluster = try Cluster.led(1) { options in
            options.replica.snapshotCount = 10
            options.replica.catchUpEntries = 15
        }
        let replica = try cluster.replica(1)
        var releases: [LogRelease] = []
        for _ in 0..<32 {
            try cluster.put("k", by: 1)
            let bytes = replica.pendingBytes
            try cluster.pass(ticks: 1, for: [])
            replica.tick(now: cluster.now)
            let commit = try #require(replica.takeEffects(now: cluster.now).commit)
            #expect(bytes > 0 && replica.pendingBytes == bytes, "they count until the backend has them")
            cluster.members[1]?.member.backend.state.apply(commit)
            replica.handle(.backendCommitted(commit), now: cluster.now)
            if let release = replica.takeEffects(now: cluster.now).release { releases.append(release) }
        }
        // The initial members stand at index 1.
        #expect(releases.map(\.applied) == [11, 21, 31].map { WALSnapshot(index: $0, term: replica.term) })
        #expect(releases.map(\.keepFrom) == [1, 6, 16])
        #expect(releases.map(\.commit) == [11, 21, 31])
    }
}
