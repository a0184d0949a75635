import Moonraft
import MoonraftBase
import MoonraftCommandKit
import MoonraftMigrationMessages
import MoonraftWire

/// Keeps an etcd current with a Moonraft cluster, so that clients can return to it.
///
/// 1. etcd must have an earlier state of Moonraft: it has stopped at the cut-over, or it was restored from a snapshot.
/// 2. ``FollowerFence`` keeps clients away from it.
/// 3. ``Replay`` writes every later revision, and ``FollowerLeases`` keeps its leases alive.
/// 4. ``SwitchBack`` ends all writes to Moonraft, and opens etcd.
///
/// Each attempt finds out from the two clusters how far things have come, so the process keeps no state that must survive it.
final class WayBack {
    private static let maxBatchRevisions = 1000
    /// How often users, roles, compactions and the fence are checked, and how many such checks include all leases.
    private static let checkInterval = Duration.seconds(1)
    private static let checksPerLeaseList = 5
    /// The hashes are compared this often at most, and for at most a hundredth of the time.
    private static let hashInterval = Duration.seconds(60)
    /// A switch begins when all revisions that had arrived took less than this to write. The rest will take about as long.
    private static let maxLagForSwitch = Duration.milliseconds(700)
    /// How long the link tries to come that close again, after it has prepared the switch.
    private static let maxCatchUpTime = Duration.seconds(30)
    /// So many keys are compared before the link changes anything in etcd.
    private static let sampledKeys: Int64 = 500

    private let link: Link
    private let status: LinkStatus
    private let fence: FollowerFence
    private let leases: FollowerLeases
    private let switchBack: SwitchBack
    private var renewals: Task<Void, Never>?
    private var hasTakenOver = false
    private var warnings: [String] = []
    /// The version of Moonraft's users and roles that etcd has.
    private var accounts = Moonraftpb_ClusterAccounts.unknown
    private var compacted: Int64 = 0
    /// How long the last comparison took.
    private var hashTime = Duration.zero
    /// The revision that the last attempt has compared. A link that waits does not repeat it, because it makes Moonraft read all its data.
    private var compared: Int64?
    private var nextHash = ContinuousClock.now

    private var moonraft: ClusterChannel { link.moonraft.channel }
    private var comparison: FollowerComparison { FollowerComparison(etcd: fence.administrator, moonraft: moonraft) }

    /// - Parameter password: for the link's user in etcd.
    init(_ link: Link, _ status: LinkStatus, password: String?, goal: SwitchBack.Goal) {
        self.link = link
        self.status = status
        fence = FollowerFence(link.etcd, status, password: password)
        leases = FollowerLeases(in: fence.channel, of: link.moonraft.channel)
        switchBack = SwitchBack(link, status, fence, leases, goal: goal)
    }

    deinit { renewals?.cancel() }

    /// Returns after a switch.
    func run() async throws {
        do {
            try await attempt()
        } catch let error as CallError where isRepairable(error) {
            throw Link.Wait(link.failure(error).message ?? error.message)
        }
    }

    private func isRepairable(_ error: CallError) -> Bool {
        if [.compacted, .futureRevision, .noSpace].contains(error.reason) { return true }
        // Somebody has deleted the writer's user, or an alarm has arrived late.
        let isShutOut =
            [.unauthenticated, .permissionDenied].contains(error.publicCode(isWrite: false)) || error.code == .dataLoss
        return isShutOut && error.endpoint.map(link.etcd.endpoints.contains) == true
    }

    private func attempt() async throws {
        var state = try await fence.logIn()
        let etcd = EtcdSource(fence.administrator)
        if try await !etcd.isEtcd() { throw LinkStop("--to names a Moonraft cluster, but it must name etcd") }
        guard await etcd.canFollow() else { throw LinkStop("the way back needs etcd 3.5 or later") }
        let place = try await etcd.place()
        if state == .forcedOpen, try await etcd.rejectsWrites() {
            // There has been another cut-over since.
            try await fence.revokeDecision()
            state = .open
        }
        if state == .closed, fence.administrator === fence.channel {
            try await renewLeases()
        } else if state != .closed, renewals != nil {
            throw LinkStop("etcd has been opened for clients, so it no longer follows")
        }
        guard try await switchBack.settleEarlierSwitch(state, place, mayReopen: hasTakenOver) else { return }
        let cluster = try await ask()
        guard place.revision >= cluster.compactRevision else {
            throw LinkStop(
                "etcd cannot follow: it is at revision \(place.revision), and Moonraft has compacted its history up to "
                    + "\(cluster.compactRevision). \(FollowerComparison.advice). \(FollowerComparison.caution)")
        }
        // Nothing changes in etcd if --to or --endpoints names the wrong cluster.
        if place.revision > cluster.header.revision {
            throw await comparison.difference(at: place.revision, compacted: cluster.compactRevision)
        }
        if place.revision != compared, try await !comparison.hasEqualKeys(at: place.revision, limit: Self.sampledKeys) {
            throw await comparison.difference(at: place.revision, compacted: cluster.compactRevision)
        }
        try await status.begin(etcdCluster: place.cluster)
        if !hasTakenOver {
            hasTakenOver = true
            // No link writes to an open etcd, and none renews its leases.
            if cluster.state.direction == .toEtcd, state == .closed { try await Task.sleep(for: LinkStatus.term) }
            // The other process may have changed either side until now.
            return try await attempt()
        }
        let writer = try await close(etcd)
        let replay = try await Replay(fence.channel, writer, leases)
        try await check(replay, withLeases: true)
        if replay.revision != compared { try await compare(at: replay.revision, .start) }
        let found = try await replay.checkLimits(against: cluster)
        for warning in found where !warnings.contains(warning) { link.moonraft.warn("Warning: \(warning)") }
        warnings = found
        try await follow(replay)
    }

    private func ask(withLeases: Bool = false) async throws(CallError) -> Moonraftpb_LinkResponse {
        var request = Moonraftpb_LinkRequest()
        request.knownAccounts = accounts
        request.wantsAllLeases = withLeases
        return try await LinkStatus.call(moonraft, request)
    }

    private func renewLeases() async throws {
        if renewals == nil { renewals = Task { [leases] in await leases.keepRenewing() } }
        try await leases.renewAll()
    }

    /// Replaces the alarm of the cut-over by the fence.
    private func close(_ etcd: EtcdSource) async throws -> FollowerWriter {
        let alarms = try await etcd.alarms()
        if !alarms.isEmpty { try await requireLiveLeases() }
        accounts = .unknown
        let writer = try await take(ask().accounts, prepare: renewLeases)
        // They were active while this process had the link, so they are not those of a later cut-over.
        try await EtcdSource(fence.channel).clear(alarms: alarms)
        return writer
    }

    /// The alarm keeps etcd from revoking the leases that have expired since the cut-over. Without it, their keys would go at once.
    private func requireLiveLeases() async throws {
        let present = FollowerLeases(in: fence.administrator, of: moonraft)
        for id in try await present.renewAll() where try await !present.keys(of: id).isEmpty {
            let remedy = try await moveLeaderOfEtcd() ? "Its leader has been moved" : "Restart etcd or move its leader"
            throw Link.Wait("a lease has expired in etcd since the cut-over. \(remedy), which renews all leases")
        }
    }

    /// - Returns: false unless the endpoints name the leader and another voter.
    private func moveLeaderOfEtcd() async throws -> Bool {
        let voters = try await voters()
        guard let leader = voters.first(where: \.isLeader), let other = voters.first(where: { !$0.isLeader }) else {
            return false
        }
        let _: Etcdserverpb_MoveLeaderResponse = try await leader.channel.call(
            .moveLeader, Etcdserverpb_MoveLeaderRequest.with { $0.targetID = other.id })
        return true
    }

    /// Those among etcd's endpoints that respond.
    private func voters() async throws -> [(channel: ClusterChannel, id: UInt64, isLeader: Bool)] {
        try await link.etcd.endpoints.map(fence.administrator.channel(to:)).concurrentMap { channel in
            let member = EtcdSource(channel)
            member.timeout = CutOver.callTimeout
            guard let status = try? await member.status(), !status.isLearner else { return nil }
            return (channel, status.header.memberID, status.header.memberID == status.leader)
        }.compactMap { $0 }
    }

    @discardableResult
    private func take(_ new: Moonraftpb_ClusterAccounts, prepare: () async throws -> Void = {}) async throws
        -> FollowerWriter
    {
        try await status.confirm()
        let writer = try await fence.close(holding: new, prepare: prepare)
        accounts = .with {
            $0.revision = new.revision
            $0.isEnabled = new.isEnabled
        }
        return writer
    }

    // MARK: Following

    private func follow(_ replay: Replay) async throws {
        let changes = RevisionStream(moonraft, after: replay.revision)
        var goal = try await ask().header.revision
        var nextCheck = ContinuousClock.now + Self.checkInterval
        var checkCount = 1
        var isLevel = false
        status.update { $0.problem = "" }
        while true {
            let isClose = try await forward(changes, replay, timeout: .milliseconds(50))
            // A switch that waits goes on reporting how far it is.
            if replay.revision >= goal, isClose || switchBack.goal == .follow, !isLevel {
                isLevel = true
                link.moonraft.line("caught up: etcd follows, and rejects its own clients")
            }
            if isLevel, switchBack.goal != .follow {
                return try await switchBack.run {
                    try await prepareSwitch(changes, replay)
                } sendRest: { deadline in
                    try await sendRest(changes, replay, until: deadline)
                }
            }
            guard ContinuousClock.now >= nextCheck else { continue }
            goal = try await check(replay, withLeases: checkCount.isMultiple(of: Self.checksPerLeaseList)).header
                .revision
            if !isLevel { link.moonraft.line("revision \(replay.revision) of \(goal)") }
            if ContinuousClock.now >= nextHash { try await compare(at: replay.revision, .routine) }
            checkCount += 1
            nextCheck = .now + Self.checkInterval
        }
    }

    /// - Returns: whether etcd is close enough for a switch.
    @discardableResult
    private func forward(_ changes: RevisionStream, _ replay: Replay, timeout: Duration) async throws -> Bool {
        try status.check()
        let revisions = try await changes.next(maxCount: Self.maxBatchRevisions, timeout: timeout)
        let began = ContinuousClock.now
        try await replay.send(revisions)
        try await changes.shrinkNext(replay.omitKnownValues)
        status.note(etcd: replay.revision)
        return revisions.count < Self.maxBatchRevisions && ContinuousClock.now - began < Self.maxLagForSwitch
    }

    /// Gives etcd what the watch does not deliver, and notices if anybody else has changed it.
    @discardableResult
    private func check(_ replay: Replay, withLeases: Bool) async throws -> Moonraftpb_LinkResponse {
        guard try await fence.state() == .closed, try await fence.isIntact() else {
            throw Link.Wait("somebody else has changed etcd's users or roles")
        }
        let etcd = EtcdSource(fence.channel)
        guard try await etcd.place().revision == replay.revision else {
            throw Link.Wait.unexpectedRevision(after: replay.revision)
        }
        let cluster = try await ask(withLeases: withLeases)
        if cluster.hasAccounts { try await take(cluster.accounts) }
        if cluster.compactRevision > compacted, cluster.compactRevision <= replay.revision {
            try await replay.compact(to: cluster.compactRevision)
            compacted = cluster.compactRevision
        }
        guard withLeases else { return cluster }
        try await leases.match(cluster.ttls, by: replay.writer)
        let member = try await etcd.status()
        status.update { state in
            state.etcdVersion = member.version
            state.etcdDatabaseBytes = member.dbSize
            state.etcdDatabaseBytesInUse = member.dbSizeInUse
        }
        return cluster
    }

    private enum Occasion {
        /// All keys are compared if the hashes cannot be.
        case start
        case routine
        /// Writes wait.
        case pause
    }

    private func compare(at revision: Int64, _ occasion: Occasion) async throws {
        let began = ContinuousClock.now
        let timeout = occasion == .pause ? CutOver.callTimeout : FollowerComparison.timeout
        var isEqual = true
        if let hashes = try await comparison.hashes(at: revision, timeout: timeout) {
            status.noteComparison(at: revision, etcd: hashes.etcd, moonraft: hashes.moonraft)
            isEqual = hashes.etcd == hashes.moonraft
            if isEqual, occasion != .routine {
                link.moonraft.line("HashKV \(hashes.etcd) is equal at revision \(revision)")
            }
        } else if occasion == .start {
            isEqual = try await comparison.hasEqualKeys(at: revision)
            if isEqual { link.moonraft.line("all keys are equal at revision \(revision)") }
        }
        guard isEqual else { throw await comparison.difference(at: revision, compacted: compacted) }
        if occasion == .start { compared = revision }
        hashTime = .now - began
        nextHash = .now + max(Self.hashInterval, hashTime * 100)
    }

    // MARK: The switch

    /// Leaves as little as possible for the time in which writes wait.
    ///
    /// - Returns: etcd's leader, if it is among the endpoints.
    private func prepareSwitch(_ changes: RevisionStream, _ replay: Replay) async throws -> ClusterChannel? {
        let leader = try await voters().first(where: \.isLeader)?.channel
        try await check(replay, withLeases: true)
        try await fence.prepareToOpen()
        let goal = try await ask().header.revision
        let deadline = ContinuousClock.now + Self.maxCatchUpTime
        while try await !forward(changes, replay, timeout: .milliseconds(10)) || replay.revision < goal {
            if ContinuousClock.now > deadline { throw Link.Wait("etcd has fallen behind before the switch") }
        }
        return leader
    }

    /// Brings etcd to the last state of a Moonraft that rejects writes.
    private func sendRest(_ changes: RevisionStream, _ replay: Replay, until deadline: ContinuousClock.Instant)
        async throws
        -> Moonraftpb_LinkResponse
    {
        let revision = try await ask().header.revision
        while replay.revision < revision {
            if ContinuousClock.now > deadline { throw Link.Wait("the switch took too long") }
            try await forward(changes, replay, timeout: .milliseconds(10))
        }
        let cluster = try await check(replay, withLeases: true)
        // Otherwise the comparison at the start stands, together with the revision of each response since.
        if hashTime < SwitchBack.maxHashTime { try await compare(at: revision, .pause) }
        guard try await EtcdSource(fence.channel).keyCount() == cluster.keyCount else {
            throw await comparison.difference(at: revision, compacted: compacted)
        }
        return cluster
    }
}

extension Moonraftpb_ClusterAccounts {
    /// No cluster has this version.
    fileprivate static let unknown = Self.with { $0.revision = .max }
}
