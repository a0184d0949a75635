// Statistics that the replica publishes for other threads. Each is one word and is read without a lock.

import MoonraftBase
import MoonraftMetrics
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import Synchronization

/// The node's state as other threads see it. The replica's turn and the backend thread write it.
@usableFromInline package final class NodeStatus: Sendable {
    package let term = Atomic<UInt64>(0)
    /// The leader's id; 0 when none is known.
    @usableFromInline package let leader = Atomic<UInt64>(0)
    /// True while this member is a learner. Learners serve only a few calls (etcd server/etcdserver/api/v3rpc/util.go).
    package let isLearner = Atomic<Bool>(false)
    package let commitIndex = Atomic<UInt64>(0)
    package let appliedIndex = Atomic<UInt64>(0)
    /// True while linearizable reads may be served from the store without asking other members.
    package let readsNeedNoRound = Atomic<Bool>(false)
    /// Bit 1: a NOSPACE alarm is active. Bit 2: a CORRUPT alarm is active. For any member.
    package let alarms = Atomic<UInt8>(0)
    /// The active alarms with their members, as clients see them.
    package let activeAlarms = Mutex<[Alarm]>([])
    /// `AuthState.activeRevision` of the users and roles in `auth`; 0 while authentication is off.
    package let authRevision = Atomic<UInt64>(0)
    private let authState = Mutex<AuthState>(AuthState())
    /// Size of the backend's file in bytes; never 0 once it is open.
    package let backendBytes = Atomic<UInt64>(0)
    package let backendBytesInUse = Atomic<UInt64>(0)
    /// The backend thread's latest measurement of `backendBytesInUse`. It is copied there after the replica has learned
    /// of the commit. Until then the committed bytes also count as pending, and the quota would count them twice.
    let measuredBytesInUse = Atomic<UInt64>(0)
    /// Bytes that are applied but not yet committed to the backend.
    package let pendingBytes = Atomic<UInt64>(0)
    /// Whether a compaction has yet to free its space. It turns false after `backendBytesInUse` has its new value.
    package let isCompacting = Atomic<Bool>(false)
    /// Bytes of the proposals in the mailbox.
    package let queuedBytes = Atomic<UInt64>(0)
    package let pendingProposals = Atomic<UInt64>(0)
    package let failedProposals = Atomic<UInt64>(0)
    package let leaderChanges = Atomic<UInt64>(0)
    package let slowApplies = Atomic<UInt64>(0)
    package let applyDurations = ApplyDurations()
    package let maintenance = MaintenanceDurations()
    /// The granted TTLs, as durations.
    package let leaseTTLs = DurationHistogram(HistogramBuckets(start: 1, factor: 2, count: 24))
    package let leasesExpired = Atomic<UInt64>(0)
    package let leasesGranted = Atomic<UInt64>(0)
    package let leasesRevoked = Atomic<UInt64>(0)
    package let leasesRenewed = Atomic<UInt64>(0)
    /// Operations on keys since the start (`OperationStatistics`).
    package let puts = Atomic<UInt64>(0)
    package let deletes = Atomic<UInt64>(0)
    package let rangesInTransactions = Atomic<UInt64>(0)
    package let transactions = Atomic<UInt64>(0)
    package let bytesPut = Atomic<UInt64>(0)
    /// Records deleted by compaction.
    package let compactedRecords = Atomic<UInt64>(0)
    /// Read index rounds that were rejected or ended by a change of leader.
    package let failedReadRounds = Atomic<UInt64>(0)
    package let slowReadRounds = Atomic<UInt64>(0)
    /// Heartbeats that were sent late.
    package let lateHeartbeats = Atomic<UInt64>(0)
    package let walBytesWritten = Atomic<UInt64>(0)

    /// Peer messages that Raft rejected.
    package let rejectedMessages = Atomic<UInt64>(0)
    /// Peer messages that were dropped because the mailbox was full.
    package let droppedMessages = Atomic<UInt64>(0)
    package let snapshotsInstalled = Atomic<UInt64>(0)
    /// How often this member resigned as leader because its disk stalled.
    package let stallResignations = Atomic<UInt64>(0)
    /// How far the followers are behind, while this member is the leader.
    package let followerLag = Mutex<[FollowerLag]>([])
    /// True during a repair, and while a sole voter's database is damaged.
    package let isDamaged = Atomic<Bool>(false)
    package let isSoleVoter = Atomic<Bool>(false)
    /// See `ReplicaStatistics`.
    package let damageFindings = Atomic<UInt64>(0)
    package let repairs = Atomic<UInt64>(0)
    package let hashComparisons = Atomic<UInt64>(0)
    package let background = BackgroundPacer()
    package let syncs = RecentSyncs()
    /// The plain bytes of the records that this process has committed to the backend.
    let committedRecordBytes = Atomic(0)
    /// Complete passes of the scrub, and the bytes of records that it has verified.
    package let scrubs = Atomic<UInt64>(0)
    package let scrubbedBytes = Atomic<UInt64>(0)
    /// Whether the records in the database have checksums, and whether all members could read them.
    package let hasChecksums = Atomic<Bool>(false)
    /// The number of the cluster's feature level.
    private let featureLevelNumber = Atomic(FeatureLevel.oldest.rawValue)
    /// True while a received snapshot is being installed.
    package let isInstalling = Atomic<Bool>(false)
    /// Bytes of records that the present defragmentation has copied, or the last one.
    package let defragmentedBytes = Atomic<UInt64>(0)
    package let isDefragmenting = Atomic<Bool>(false)
    package let defragmentations = DurationHistogram(HistogramBuckets(start: 0.1, factor: 2, count: 13))
    /// Whether the cluster's state lists its version and this member's name and client URLs.
    package let isPublished = Atomic<Bool>(false)
    /// Whether this member must not serve clients while authentication is off.
    package let requiresAuthentication = Atomic<Bool>(false)
    /// See `Replica.mayStop`.
    package let mayStop = Atomic<Bool>(false)
    private let servingState = Atomic(Serving.yes.rawValue)
    private let secondsWithoutTurn = Atomic<UInt64>(0)
    /// How often this member has begun to serve nothing.
    package let outages = Atomic<UInt64>(0)
    /// See `Replica.rivalURLs`. Current only while this member has conceded.
    package let rivalURLs = Mutex<[String]>([])
    /// See `Replica.advice`.
    package let advice = Mutex<String?>(nil)
    /// The plugins that all members share, at least as new as every response that this member has given.
    package let plugins = Mutex(PluginState())
    /// The timers and jobs of plugins, just as new.
    package let timers = Mutex(TimerTable())
    /// When the revisions were written, just as new.
    package let times = Mutex(RevisionTimes())
    package let reservations = KeyReservations()
    /// Takes the expired leases whose keys scripts must see, in the turn that has found them. It must not block.
    package let expiryHandler = Callback<[ExpiredLease]>()

    package init() {}

    /// Copies the replica's state into these fields.
    func publish(_ replica: Replica) {
        let statistics = replica.statistics
        term.store(replica.term, ordering: .relaxed)
        leader.store((replica.leader ?? 0).rawValue, ordering: .relaxed)
        isPublished.store(
            replica.isPublished && replica.knowsClusterVersion && !replica.awaitsHistoryID, ordering: .relaxed)
        isLearner.store(replica.isLearner, ordering: .relaxed)
        commitIndex.store(replica.commitIndex, ordering: .relaxed)
        appliedIndex.store(replica.machine.appliedIndex, ordering: .relaxed)
        pendingBytes.store(UInt64(replica.pendingBytes), ordering: .relaxed)
        backendBytesInUse.store(UInt64(clamping: replica.machine.storageBytes), ordering: .relaxed)
        isCompacting.store(replica.isCompacting, ordering: .releasing)
        pendingProposals.store(UInt64(replica.pendingRequests), ordering: .relaxed)
        failedProposals.store(statistics.failedProposals, ordering: .relaxed)
        leaderChanges.store(statistics.leaderChanges, ordering: .relaxed)
        leasesGranted.store(statistics.leasesGranted, ordering: .relaxed)
        leasesRevoked.store(statistics.leasesRevoked, ordering: .relaxed)
        leasesExpired.store(statistics.leasesExpired, ordering: .relaxed)
        leasesRenewed.store(statistics.leasesRenewed, ordering: .relaxed)
        failedReadRounds.store(statistics.failedReads, ordering: .relaxed)
        slowReadRounds.store(statistics.slowReads, ordering: .relaxed)
        lateHeartbeats.store(statistics.lateHeartbeats, ordering: .relaxed)
        let operations = replica.machine.operations
        puts.store(operations.puts, ordering: .relaxed)
        deletes.store(operations.deletes, ordering: .relaxed)
        rangesInTransactions.store(operations.ranges, ordering: .relaxed)
        transactions.store(operations.transactions, ordering: .relaxed)
        bytesPut.store(operations.putBytes, ordering: .relaxed)
        rejectedMessages.store(statistics.rejectedMessages, ordering: .relaxed)
        snapshotsInstalled.store(statistics.snapshotsInstalled, ordering: .relaxed)
        stallResignations.store(statistics.stallResignations, ordering: .relaxed)
        readsNeedNoRound.store(replica.canReadWithoutRound, ordering: .releasing)
        mayStop.store(replica.mayStop, ordering: .relaxed)
        publishIntegrity(replica)
        publishServing(replica)
    }

    /// Call it last: a client that is served again must find the users and plugins of the new state.
    func publishServing(_ replica: Replica) {
        secondsWithoutTurn.store(0, ordering: .relaxed)
        let state = replica.serving
        if state == .otherHistory { rivalURLs.withLock { $0 = replica.rivalURLs } }
        set(state)
    }

    /// Counts checks and not time, so a process that was paused as a whole does not look stalled.
    func countSecondWithoutTurn(limit: Duration) {
        guard secondsWithoutTurn.add(1, ordering: .relaxed).newValue > limit.wholeSeconds, serving.level != .nothing,
            !isSoleVoter.load(ordering: .relaxed)
        else { return }
        set(.stalled)
    }

    package func set(_ state: Serving) {
        let before = replicaServing
        guard state != before else { return }
        servingState.store(state.rawValue, ordering: .releasing)
        if state.level == .nothing, before.level != .nothing { outages.add(1, ordering: .relaxed) }
    }

    /// Whether this member serves clients, or why it does not.
    package var serving: Serving {
        let state = replicaServing
        let isOpen = requiresAuthentication.load(ordering: .relaxed) && authRevision.load(ordering: .acquiring) == 0
        // A migration needs an empty cluster, and brings the users of its source.
        return isOpen && [.yes, .forming, .awaitingRevision].contains(state) ? .awaitingUsers : state
    }

    /// The same, whether or not the member has the users that it requires.
    package var replicaServing: Serving { Serving(rawValue: servingState.load(ordering: .acquiring)) ?? .evicted }

    func publishIntegrity(_ replica: Replica) {
        let statistics = replica.statistics
        damageFindings.store(statistics.damageFindings, ordering: .relaxed)
        repairs.store(statistics.repairs, ordering: .relaxed)
        hashComparisons.store(statistics.hashComparisons, ordering: .relaxed)
        featureLevelNumber.store(replica.machine.featureLevel.rawValue, ordering: .relaxed)
        isSoleVoter.store(replica.isSoleVoter, ordering: .relaxed)
        isDamaged.store(replica.isDamaged, ordering: .relaxed)
    }

    /// Users and roles. They are at least as new as every response that this member has given. Read them again when
    /// `authRevision` differs from their `activeRevision`.
    package var auth: AuthState { authState.withLock { $0 } }

    func publish(_ auth: AuthState) {
        authState.withLock { $0 = auth }
        authRevision.store(auth.activeRevision, ordering: .releasing)
    }

    package static let noSpaceBit: UInt8 = 1 << 1
    package static let corruptBit: UInt8 = 1 << 2

    @inlinable package var hasLeader: Bool { leader.load(ordering: .relaxed) != 0 }
    package var featureLevel: FeatureLevel { FeatureLevel(atMost: UInt32(featureLevelNumber.load(ordering: .relaxed))) }
    package var hasNoSpaceAlarm: Bool { alarms.load(ordering: .relaxed) & Self.noSpaceBit != 0 }
    package var hasCorruptAlarm: Bool { alarms.load(ordering: .relaxed) & Self.corruptBit != 0 }
}
