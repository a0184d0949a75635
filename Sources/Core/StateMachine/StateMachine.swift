// The replicated state. It only changes when log entries are applied, in log order.
//
// It is deterministic: the same entries give the same state and the same responses on every member and after every
// restart. Time is an argument. It only decides when the leader *proposes* a revocation or a checkpoint, never what an
// entry does.

import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC

/// The replicated state. The replica owns it and calls all methods in its turns. Entries are applied between
/// `store.beginBatch()` and `store.endBatch()`.
package final class StateMachine {
    package let store: MVCCStore
    /// Only its quota may change.
    package var configuration: StateMachineConfiguration
    let reader: RecordReader
    /// `reset` replaces the whole lessor.
    var lessor: Lessor

    var alarmSet = AlarmSet()
    var memberByID: [MemberID: Member] = [:]
    /// Ids of removed members. Ids are never removed from this list, because a removed member must not come back.
    var removedIDs: Set<MemberID> = []
    /// The version that the cluster has agreed on, such as "3.6.0"; nil before the first agreement.
    package internal(set) var clusterVersion: String?

    /// What a member must support to apply the log from here on.
    package internal(set) var featureLevel = FeatureLevel.oldest

    /// Users and roles.
    package internal(set) var auth = AuthState()
    /// `auth` for the readers of the store. Update it before a batch ends.
    package let appliedAuth = AppliedAuth()
    /// The plugins that all members share.
    package internal(set) var plugins = PluginState()
    /// How far the timers and jobs of plugins have come, and what their scripts have missed.
    package internal(set) var timers = TimerTable()
    package internal(set) var namedRecords = NamedRecords()
    /// Set while a command with a write set is carried out.
    var openWriteSet: OpenWriteSet?

    /// Whether somebody waits for the response to the entry that is being applied.
    var buildsResponse = true
    /// The bytes of the transactions' responses that have not been handed out yet. The replica resets it.
    package var heldResponseBytes = 0
    /// Nil unless data is being imported from etcd.
    package internal(set) var importing: ImportState?
    /// The id of the cluster whose data was imported; 0 if there is none.
    package internal(set) var importedFrom: UInt64 = 0

    /// The lineage that this state belongs to.
    package var lineage = Lineage()
    /// Each turn asks this. Through `lineage`, another module would copy the whole value.
    package var isLineagePending: Bool { lineage.isPending }
    package var hasConceded: Bool { lineage.concededTo != nil }
    /// It may differ between members: after a restore or an import, the last applied entry stands in for it.
    package var lastWrite = ClientWrite()
    package internal(set) var termStarts = TermStarts()
    package internal(set) var times = RevisionTimes()
    /// The member whose database this one descends from; 0 if that is not recorded. It differs between members. A snapshot
    /// carries it along, so a copy can be told from an independent witness (Replica/Integrity/HashComparison.swift).
    package var origin: MemberID = 0

    /// Index and term of the last applied entry.
    package internal(set) var appliedIndex: UInt64 = 0
    package internal(set) var appliedTerm: UInt64 = 0

    /// Size of the backend in bytes, as last reported by the storage layer. It decides whether a write returns
    /// `noSpace`, never whether the write happens.
    package var storageBytes: Int64 = 0

    /// Raft's membership as encoded by the replica. It is stored together with the applied index.
    package var confState: [UInt8] = []

    /// Membership changes in the log up to this index are void. 0 unless `--force-new-cluster` separated this
    /// member, or the member whose snapshot it has installed, from its cluster. See
    /// `StateKey.forcedMembershipIndex`.
    package internal(set) var forcedMembershipIndex: UInt64 = 0

    /// For metrics only.
    package internal(set) var operations = OperationStatistics()

    var persistence = PersistenceState()
    /// Whether the last entry has read a damaged record. If its outcome depends on that record, it
    /// changes nothing. Otherwise it is carried out, and only its response is lost.
    package internal(set) var hasReadDamage = false
    /// Whether the last entry has changed nothing because of that.
    package private(set) var hasFailedOnDamage = false

    /// - Parameter reader: the replica's own reader of committed records.
    package init(
        store: MVCCStore, reader: RecordReader,
        configuration: StateMachineConfiguration = StateMachineConfiguration()
    ) {
        self.store = store
        self.reader = reader
        self.configuration = configuration
        lessor = Lessor(configuration: configuration)
    }

    /// Applies one entry. Empty `data` only advances the applied index.
    ///
    /// The caller must hold `store.beginBatch()`. Indexes must ascend.
    ///
    /// - Parameter isAwaited: false if no client of this member waits for the response. The result then lacks the keys and
    ///   values that would be read only for it.
    package func apply(index: UInt64, term: UInt64, data: [UInt8], now: LeaseTime, isAwaited: Bool = true)
        -> ApplyResult
    {
        buildsResponse = isAwaited
        if term != appliedTerm { noteTermStart(index: index, term: term, data: data) }
        noteApplied(index: index, term: term)
        if data.isEmpty { return ApplyResult(revision: store.currentRevision) }
        let data = featureLevel < .oldest ? configuration.translateEarlierEntry(data, self) : data
        if let time = Command.time(of: data) { times.note(time, revision: store.currentRevision) }
        let operationsBefore = operations.total
        defer { if operations.total &- operationsBefore > 1 { operations.transactions &+= 1 } }
        let revisionBefore = store.currentRevision
        var result = data.withUnsafeBytes { entry in
            do throws(ApplyError) {
                return try apply(entry, now: now)
            } catch {
                return ApplyResult(error: error, revision: store.currentRevision)
            }
        }
        // A write over the quota is carried out although it fails.
        let changesKeys = store.currentRevision != revisionBefore
        if changesKeys || result.error == nil, Command.isClientWrite(data, changesKeys: changesKeys) {
            lastWrite = ClientWrite(index: index, term: term, second: times.newestSecond)
        }
        if changesKeys, !timers.claims.isEmpty { checkDerivations(after: data, &result) }
        guard hasReadDamage else { return result }
        hasFailedOnDamage = result.error == .dataLoss
        return ApplyResult(error: .dataLoss, revision: result.revision, events: result.events)
    }

    /// Records an entry as applied.
    package func noteApplied(index: UInt64, term: UInt64) {
        precondition(
            index > appliedIndex && term >= appliedTerm,
            "entry \(index) of term \(term) applied after \(appliedIndex) of term \(appliedTerm)")
        hasReadDamage = false
        hasFailedOnDamage = false
        appliedIndex = index
        appliedTerm = term
    }

    private func apply(_ entry: UnsafeRawBufferPointer, now: LeaseTime) throws(ApplyError)
        -> ApplyResult
    {
        let command = try Command.parse(entry)
        if command.activation != plugins.activation { try checkActivation(command) }
        if importing != nil, command.kind.changesClientData { throw store.isSealed ? .importing : .readOnly }
        let requester = try admit(command)
        if !command.writeSet.isEmpty { return try applyWithWriteSet(command, requester, now) }
        if command.preconditions.isEmpty { return try carryOut(command, requester, now) }
        return try applyIfPreconditionsHold(command, nil, requester, now)
    }

    func carryOut(_ command: Command.Parts, _ requester: Principal?, _ now: LeaseTime) throws(ApplyError)
        -> ApplyResult
    {
        if let reason = command.reason { attribute(to: Author.stored(reason, signature: command.signature)) }
        return switch command.kind {
        case .put: try applyPut(command.body, requester)
        case .deleteRange: try applyDeleteRange(command.body)
        case .txn: try applyTxn(command.body, requester)
        case .compact: try applyCompact(command.body)
        case .leaseGrant: try applyLeaseGrant(command.body, owner: requester?.leaseOwner ?? "", now: now)
        case .leaseRevoke: try applyLeaseRevoke(command.body, command.origin, requester)
        case .leaseCheckpoint: try applyLeaseCheckpoint(command.body, now: now)
        case .alarm: try applyAlarm(command.body, command.origin)
        case .memberUpdate: try applyMemberUpdate(command.body)
        case .clusterVersion: try applyClusterVersion(command.body)
        case .memberURLs: try applyMemberURLs(command.body)
        case .beginLineage: try applyBeginLineage(command.body, now: now)
        case .concede: try applyConcede(command.body)
        case .record: ApplyResult(revision: store.currentRevision, effect: try namedRecords.apply(command.body))
        case .raiseFeatureLevel: try applyRaiseFeatureLevel(command.body)
        case .initialUsers:
            ApplyResult(revision: store.currentRevision, effect: .usersInitialized(try auth.initialize(command.body)))
        case .authenticate: try applyAuthenticate(command.body)
        case .importData: try applyImport(command.body, now: now)
        case .authEnable, .authDisable, .userAdd, .userDelete, .userChangePassword, .userGrantRole, .userRevokeRole,
            .roleAdd, .roleDelete, .roleGrantPermission, .roleRevokePermission:
            try applyAuth(command.kind, command.body)
        case .pluginChunk, .pluginSet, .pluginActivate, .pluginVote, .pluginConclude, .pluginLogin:
            try applyPlugins(command.kind, command.body)
        }
    }

    // MARK: Alarms and quota

    package var hasNoSpaceAlarm: Bool { alarmSet.noSpace }
    package var hasCorruptAlarm: Bool { alarmSet.corrupt }

    /// Whether a CORRUPT alarm names this member. Its copy may then be the only right one, and nothing may replace it.
    package func isDisputed(_ member: MemberID) -> Bool {
        alarmSet.all.contains { $0.member == member && $0.type.enforcedAs == .corrupt }
    }

    /// - Throws: `corrupt` while a CORRUPT alarm is active.
    func rejectWhenCorrupt() throws(ApplyError) {
        if alarmSet.corrupt { throw .corrupt }
    }

    /// Rejects a write that needs space while an alarm is active. A write with cost 0 is only rejected by a CORRUPT
    /// alarm.
    ///
    /// - Throws: `corrupt` or `noSpace`, checked in this order as in etcd
    ///   (server/etcdserver/apply/uber_applier.go).
    func rejectGrowth(cost: Int64) throws(ApplyError) {
        if alarmSet.corrupt { throw .corrupt }
        if alarmSet.noSpace && cost > 0 { throw .noSpace }
    }

    /// Whether a write of this cost fits into the quota. Call it before the write; the result decides the response
    /// after it.
    func fitsQuota(cost: Int64) -> Bool {
        guard cost > 0, let quota = configuration.effectiveQuotaBytes else { return true }
        let (sum, overflow) = storageBytes.addingReportingOverflow(cost)
        return !overflow && sum < quota
    }
}

/// The limits of the state machine. A setting of the operator must never decide how an entry is applied: the data
/// of members with different settings would diverge, for example during a rolling change. Such limits are checked
/// before an entry is proposed (operations of a transaction, the minimum TTL of a lease, the number of learners),
/// and the entry holds the result. Limits marked "replicated" are constants of the product and only change with the
/// cluster version.
package struct StateMachineConfiguration: Sendable {
    /// Largest size of the backend in bytes (etcd `quota-backend-bytes`). 0 means 2 GiB; a negative number means no
    /// limit. Above the quota a write is still applied but returns `noSpace`, so this setting only decides the
    /// response and what a leader appends, never how an entry changes the state.
    package var quotaBytes: Int64 = 0
    /// Shorter TTLs are raised to this value. Replicated. The proposer of a grant raises the TTL further according
    /// to the election timeout.
    package var minimumLeaseTTLSeconds: Int64 = 1
    /// Longer TTLs are rejected. Replicated.
    package var maxLeaseTTLSeconds: Int64 = 9_000_000_000
    /// Largest response of a transaction in bytes. Above it, further ranges are not read and the response is an error.
    package var maxResponseBytes = TxnReader.maxResponseBytes
    /// The maximum number of active alarms. Needed because a client can name any member id. Replicated.
    package var maxAlarms = 1024
    /// The maximum number of members, including learners. Replicated.
    package var maxMembers = 64

    /// How long after its end a lease is revoked. Clients that renew at the last moment rely on this, because etcd
    /// only looks for expired leases twice a second.
    package var leaseGraceMilliseconds: Int64 = 500
    /// The maximum number of expired leases and keys whose revocation may be in progress; a single larger lease is
    /// still allowed. A client's write waits behind at most this many, and tens of thousands of leases can still expire
    /// per second.
    package var outstandingLeaseRevokes = 2000
    /// An expired lease is returned again if its revocation has not been applied after this time.
    package var leaseRevokeRetryMilliseconds: Int64 = 3000
    /// How long scripts can delay the end of keys that they cannot forbid.
    package static let maxScriptDelayMilliseconds: Int64 = 5000
    /// Longest time between two updates of the lease clock while a checkpoint depends on it.
    package var leaseCheckpointIntervalMilliseconds: Int64 = 300_000
    /// The maximum number of leases in one checkpoint command.
    package var leaseCheckpointsPerCommand = 1000

    package static let defaultQuotaBytes: Int64 = 2 * 1024 * 1024 * 1024

    /// The simulator and tests raise this to act as a later release.
    package var supportedFeatureLevel = FeatureLevel.newest
    /// The level that the cluster must have before a command enters its log, if that is not the oldest one.
    package var commandLevels: [Command.Kind: FeatureLevel] = [:]

    /// Gives an entry its present form while the feature level is below the oldest one (Core/Upgrade/EarlierEntries.swift).
    package var translateEarlierEntry: @Sendable ([UInt8], StateMachine) -> [UInt8] = { _, _ in
        preconditionFailure("the entries of an earlier release have no translation")
    }

    package init() {}

    /// The effective quota; nil when there is none.
    package var effectiveQuotaBytes: Int64? {
        if quotaBytes < 0 { return nil }
        return quotaBytes == 0 ? Self.defaultQuotaBytes : quotaBytes
    }
}

/// Operations on keys since the start. They are counted as in etcd (server/storage/mvcc/metrics_txn.go): a delete
/// counts once however many keys it deletes, and a transaction is a command with more than one operation.
package struct OperationStatistics: Sendable {
    package static let zero = OperationStatistics()

    package var puts: UInt64 = 0
    /// Bytes of the keys and values of all puts.
    package var putBytes: UInt64 = 0
    package var deletes: UInt64 = 0
    /// Ranges inside transactions. Other ranges do not reach the state machine.
    package var ranges: UInt64 = 0
    package var transactions: UInt64 = 0

    var total: UInt64 { puts &+ deletes &+ ranges }
}
