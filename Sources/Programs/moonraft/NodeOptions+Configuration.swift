// Converts the settings to the options of the node, the API and the RPC server. They are all in this file, so it is
// easy to see that every setting is used.

import MoonraftAPI
import MoonraftBackup
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftSettings
import MoonraftStateMachine
import MoonraftText
import NIOCore

extension NodeOptions {
    init(_ settings: NodeConfiguration) {
        self.init()
        name = settings.member.name
        dataDirectory = settings.member.dataDirectory
        initialMembers = settings.cluster.initialMembers.map {
            (name: $0.name, peerURLs: $0.peerURLs.map(\.description))
        }
        clientURLs = settings.clients.advertise.map(\.description)
        ownPeerURLs = initialMembers.first { $0.name == name }?.peerURLs ?? []
        replica.strictReconfiguration = settings.cluster.strictReconfigurationCheck
        replica.maxLearners = settings.cluster.maxLearners
        replica.bootstrapWaitMilliseconds = settings.cluster.bootstrapWait.milliseconds
        replica.wantedMembers = settings.cluster.wantedMembers
        replica.maxFeatureLevel = settings.cluster.maxFeatureLevel
        replica.awaitsMigration = settings.cluster.awaitsMigration
        // With managed membership, only a formation may found a cluster.
        joinsExisting = settings.cluster.initialState == .existing || settings.cluster.isManaged
        clusterToken = settings.cluster.initialToken
        let heartbeat = max(1, settings.raft.heartbeatInterval.milliseconds)
        replica.electionTicks = Int(settings.raft.electionTimeout.milliseconds / heartbeat)
        preVote = settings.raft.preVote

        replica.tickMilliseconds = heartbeat
        replica.backendIntervalMilliseconds = settings.storage.backendBatchInterval.milliseconds
        replica.backendBatchRecords = settings.storage.backendBatchLimit
        replica.requestTimeoutMilliseconds = 5_000 + 2 * settings.raft.electionTimeout.milliseconds
        replica.compactionBatch = settings.compaction.batchLimit
        replica.compactionPauseMilliseconds = settings.compaction.sleepInterval.milliseconds
        replica.snapshotCount = UInt64(settings.raft.snapshotCount)
        replica.catchUpEntries = UInt64(settings.raft.snapshotCatchUpEntries)
        replica.maxPendingProposals = settings.limits.pendingProposals
        slowApplyNanoseconds = settings.log.slowApply.limit
        switch settings.compaction.automatic {
        case .off: replica.autoCompaction = .off
        case .periodic(let period):
            replica.autoCompaction = .periodic(milliseconds: period.milliseconds)
        case .revision(let count): replica.autoCompaction = .revision(retention: Int64(count))
        }

        replica.quotaCompaction = QuotaCompaction(
            percent: settings.compaction.quotaPercent, retention: Int64(settings.compaction.quotaRetention))

        wal.segmentBytes = settings.storage.walSegmentBytes
        backend.checksums = settings.storage.checksums
        let scrubInterval = settings.storage.corruptCheckTime.milliseconds
        scrubIntervalNanoseconds = scrubInterval == 0 ? nil : scrubInterval * 1_000_000
        replica.historyComparisonNanoseconds = scrubIntervalNanoseconds
        backend.mapBytes = UInt64(settings.storage.mapBytes)
        backend.readerTimeoutNanoseconds = settings.storage.readerTimeout.nanoseconds
        store.rangeChunkKeys = settings.limits.rangeChunkKeys
        machine.quotaBytes = Int64(settings.storage.quotaBytes ?? -1)
        machine.leaseCheckpointIntervalMilliseconds = Int64(
            settings.lease.checkpointInterval.milliseconds)
        mailboxCapacity = settings.limits.replicaMailbox
        slowDiskNanoseconds = settings.log.slowDisk.limit
        // A request can also be slow before it reaches the replica, for example in a plugin. Describe its proposal
        // then, too.
        let slow = settings.log.slowRequest.limit
        replica.lateNanoseconds = slow < 5_000_000 ? 0 : slow / 2
        maxEntryBytes = settings.limits.maxRequestBytes + Requirement.maxBytes + 1024
        tokenLifetimeNanoseconds = UInt64(settings.auth.tokenSeconds) * 1_000_000_000
    }
}

extension NodeConfiguration.Cluster {
    /// Nil without managed membership.
    var wantedMembers: WantedMembers? {
        isManaged
            ? WantedMembers(candidates.prefix(size).map(Self.entry), spares: candidates.dropFirst(size).map(Self.entry))
            : nil
    }

    private static func entry(_ member: InitialMember) -> WantedMembers.Entry {
        WantedMembers.Entry(name: member.name, peerURLs: member.peerURLs.map(\.description))
    }
}

extension BackupOptions {
    init(_ settings: NodeConfiguration) {
        self.init()
        directory = settings.backup.directory
        intervalSeconds = Int64(settings.backup.interval.milliseconds / 1000)
        keep = settings.backup.keep
        everyMember = settings.backup.everyMember
    }
}

extension APIOptions {
    init(_ settings: NodeConfiguration) {
        self.init()
        maxRequestBytes = settings.limits.maxRequestBytes
        maxTxnOps = settings.limits.maxTransactionOperations
        // As in etcd: 1.5 election timeouts, rounded up to whole seconds.
        minimumLeaseTTLSeconds = Int64(
            (3 * settings.raft.electionTimeout.milliseconds / 2 + 999) / 1000)
        quotaBytes = settings.storage.quotaBytes.map { Int64($0) }
        progressNotifyNanoseconds = settings.watch.progressNotifyInterval.nanoseconds
        eventQueueLength = settings.limits.eventBusQueue
        maxResponseBytes = settings.limits.maxResponseBytes
        slowRequestNanoseconds = settings.log.slowRequest.limit
        servesCallDurations = settings.metrics.level == .extensive
        passwordCost = settings.auth.bcryptCost
        allowsAnonymousStatusAndKeepAlive = settings.auth.allowsAnonymousStatusAndKeepAlive
        passwordChangeEndsWatches = settings.auth.passwordChangeEndsWatches
        asksForClientCertificates =
            settings.clientTLS.asksForCertificates
            && settings.clients.listeners.contains(where: \.isSecure)
        http.hasGateway = settings.clients.hasGateway
        http.hasConsole = settings.clients.hasConsole
        http.origins = Set(settings.clients.origins)
        http.hosts = Set(settings.clients.hosts)
        leaderWait = .nanoseconds(Int64(clamping: settings.raft.electionTimeout.nanoseconds))
    }
}

extension RPCServerConfiguration {
    init(_ settings: NodeConfiguration) {
        self.init(
            settings.transport.connection, settings.keepalive, requestBytes: settings.limits.maxRequestBytes,
            streamBufferBytes: settings.watch.streamBufferBytes)
        maxConnections = settings.limits.connections == 0 ? nil : settings.limits.connections
    }
}

extension Duration {
    /// Whole nanoseconds; 0 when negative.
    var nanoseconds: UInt64 {
        let (seconds, attoseconds) = components
        guard seconds >= 0, attoseconds >= 0 else { return 0 }
        let (whole, overflow) = UInt64(seconds).multipliedReportingOverflow(by: 1_000_000_000)
        return overflow ? .max : whole &+ UInt64(attoseconds / 1_000_000_000)
    }

    /// Whole nanoseconds of a limit; 0 means no limit and becomes `.max`.
    var limit: UInt64 { nanoseconds == 0 ? .max : nanoseconds }

    /// Whole milliseconds; 0 when negative.
    var milliseconds: UInt64 { nanoseconds / 1_000_000 }
}
