// The settings define the defaults (Settings/NodeConfiguration.swift). Tests and tools open the core without
// settings, and must work with the same limits as the product.

import MoonraftNode
import MoonraftSettings
import Testing

@Suite struct DefaultsTests {
    private let settings = NodeConfiguration()
    private let options = NodeOptions()

    @Test func theLogAndTheDatabaseHaveTheDefaultsOfTheSettings() {
        let storage = settings.storage
        #expect(options.wal.segmentBytes == storage.walSegmentBytes)
        #expect(options.backend.mapBytes == UInt64(storage.mapBytes))
        #expect(options.machine.effectiveQuotaBytes == storage.quotaBytes.map { Int64($0) })
        #expect(options.replica.backendInterval == storage.backendBatchInterval)
        #expect(options.replica.backendBatchRecords == storage.backendBatchLimit)
    }

    @Test func theReplicaHasTheDefaultsOfTheSettings() {
        let replica = options.replica
        let raft = settings.raft
        let cluster = settings.cluster
        #expect(replica.tickInterval == raft.heartbeatInterval)
        #expect(replica.electionTimeout == raft.electionTimeout)
        #expect(options.preVote == raft.preVote)
        #expect(replica.snapshotCount == UInt64(raft.snapshotCount))
        #expect(replica.catchUpEntries == UInt64(raft.snapshotCatchUpEntries))
        #expect(replica.strictReconfiguration == cluster.strictReconfigurationCheck)
        #expect(replica.maxLearners == cluster.maxLearners)
        #expect(replica.bootstrapWait == cluster.bootstrapWait)
    }

    @Test func compactionAndLeasesHaveTheDefaultsOfTheSettings() {
        let replica = options.replica
        let compaction = settings.compaction
        #expect(replica.compactionBatch == compaction.batchLimit)
        #expect(replica.compactionPause == compaction.sleepInterval)
        #expect(replica.quotaCompaction.percent == compaction.quotaPercent)
        #expect(replica.quotaCompaction.retention == Int64(compaction.quotaRetention))
        #expect(
            .milliseconds(options.machine.leaseCheckpointIntervalMilliseconds) == settings.lease.checkpointInterval)
    }

    @Test func theLimitsAreThoseOfTheSettings() {
        #expect(options.replica.maxPendingProposals == settings.limits.pendingProposals)
        #expect(options.mailboxCapacity == settings.limits.replicaMailbox)
        #expect(options.store.rangeChunkKeys == settings.limits.rangeChunkKeys)
        #expect(options.slowDiskTime == settings.log.slowDisk)
        #expect(options.slowApplyTime == settings.log.slowApply)
    }
}
