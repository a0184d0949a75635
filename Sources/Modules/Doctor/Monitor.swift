import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftDisk
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftPeering
import MoonraftRPC
import MoonraftSettings
import MoonraftThreads
import NIOCore
import Synchronization

/// Samples this member on a thread of its own, which owns its ``MemberRecord``, and reports on it to diagnoses.
final class Monitor: Sendable {
    private struct Query {
        let request: Moonraftpb_DiagnoseRequest
        let promise: EventLoopPromise<Moonraftpb_DiagnosisReport>
    }

    private static let interval = Duration.seconds(2)
    /// A query gets a new sample if the last one is older.
    private static let maxAge = Duration.milliseconds(250)
    /// How often the metrics learn which checks fail.
    private static let checkInterval = Duration.seconds(10)
    /// Below the timeout of queries between members.
    private static let timeout = TimeAmount.seconds(3)
    private static let maxQueries = 64

    private let metrics: Mutex<MonitorMetrics>
    private let settings: Mutex<SettingsSummary>
    private let member: MemberHandle
    private let annotations: AnnotationLog
    private let table: CheckTable
    private let fingerprints: Fingerprints
    private var collector: MetricsCollector { member.metrics }
    /// Nil only wakes the thread.
    private let queries = Mailbox<Query?>(capacity: maxQueries)
    private let isStopping = Atomic(false)
    private let thread = Mutex<OwnedThread?>(nil)

    init(_ member: MemberHandle, _ annotations: AnnotationLog, _ table: CheckTable) {
        self.member = member
        self.annotations = annotations
        self.table = table
        fingerprints = Fingerprints(
            member.settings.configuration, clients: member.files.clientTLS, peers: member.files.peerTLS)
        settings = Mutex(SettingsSummary(member.settings.current))
        metrics = Mutex(MonitorMetrics(checks: table.namesOfMember))
    }

    func writeMetrics(to out: inout Exposition) {
        metrics.withLock { $0 }.write(settingsHash: settingsInUse.hash, to: &out)
    }

    private var settingsInUse: SettingsSummary {
        let state = member.settings.current
        return settings.withLock { summary in
            if summary.generation < state.generation { summary = SettingsSummary(state) }
            return summary
        }
    }

    func start() { thread.withLock { $0 = OwnedThread(name: "monitor") { [self] in run() } } }

    /// Call it before the event loops stop.
    func stop() {
        isStopping.store(true, ordering: .releasing)
        queries.post(nil)
        thread.withLock { $0.take() }?.join()
    }

    func report(_ request: Moonraftpb_DiagnoseRequest, on loop: any EventLoop) -> EventLoopFuture<
        Moonraftpb_DiagnosisReport
    > {
        // A promise ignores its second result.
        let promise = loop.makePromise(of: Moonraftpb_DiagnosisReport.self)
        guard !isStopping.load(ordering: .acquiring), queries.offer(Query(request: request, promise: promise)) else {
            promise.fail(QueryProblem("it stops, or too many diagnoses wait"))
            return promise.futureResult
        }
        let timer = loop.scheduleTask(in: Self.timeout) {
            promise.fail(QueryProblem("its event loops or its disk do not respond"))
        }
        return promise.futureResult.always { _ in timer.cancel() }
    }

    // MARK: The thread

    private func run() {
        var record = MemberRecord(annotations: annotations, table: table)
        var statistics = StatisticsSampler(collector)
        var sampledAt = Instant.distantPast
        var checkedAt = Instant.distantPast
        var loops: [LoopStatistics] = []
        var waiting: [Query?] = []
        while !isStopping.load(ordering: .acquiring) {
            let hasOtherLeader = statistics.message.leader != member.status.leader.rawValue
            if hasOtherLeader || Instant.now - sampledAt >= (waiting.isEmpty ? Self.interval : Self.maxAge) {
                let sample: MemberSample
                (sample, loops) = self.sample()
                sampledAt = .now
                record.add(sample, at: sampledAt, time: secondsSince1970())
                statistics.update(loops, now: sampledAt)
            }
            if sampledAt - checkedAt >= Self.checkInterval {
                checkedAt = sampledAt
                record.contendedLocks = member.contendedLocks()
                let failing = Set(record.findings.map(\.check))
                let uses = record.resources
                metrics.withLock {
                    $0.failing = failing
                    $0.uses = uses
                }
            }
            for case let query? in waiting {
                query.promise.succeed(report(query.request, record, statistics, loops))
            }
            waiting.removeAll()
            queries.take(into: &waiting, deadline: sampledAt + Self.interval)
        }
        var rest: [Query?] = []
        queries.takeAll(into: &rest)
        for case let query? in waiting + rest { query.promise.fail(QueryProblem("it stops")) }
    }

    private func sample() -> (MemberSample, [LoopStatistics]) {
        let expired = member.store.takeExpiredLeases()
        let loops = collector.sampleLoops { LoopObservations(takingFrom: $0, expiredLeases: expired) }
        let observations = loops.compactMap(\.more)
        let disk = DiskSpace.usage(member.status.dataDirectory)
        let processorLimit = ControlGroup().processorLimit
        let anonymousBytes = ControlGroup().anonymousBytes
        metrics.withLock {
            $0.disk = disk
            $0.processorLimit = processorLimit
            $0.anonymousBytes = anonymousBytes
            $0.sampledAt = .now
        }

        var sample = MemberSample()
        var page = Exposition()
        collector.writeOwn(loops.map(\.statistics), to: &page)
        sample.metrics = MetricSnapshot(page)
        sample.load = observations.flatMap(\.load)
        sample.slowest = observations.flatMap(\.slowest)
        sample.outcomes = observations.flatMap(\.outcomes)
        sample.clients = observations.flatMap(\.clients)
        sample.watchers = observations.flatMap(\.watchers)
        sample.log = member.loggedProblems.all
        sample.facts = settingsInUse.facts
        sample.facts.usersDifference = member.files.usersDifference.withLock { $0 }
        sample.facts.inputProblems = member.files.problems.withLock { $0 }
        sample.facts.bindingMistakes = member.plugins?.mistakes.map(\.description) ?? []
        sample.facts.missingData = member.files.missingData.withLock { $0 }
        if observations.contains(where: \.requiresLogin) { sample.facts.openClientURLs = [] }
        let members = member.peers.members
        sample.facts.voters = members.count { !$0.isLearner }
        for member in members where !member.name.isEmpty { sample.facts.names[member.id.description] = member.name }
        return (sample, loops.map(\.statistics))
    }

    private func report(
        _ request: Moonraftpb_DiagnoseRequest, _ record: MemberRecord, _ statistics: StatisticsSampler,
        _ loops: [LoopStatistics]
    ) -> Moonraftpb_DiagnosisReport {
        var report = record.report(historySeconds: Int64(request.historySeconds))
        report.member.version = ProductVersion.moonraft
        if let notice = DebugBuild.notice { report.member.notes.append(notice) }
        report.member.state = statistics.message
        report.member.links = member.peers.counters.map { Moonraftpb_Link($0) }
        report.member.fingerprints = fingerprints.all(plugins: member.pluginAgreement.own)
        let settings = settingsInUse
        report.member.settings = settings.compared
        if request.bundle {
            report.member.ownSettingKeys = Set(settings.texts.keys).subtracting(report.member.settings.keys)
                .sorted()
            report.member.settings.merge(settings.texts) { compared, _ in compared }
            var out = Exposition()
            collector.writeOwn(loops, to: &out)
            report.member.metrics = out.text
        }
        return report
    }
}

/// What an event loop has seen of its clients since the last sample.
private struct LoopObservations: Sendable {
    let load: [LoadAccounts.Entry]
    let slowest: [Moonraftpb_SlowCall]
    let outcomes: [Outcome]
    let clients: [(name: String, use: ClientUse)]
    let watchers: [Moonraftpb_LaggingWatcher]
    let requiresLogin: Bool

    init?(takingFrom loop: ServerLoop, expiredLeases: [Int64]) {
        guard let counter = loop.outcomes as? OutcomeCounter, let services = loop.userState as? any LoopReporter else {
            return nil
        }
        load = loop.accounts.collect()
        slowest = counter.takeSlowest()
        counter.expired(expiredLeases)
        outcomes = counter.take()
        clients = loop.collectUse()
        watchers = services.laggingWatchers(atMost: MemberRecord.maxWatchers)
        requiresLogin = loop.loginPolicy?.requiresLogin == true
    }
}

extension Moonraftpb_Link {
    fileprivate init(_ peer: PeerCounters) {
        self.init()
        let history = peer.record.withLock { $0 }
        let now = Instant.now
        to = peer.id.rawValue
        connected = history.isConnected
        seconds = (now - history.since).inSeconds
        problem = history.problem ?? "not connected yet"
        lossSeconds = history.losses.map { (now - $0).inSeconds }
        if let shutdown = history.shutdown { shutdownSeconds = (now - shutdown).inSeconds }
        clockOffsetSeconds = peer.clockOffsetSeconds
    }
}

/// What the monitor has measured or derived last. A scrape cannot do that itself, because an event loop must not read files.
struct MonitorMetrics {
    /// The checks of a single member.
    let checks: [String]
    var failing: Set<String> = []
    var sampledAt = Instant.now
    var disk: (free: UInt64, size: UInt64)?
    var processorLimit: ControlGroup.ProcessorLimit?
    var anonymousBytes: Double?
    var uses: [Moonraftpb_ResourceUse] = []

    func write(settingsHash: UInt32, to out: inout Exposition) {
        out.write(.checkFailing, checks.filter(failing.contains)) { ([("check", $0)], 1) }
        out.write(.monitorAgeSeconds, (Instant.now - sampledAt).inSeconds)
        out.write(.settingsHash, settingsHash)
        if let disk {
            out.write(.diskFreeBytes, disk.free)
            out.write(.diskSizeBytes, disk.size)
        }
        if let anonymousBytes {
            out.write(.memoryAnonymousBytes, anonymousBytes)
        }
        if let limit = processorLimit {
            out.write(.cpuLimitCores, limit.cores)
            out.write(.cpuPeriods, limit.periods)
            out.write(.cpuThrottledPeriods, limit.throttledPeriods)
        }
        let bounded = uses.filter { $0.limit > 0 }
        if bounded.isEmpty { return }
        out.write(.gauge("moonraft_resource_used_ratio", "The used part of a bounded resource."), bounded) {
            ([("resource", $0.name)], $0.used / $0.limit)
        }
        out.write(.resourceNearLimit, bounded) {
            ([("resource", $0.name)], $0.nearLimit ? 1 : 0)
        }
    }
}

extension Metric {
    static let monitorAgeSeconds = gauge(
        "moonraft_monitor_age_seconds", "Time since the member has last examined itself.")
    static let settingsHash = gauge(
        "moonraft_settings_hash", "A hash of the settings that should be the same on all members.")
    static let diskFreeBytes = gauge("moonraft_disk_free_bytes", "Free bytes on the disk of the data directory.")
    static let diskSizeBytes = gauge("moonraft_disk_size_bytes", "The size of the disk of the data directory.")
    static let memoryAnonymousBytes = gauge("moonraft_memory_anonymous_bytes", "Resident memory without mapped files.")
    static let cpuLimitCores = gauge("moonraft_cpu_limit_cores", "The CPU limit of the cgroup.")
    static let cpuPeriods = counter("moonraft_cpu_periods_total", "Periods in which the cgroup has run.")
    static let cpuThrottledPeriods = counter(
        "moonraft_cpu_throttled_periods_total", "Periods in which the cgroup has reached its limit.")
    static let resourceNearLimit = gauge(
        "moonraft_resource_near_limit", "Whether `moonctl doctor` finds the resource near its limit.")
}

extension MemberHandle {
    /// The search for contended locks repeats all day, so it must stay cheap.
    private static let maxSearchedLeases = 10_000
    private static let maxKeysOfSearchedLease = 100
    private static let maxContendedLocks = 100
    private static let searchTimeout = Duration.milliseconds(500)

    /// The locks with the most waiters. It is empty unless this member leads, and it blocks.
    func contendedLocks() -> [Moonraftpb_Holding] {
        guard status.isLeader,
            let leases = store.waitForLeases(atMost: Self.maxSearchedLeases, timeout: Self.searchTimeout)
        else { return [] }
        let times = store.times
        return LockQueue.all(in: leases, store.keys, maxKeys: Self.maxKeysOfSearchedLease)
            .filter { !$0.holder.isElection && !$0.waiters.isEmpty }
            .sorted(by: LockQueue.precedes).prefix(Self.maxContendedLocks)
            .map { $0.holding(times, now: secondsSince1970()) { Moonraftpb_Holding($0) } }
    }
}
