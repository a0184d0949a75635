// The options of the node, the API and the RPC server that follow from several settings, or need a conversion. A setting that is
// simply an option names it in its declaration (`sets:`).

import FoundationEssentials
import MoonraftAPIOptions
import MoonraftBase
import MoonraftCryptography
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftTOML
import MoonraftText
import NIOCore

extension NodeOptions: SettingTarget { package static let defaults = NodeOptions() }
// Each has its own live values.
extension APIOptions: SettingTarget { package static var defaults: Self { Self() } }
extension ConnectionLimits: SettingTarget { package static let defaults = Self() }
extension KeepaliveLimits: SettingTarget { package static let defaults = Self() }

extension NodeOptions {
    package init(_ settings: NodeConfiguration) {
        self = settings.options()
        dataDirectory = settings.member.dataDirectory
        initialMembers = settings.initialMembers.map {
            (name: $0.name, peerURLs: $0.peerURLs.map(\.description))
        }
        clientURLs = settings.clients.advertise.map(\.description)
        ownPeerURLs = initialMembers.first { $0.name == name }?.peerURLs ?? []
        replica.wantedMembers = settings.wantedMembers
        replica.handOver.priority = settings.leaderPriority
        replica.maxFeatureLevel = settings.cluster.maxFeatureLevel
        // With managed membership, only a formation may found a cluster.
        joinsExisting = settings.cluster.initialState == .existing || settings.wantedMembers != nil
        let heartbeat = max(.milliseconds(1), settings.raft.heartbeatInterval)
        replica.electionTicks = Int(settings.raft.electionTimeout.wholeNanoseconds / heartbeat.wholeNanoseconds)

        replica.tickInterval = heartbeat
        replica.requestTimeout = .seconds(5) + settings.raft.electionTimeout * 2
        replica.snapshotCount = UInt64(settings.raft.snapshotCount)
        replica.catchUpEntries = UInt64(settings.raft.snapshotCatchUpEntries)
        memory = MemoryBudget(bytes: settings.limits.memoryBytes)
        replica.backendBatchBytes = memory.backlog / 4
        replica.leaseLimit = LeaseLimit(maxBytes: memory.leaseEnd)
        replica.maxPendingBytes = max(memory.maxBacklog, 4 * settings.limits.maxRequestBytes)
        replica.maxPendingDeleteBytes = memory.pendingDeletes
        machine.maxResponseBytes = memory.builtResponse(settings.limits)
        store.maxSortBytes = machine.maxResponseBytes
        store.recentRecordBytes = min(store.recentRecordBytes, memory.recentRecords)
        slowApplyTime = settings.log.slowApply.limit
        let storage = StoragePolicy(settings)
        replica.autoCompaction = storage.autoCompaction
        replica.quotaCompaction = storage.quotaCompaction
        replica.retainsEntries = storage.retainsEntries

        backend.memoryBytes = memory.bytes
        scrubInterval = settings.storage.corruptCheckTime == .zero ? nil : settings.storage.corruptCheckTime
        replica.historyComparisonInterval = scrubInterval
        backend.mapBytes = UInt64(settings.storage.mapBytes)
        store.indexQuotaBytes = memory.index
        machine.quotaBytes = storage.quotaBytes
        machine.leaseCheckpointIntervalMilliseconds = settings.lease.checkpointInterval.wholeMilliseconds
        slowDiskTime = settings.log.slowDisk.limit
        // A request can also be slow before it reaches the replica, for example in a plugin. Describe its proposal
        // then, too.
        maxEntryBytes = settings.limits.maxRequestBytes + Precondition.maxBytes + 1024
        tokenLifetime = .seconds(settings.auth.tokenSeconds)
    }
}

extension StoragePolicy {
    package init(_ settings: NodeConfiguration) {
        self.init()
        quotaBytes = Int64(settings.storage.quotaBytes ?? -1)
        switch settings.automaticCompaction {
        case .off: autoCompaction = .off
        case .periodic(let period): autoCompaction = .periodic(period)
        case .revision(let count): autoCompaction = .revision(retention: Int64(count))
        }
        quotaCompaction = QuotaCompaction(
            percent: settings.compaction.quotaPercent, retention: Int64(settings.compaction.quotaRetention))
        retainsEntries = settings.table.durabilitySections.contains { $0.retainsEntries(settings) }
    }
}

extension NodeConfiguration {
    package var leaderPriority: Int {
        self.cluster.preferredLeader == self.member.name
            ? ClusterSection.maxLeaderPriority + 1 : self.cluster.leaderPriority
    }
}

extension MemoryBudget {
    /// The largest value fits in any case.
    fileprivate func builtResponse(_ limits: SectionValues<LimitsSection>) -> Int {
        max(builtResponse, 2 * limits.maxRequestBytes)
    }
}

extension APIOptions {
    package init(_ settings: NodeConfiguration, _ memory: MemoryBudget) {
        self = settings.options()
        setLimits(settings)
        prefixWeights = FairnessSection.weights(settings.fairness.prefixWeights)
        maxBuiltResponseBytes = memory.builtResponse(settings.limits)
        maxProposalWindowBytes = memory.proposals
        maxBacklogBytes = memory.backlog
        eventQueueBytes = memory.events
        // As in etcd: 1.5 election timeouts, rounded up to whole seconds.
        minimumLeaseTTLSeconds = Int64((settings.raft.electionTimeout.inSeconds * 1.5).rounded(.up))
        slowRequestTime = settings.log.slowRequest.limit
        servesCallDurations = settings.metrics.level == .extensive
        asksForClientCertificates =
            settings.clientTLS.asksForCertificates
            && settings.clients.listeners.contains(where: \.isSecure)
        http.hasGateway = settings.clients.hasGateway
        http.origins = Set(settings.clients.origins)
        http.hosts = Set(settings.clients.hosts)
        let names = settings.clients.advertise.map(\.host) + [ProcessInfo.processInfo.hostName]
        http.ownHosts = Set(names.map { $0.lowercased() })
        leaderWait = TimeAmount(settings.raft.electionTimeout)
    }

    /// Also changes them in a running server that has these options.
    package func setLimits(_ settings: NodeConfiguration) {
        maxTxnOps = settings.limits.maxTransactionOperations
        maxTxnSteps = settings.limits.maxTransactionSteps
        quotaBytes = settings.storage.quotaBytes.map { Int64($0) }
    }
}

extension ClientWeights {
    package init(_ settings: NodeConfiguration) {
        self.init()
        users = FairnessSection.weights(settings.fairness.userWeights)
        roles = FairnessSection.weights(settings.fairness.roleWeights)
    }
}

extension RPCServerConfiguration {
    package init(_ settings: NodeConfiguration, _ pool: MemoryPool) {
        self.init(settings.options(), settings.options(), requestBytes: settings.limits.maxRequestBytes)
        maxConnections = settings.limits.connections == 0 ? nil : settings.limits.connections
        affordableConnections = MemoryBudget(bytes: settings.limits.memoryBytes).connections
        weights = ClientWeights(settings)
        memory = pool
    }
}

extension Duration {
    /// A setting for a limit, in which 0 means none.
    fileprivate var limit: Duration { self == .zero ? .never : self }
}
