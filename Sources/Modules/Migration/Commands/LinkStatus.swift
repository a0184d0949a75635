import DequeModule
import FoundationEssentials
import Moonraft
import MoonraftBase
import MoonraftMigrationMessages
import Synchronization

/// Tells the Moonraft cluster how far a link has come, once a second, and learns when another process has taken over.
final class LinkStatus: Sendable {
    static let interval = Duration.seconds(1)
    /// A link may write to etcd for this long after the cluster has confirmed it. The next one waits as long.
    static let term = Duration.seconds(3)
    private static let maxComparisons = 10
    /// The runs of one process differ only in this many of their lowest bits.
    private static let renewalBits = 16

    private struct Shared {
        var state = Moonraftpb_LinkState()
        var lag = Lag(at: .now)
        var confirmedAt = ContinuousClock.now
        var isSuperseded = false
        var heartbeat: Task<Void, Never>?
    }

    private let cluster: ClusterChannel
    private let shared = Mutex(Shared())

    init(_ cluster: ClusterChannel, _ direction: Moonraftpb_LinkState.Direction) {
        self.cluster = cluster
        update {
            $0.run = .random(in: 1 ... .max >> Self.renewalBits) << Self.renewalBits
            $0.direction = direction
        }
    }

    var state: Moonraftpb_LinkState { shared.withLock { $0.state } }

    /// Clear `problem` when the link works again. The lag grows until then.
    func update(_ change: (inout Moonraftpb_LinkState) -> Void) { shared.withLock { change(&$0.state) } }

    /// Notes revisions that a side has just reported. The lag follows from them.
    func note(etcd: Int64? = nil, moonraft: Int64? = nil) {
        shared.withLock { shared in
            shared.state.etcdRevision = etcd ?? shared.state.etcdRevision
            shared.state.moonraftRevision = moonraft ?? shared.state.moonraftRevision
            let isFromEtcd = shared.state.direction == .fromEtcd
            if let source = isFromEtcd ? etcd : moonraft { shared.lag.source(has: source, at: .now) }
            guard shared.state.problem.isEmpty else { return }
            shared.lag.follower(has: isFromEtcd ? shared.state.moonraftRevision : shared.state.etcdRevision)
        }
    }

    func noteComparison(at revision: Int64, etcd: UInt32, moonraft: UInt32) {
        update { state in
            state.comparisonCount += 1
            state.comparisons = state.comparisons.suffix(Self.maxComparisons - 1)
            state.comparisons.append(
                .with {
                    $0.revision = revision
                    $0.etcdHash = etcd
                    $0.moonraftHash = moonraft
                    $0.time = Int64(Date.now.timeIntervalSince1970)
                })
        }
    }

    // MARK: The heartbeat

    /// Supersedes other processes, and keeps their counts if they had the same job. Later calls only ``check()``.
    func begin(etcdCluster: UInt64) async throws {
        guard shared.withLock({ $0.heartbeat == nil }) else { return try check() }
        let earlier = try await Self.call(cluster, .init()).state
        update { state in
            state.etcdCluster = etcdCluster
            guard earlier.direction == state.direction, earlier.etcdCluster == etcdCluster else { return }
            state.comparisons = earlier.comparisons
            state.comparisonCount = earlier.comparisonCount
            state.restartCount = earlier.restartCount
        }
        try await send(replacing: earlier.run)
        let heartbeat = Task {
            while (try? await Task.sleep(for: Self.interval)) != nil { _ = try? await send() }
        }
        shared.withLock { $0.heartbeat = heartbeat }
    }

    /// Goes on under a new run, so that the cluster rejects the requests that name the present one.
    ///
    /// - Throws: also if another process has taken over.
    func renew() async throws {
        let stored = try await send()
        try check()
        update { $0.run += 1 }
        guard try await send(replacing: stored) == state.run else {
            throw Link.Wait("the state of the link has just changed")
        }
    }

    /// - Throws: if another process has taken over.
    func check() throws {
        if shared.withLock({ $0.isSuperseded }) {
            throw LinkStop("another moonctl has taken over or ended the link")
        }
    }

    /// Returns if no other process can have begun to write to etcd.
    func confirm() async throws {
        if shared.withLock({ $0.confirmedAt + Self.term - Self.interval < .now }) { try await send() }
        try check()
    }

    /// After a switch, the cluster no longer expects a link.
    func end() async {
        update { $0.direction = .none }
        await sendLast()
    }

    func fail(_ problem: String) async {
        update { $0.problem = problem }
        await sendLast()
    }

    func stop() { shared.withLock { $0.heartbeat }?.cancel() }

    private func sendLast() async {
        guard let heartbeat = shared.withLock({ $0.heartbeat }) else { return }
        heartbeat.cancel()
        await heartbeat.value
        _ = try? await send()
    }

    /// Sends the state now.
    ///
    /// - Parameter run: one to take over from.
    /// - Returns: the run that the cluster has afterwards.
    @discardableResult
    func send(replacing run: UInt64? = nil) async throws(CallError) -> UInt64 {
        let now = ContinuousClock.now
        var request = Moonraftpb_LinkRequest()
        request.state = state
        request.state.lagSeconds = shared.withLock { $0.lag.seconds(at: now) }
        request.takesOver = run != nil
        let options = ClusterChannel.Options(timeout: Self.term).during(run)
        let response = try Moonraftpb_LinkResponse(
            decoding: await cluster.call(.link, request.encoded(), options).response)
        shared.withLock { shared in
            shared.isSuperseded = response.state.run >> Self.renewalBits != shared.state.run >> Self.renewalBits
            shared.confirmedAt = max(shared.confirmedAt, now)
        }
        if request.state.direction == .toEtcd { note(moonraft: response.header.revision) }
        return response.state.run
    }

    static func call(_ cluster: ClusterChannel, _ request: Moonraftpb_LinkRequest) async throws(CallError)
        -> Moonraftpb_LinkResponse
    {
        try await cluster.call(.link, request, timeout: term)
    }
}

/// How long ago the follower last had everything that its source had.
struct Lag {
    private static let maxMarks = 1000

    /// Revisions of the source that the follower lacks, in ascending order.
    private var marks: Deque<(revision: Int64, time: ContinuousClock.Instant)> = []
    private var levelAt: ContinuousClock.Instant

    init(at now: ContinuousClock.Instant) { levelAt = now }

    mutating func source(has revision: Int64, at now: ContinuousClock.Instant) {
        if marks.count == Self.maxMarks || marks.last?.revision == revision { marks.removeLast() }
        marks.append((revision, now))
    }

    mutating func follower(has revision: Int64) {
        while let mark = marks.first, mark.revision <= revision { levelAt = marks.removeFirst().time }
    }

    /// The source is asked once an interval, so that much does not count.
    func seconds(at now: ContinuousClock.Instant) -> Double { max(0, (now - levelAt - LinkStatus.interval).inSeconds) }
}
