import MoonraftBase
import MoonraftMetrics
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import Synchronization

/// The node's state as other threads see it.
@usableFromInline package final class NodeStatus: Sendable {
    // Requests read these words without a lock. Each turn writes them, in `publish`.
    package let term = Atomic<UInt64>(0)
    /// The leader's id; 0 when none is known.
    @usableFromInline package let leader = Atomic<UInt64>(0)
    /// True while this member is a learner. Learners serve only a few calls (etcd server/etcdserver/api/v3rpc/util.go).
    package let isLearner = Atomic<Bool>(false)
    package let isSoleVoter = Atomic<Bool>(false)
    package let commitIndex = Atomic<UInt64>(0)
    package let appliedIndex = Atomic<UInt64>(0)
    /// True while linearizable reads may be served from the store without asking other members.
    package let readsNeedNoRound = Atomic<Bool>(false)
    package let backendBytesInUse = Atomic<UInt64>(0)
    /// Bytes that are applied but not yet committed to the backend.
    package let pendingBytes = Atomic<UInt64>(0)
    /// Whether a compaction has yet to free its space. It turns false after `backendBytesInUse` has its new value.
    package let isCompacting = Atomic<Bool>(false)
    /// Whether a compaction is running, or the leader would begin one if a quota were nearly used up.
    package let expectsCompaction = Atomic<Bool>(false)
    /// True during a repair, and while a sole voter's database is damaged.
    package let isDamaged = Atomic<Bool>(false)
    /// Whether the cluster's state lists its version and this member's name and client URLs.
    package let isPublished = Atomic<Bool>(false)
    /// See `Replica.mayStop`.
    package let mayStop = Atomic<Bool>(false)

    // Each of these values names its writer. They are stored inline, so a read follows no further pointer.
    package let replicated = ReplicatedState()
    package let availability = Availability()
    package let statistics = TurnStatistics()
    package let mailbox = MailboxStatus()
    package let backend = BackendStatus()
    package let scrub = ScrubStatus()

    /// The leases that have expired since a diagnosis last took them. Turns add them, up to ``maxExpiredLeases``.
    package let expiredLeases = Mutex<[Int64]>([])
    static let maxExpiredLeases = 1_024

    // `LogWriter` writes these two.
    package let walBytesWritten = Atomic<UInt64>(0)
    package let syncs = RecentSyncs()

    /// Whether a turn or a write to the log or the database has lasted longer than a request may. `countSecond` writes it.
    private let hasOverdueWork = Atomic<Bool>(false)

    /// Whether this member must not serve clients while authentication is off. It follows the configuration.
    package let requiresAuthentication = Atomic<Bool>(false)
    package let maintenance = MaintenanceDurations()
    package let background = BackgroundPacer()
    package let reservations = KeyReservations()
    /// Takes the expired leases whose keys scripts must see, in the turn that has found them. It must not block.
    package let expiryHandler = Callback<[ExpiredLease]>()

    package init() {}

    /// Copies the replica's state into these fields.
    func publish(_ replica: Replica) {
        term.store(replica.term, ordering: .relaxed)
        leader.store((replica.leader ?? 0).rawValue, ordering: .relaxed)
        isPublished.store(
            replica.isPublished && replica.knowsClusterVersion && !replica.machine.isLineagePending, ordering: .relaxed)
        isLearner.store(replica.isLearner, ordering: .relaxed)
        commitIndex.store(replica.commitIndex, ordering: .relaxed)
        appliedIndex.store(replica.machine.appliedIndex, ordering: .relaxed)
        pendingBytes.store(UInt64(replica.pendingBytes), ordering: .relaxed)
        backendBytesInUse.store(UInt64(clamping: replica.machine.storageBytes), ordering: .relaxed)
        isCompacting.store(replica.isCompacting, ordering: .releasing)
        expectsCompaction.store(replica.expectsCompaction, ordering: .releasing)
        statistics.publish(replica)
        readsNeedNoRound.store(replica.canReadWithoutRound, ordering: .releasing)
        mayStop.store(replica.mayStop, ordering: .relaxed)
        publishIntegrity(replica)
        availability.publish(replica)
    }

    /// Counts checks and not time, so a process that was paused as a whole does not look stalled.
    func countSecond(diskWaitSeconds: UInt64, limit: Duration) {
        let isTurnOverdue = availability.countSecondWithoutTurn() > limit.wholeSeconds
        hasOverdueWork.store(isTurnOverdue || diskWaitSeconds > limit.wholeSeconds, ordering: .relaxed)
        if isTurnOverdue, serving.level != .nothing, !isSoleVoter.load(ordering: .relaxed) { set(.stalled) }
    }

    /// Whether this member has stopped applying or saving. Unlike `serving`, it also says so if the member keeps its clients.
    package var isStalled: Bool {
        let state = serving
        return state == .stalled || (state.level != .nothing && hasOverdueWork.load(ordering: .relaxed))
    }

    package func set(_ state: Serving) { availability.set(state) }

    /// Whether this member serves clients, or why it does not.
    package var serving: Serving {
        let state = replicaServing
        let isOpen =
            requiresAuthentication.load(ordering: .relaxed) && replicated.authRevision.load(ordering: .acquiring) == 0
        // The users of a copy can only come from its source.
        if isOpen, state == .readOnly { return .awaitingMigration }
        // A migration needs an empty cluster, and brings the users of its source.
        return isOpen && [.yes, .forming, .awaitingRevision].contains(state) ? .awaitingUsers : state
    }

    /// The same, whether or not the member has the users that it requires.
    package var replicaServing: Serving { availability.serving }

    func publishIntegrity(_ replica: Replica) {
        replicated.publish(replica.machine.featureLevel)
        isSoleVoter.store(replica.isSoleVoter, ordering: .relaxed)
        isDamaged.store(replica.isDamaged, ordering: .relaxed)
    }

    /// Users and roles. They are at least as new as every response that this member has given. Read them again when
    /// `replicated.authRevision` differs from their `activeRevision`.
    package var auth: AuthState { replicated.auth }

    /// The bits of `replicated.alarms`.
    package static let noSpaceBit: UInt8 = 1 << 1
    package static let corruptBit: UInt8 = 1 << 2

    @inlinable package var hasLeader: Bool { leader.load(ordering: .relaxed) != 0 }
    package var featureLevel: FeatureLevel { replicated.featureLevel }
    package var hasNoSpaceAlarm: Bool { replicated.alarms.load(ordering: .relaxed) & Self.noSpaceBit != 0 }
    package var hasCorruptAlarm: Bool { replicated.alarms.load(ordering: .relaxed) & Self.corruptBit != 0 }
}

/// The load of the replica's mailbox. `Node` counts what enters it, and the turn subtracts the bytes that it takes.
package struct MailboxStatus: ~Copyable, Sendable {
    /// Bytes of the proposals in the mailbox.
    package let queuedBytes = Atomic<UInt64>(0)
    /// Peer messages that were dropped because the mailbox was full.
    package let droppedMessages = Atomic<UInt64>(0)
}

/// The state of the database file. The backend thread writes it, and its defragmentation counts the copied bytes.
package struct BackendStatus: ~Copyable, Sendable {
    /// Size of the backend's file in bytes; never 0 once it is open.
    package let fileBytes = Atomic<UInt64>(0)
    /// The latest measurement of `NodeStatus.backendBytesInUse`. It is copied there after the replica has learned
    /// of the commit. Until then the committed bytes also count as pending, and the quota would count them twice.
    let measuredBytesInUse = Atomic<UInt64>(0)
    /// The plain bytes of the records that this process has committed to the backend.
    let committedRecordBytes = Atomic(0)
    /// Records deleted by compaction.
    package let compactedRecords = Atomic<UInt64>(0)
    package let isDefragmenting = Atomic<Bool>(false)
    /// Bytes of records that the present defragmentation has copied, or the last one.
    package let defragmentedBytes = Atomic<UInt64>(0)
    package let defragmentations = DurationHistogram(HistogramBuckets(start: 0.1, factor: 2, count: 13))
}

/// The progress of the verification of that file. The scrub thread writes it.
package struct ScrubStatus: ~Copyable, Sendable {
    package let completedPasses = Atomic<UInt64>(0)
    package let verifiedBytes = Atomic<UInt64>(0)
}

/// Statistics for metrics and diagnoses. The turn writes them, and no request depends on them.
package struct TurnStatistics: ~Copyable, Sendable {
    /// The counters are copied as a whole, so a new one needs no code here.
    let counters = Mutex((replica: ReplicaStatistics.zero, operations: OperationStatistics.zero))
    package let pendingProposals = Atomic<UInt64>(0)
    package let leases = Atomic(0)
    package let slowApplies = Atomic<UInt64>(0)
    package let applyDurations = ApplyDurations()
    /// The granted TTLs, as durations.
    package let leaseTTLs = DurationHistogram(HistogramBuckets(start: 1, factor: 2, count: 24))
    /// How far the followers are behind, while this member is the leader.
    package let followerLag = Mutex<[FollowerLag]>([])
    /// True while a received snapshot is being installed.
    package let isInstalling = Atomic<Bool>(false)

    package var replica: ReplicaStatistics { counters.withLock { $0.replica } }
    package var operations: OperationStatistics { counters.withLock { $0.operations } }

    func publish(_ replica: Replica) {
        counters.withLock { $0 = (replica.statistics, replica.machine.operations) }
        leases.store(replica.machine.leaseCount, ordering: .relaxed)
        pendingProposals.store(UInt64(replica.pendingRequests), ordering: .relaxed)
    }
}

/// Whether the replica serves clients, and why not. The turn writes it. Another thread does so only if turns have stalled.
package struct Availability: ~Copyable, Sendable {
    private let state = Atomic(Serving.yes.rawValue)
    private let secondsWithoutTurn = Atomic<UInt64>(0)
    /// How often this member has begun to serve nothing.
    package let outages = Atomic<UInt64>(0)
    /// See `Replica.advice`.
    package let advice = Mutex<String?>(nil)

    var serving: Serving { Serving(rawValue: state.load(ordering: .acquiring)) ?? .evicted }

    /// Call it last: a client that is served again must find the users and plugins of the new state.
    func publish(_ replica: Replica) {
        secondsWithoutTurn.store(0, ordering: .relaxed)
        set(replica.serving)
    }

    /// Returns how many seconds have been counted since the last turn.
    func countSecondWithoutTurn() -> UInt64 { secondsWithoutTurn.add(1, ordering: .relaxed).newValue }

    func set(_ next: Serving) {
        let before = serving
        guard next != before else { return }
        state.store(next.rawValue, ordering: .releasing)
        if next.level == .nothing, before.level != .nothing { outages.add(1, ordering: .relaxed) }
    }
}

/// Copies of small parts of the state machine. The turn writes each one when it has changed.
package struct ReplicatedState: ~Copyable, Sendable {
    /// The plugins that all members share, at least as new as every response that this member has given.
    package let plugins = Mutex(PluginState())
    /// The timers and jobs of plugins, just as new.
    package let timers = Mutex(TimerTable())
    /// The named records, just as new.
    package let records = Mutex(NamedRecords())
    /// Gets them in the turn that has changed them, which is earlier than the bus. It must not block.
    package let recordsHandler = Callback<NamedRecords>()
    /// When the revisions were written, just as new.
    package let times = Mutex(RevisionTimes())
    /// The revision up to which `times` is complete. Readers of the store see a revision a moment earlier.
    package let timedRevision = Atomic<Int64>(0)
    /// `AuthState.activeRevision` of the users and roles in `auth`; 0 while authentication is off.
    package let authRevision = Atomic<UInt64>(0)
    private let authState = Mutex(AuthState())
    /// The active alarms with their members, as clients see them.
    package let activeAlarms = Mutex<[Alarm]>([])
    /// A bit for each type of alarm that is active for any member, so a request needs no lock.
    package let alarms = Atomic<UInt8>(0)
    private let featureLevelNumber = Atomic(FeatureLevel.oldest.number)

    var auth: AuthState { authState.withLock { $0 } }
    var featureLevel: FeatureLevel { FeatureLevel(number: featureLevelNumber.load(ordering: .relaxed)) }

    func publishInitialState(of machine: StateMachine) {
        publish(machine.auth)
        plugins.withLock { $0 = machine.plugins }
        timers.withLock { $0 = machine.timers }
        records.withLock { $0 = machine.namedRecords }
    }

    func publish(_ auth: AuthState) {
        authState.withLock { $0 = auth }
        authRevision.store(auth.activeRevision, ordering: .releasing)
    }

    func publish(_ level: FeatureLevel) { featureLevelNumber.store(level.number, ordering: .relaxed) }
}
