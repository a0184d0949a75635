import DequeModule
import MoonraftBase
import MoonraftRaftCore

/// The snapshots that a leader sends: what waits for a commit, when a failed transfer is repeated, and how fast
/// the transfers run.
struct OutgoingSnapshots {
    /// For this many election timeouts, a leader repeats the transfers that its quorum waits for.
    private static let maxFailingTimeouts = 5

    /// Snapshots that wait until the backend holds everything applied.
    private var queued: [SnapshotRequest] = []
    private var retries = SnapshotRetries()
    private var throttle = SnapshotThrottle()
    /// The pace that the host knows.
    private var pace = SnapshotPace()
    /// The waits before a failed transfer is repeated.
    private let retryBackoff: Backoff
    private let maxFailingTime: Duration

    init(_ configuration: ReplicaConfiguration) {
        retryBackoff = Backoff(first: configuration.firstSnapshotRetry, max: configuration.maxSnapshotRetry)
        maxFailingTime = configuration.electionTimeout * Self.maxFailingTimeouts
    }

    var hasQueued: Bool { !queued.isEmpty }

    /// Whether a backend with this applied index is recent enough for all queued snapshots.
    func areCovered(by index: LogIndex) -> Bool {
        queued.allSatisfy { if case .snapshot(let asked) = $0.message.body { asked.index <= index } else { true } }
    }

    mutating func enqueue(_ request: SnapshotRequest) { queued.append(request) }

    mutating func takeQueued() -> [SnapshotRequest] {
        defer { queued = [] }
        return queued
    }

    mutating func succeeded(to peer: MemberID) { retries.succeeded(peer) }

    /// - Parameter reusedBytes: set for a transfer that the next one can continue.
    mutating func failed(to peer: MemberID, reusedBytes: UInt64?, now: Instant) {
        retries.failed(peer, reusedBytes: reusedBytes, now: now, backoff: retryBackoff)
    }

    /// Whether this leader commits nothing because its transfers keep failing. Their
    /// receivers acknowledge heartbeats, so check-quorum does not end this. A successor may reach other voters.
    func shouldHandOver(_ raft: borrowing RaftCore, _ liveness: PeerLiveness) -> Bool {
        let awaited = raft.awaitedSnapshots(isWorking: liveness.isConnected)
        return !awaited.isEmpty && awaited.allSatisfy { retries.failingTime(of: $0) >= maxFailingTime }
    }

    /// The peer is reachable again, so the next attempt will probably succeed.
    mutating func reconnected(_ peer: MemberID) { retries.endWait(for: peer) }

    mutating func membersChanged(to members: [MemberID]) { retries.keep(members) }

    mutating func leaderChanged() {
        retries.removeAll()
        throttle = SnapshotThrottle()
    }

    /// Records how long a client's request has taken.
    mutating func observe(_ latency: Duration) { throttle.observe(latency) }

    mutating func tick(isTransferring: Bool) { throttle.tick(isTransferring: isTransferring) }

    /// The pace that the host must set; nil if it is unchanged.
    ///
    /// - Parameter exempt: the members to which no limit applies; nil if no transfer runs.
    mutating func updatePace(exempt: (awaited: [MemberID], pressed: [MemberID])?) -> SnapshotPace? {
        let next =
            exempt.map {
                SnapshotPace(bytesPerSecond: throttle.bytesPerSecond, awaited: $0.awaited, pressed: $0.pressed)
            }
            ?? SnapshotPace()
        guard next != pace else { return nil }
        pace = next
        return next
    }

    /// The members whose failed transfers are to be repeated now. The quorum does not wait for a retry.
    mutating func takeDueRetries(now: Instant) -> [MemberID] {
        for peer in pace.awaited { retries.endWait(for: peer) }
        return retries.takeDue(now: now)
    }
}

// Decides when to repeat a failed snapshot transfer. A transfer may cost as much disk and network as the whole
// database, so repeated failures must not lead to immediate retries, unless each transfer continues the last one.

/// The failed transfers, at most one per member. Until a retry is due, Raft believes that the transfer is still in
/// progress and does not ask for another.
struct SnapshotRetries {
    private struct Failed {
        let peer: MemberID
        /// The waits after failures in a row.
        var backoff: Backoff
        /// The first and the last of the failures in a row that made no progress.
        var firstFailure: Instant
        var lastFailure: Instant
        /// Nil once Raft has been notified.
        var retryAt: Instant?
        /// What the last interrupted transfer took over from earlier ones.
        var reusedBytes: UInt64?
    }

    private var failed: [Failed] = []

    /// Records a failure. The waits after failures in a row follow `backoff`.
    ///
    /// - Parameter reusedBytes: set for an interrupted transfer. While it grows, the transfers make progress, and the
    ///   next one is due at once.
    mutating func failed(_ peer: MemberID, reusedBytes: UInt64? = nil, now: Instant, backoff: Backoff) {
        let position: Int
        if let known = failed.firstIndex(where: { $0.peer == peer }) {
            position = known
        } else {
            failed.append(Failed(peer: peer, backoff: backoff, firstFailure: now, lastFailure: now))
            position = failed.count - 1
        }
        failed[position].lastFailure = now
        if let reusedBytes {
            let before = failed[position].reusedBytes
            failed[position].reusedBytes = reusedBytes
            if before.map({ reusedBytes > $0 }) ?? true {
                failed[position].backoff.reset()
                failed[position].firstFailure = now
                failed[position].retryAt = now
                return
            }
        }
        failed[position].retryAt = now + failed[position].backoff.next()
    }

    /// For how long the transfers to this member have failed without progress.
    func failingTime(of peer: MemberID) -> Duration {
        failed.first { $0.peer == peer }.map { $0.lastFailure - $0.firstFailure } ?? .zero
    }

    /// Ends the current wait for this member, if there is one.
    mutating func endWait(for peer: MemberID) {
        guard let position = failed.firstIndex(where: { $0.peer == peer && $0.retryAt != nil }) else { return }
        failed[position].retryAt = .distantPast
    }

    mutating func succeeded(_ peer: MemberID) { failed.removeAll { $0.peer == peer } }

    /// The members whose wait is over. Each failure returns its member once.
    mutating func takeDue(now: Instant) -> [MemberID] {
        var due: [MemberID] = []
        for position in failed.indices {
            guard let retryAt = failed[position].retryAt, retryAt <= now else { continue }
            failed[position].retryAt = nil
            due.append(failed[position].peer)
        }
        return due
    }

    mutating func keep(_ members: [MemberID]) { failed.removeAll { !members.contains($0.peer) } }

    /// Forgets all failures. In a new term nothing has been sent yet.
    mutating func removeAll() { failed = [] }
}

// Adapts the rate of snapshot transfers to the latency of clients.
//
// The input is the slowest request of each tick. Between transfers, the throttle learns what is usual. During a
// transfer, a tick that is much slower halves the rate, and any other tick raises it by a quarter. The rate therefore
// settles where about one tick in four has one slow request, which a busy member's 99th percentile hardly shows.

/// The rate of a leader's snapshot transfers.
struct SnapshotThrottle {
    /// The lowest rate, in bytes per second. A transfer ends even if clients are slow for another reason.
    static let minimumRate = 4 << 20
    /// The first rate of a transfer while clients are active.
    static let initialRate = 32 << 20
    /// The highest rate while clients are active. From a higher one, slowing down would take too many ticks.
    static let maxRate = 512 << 20
    /// After this many ticks without a request, the rate has no limit.
    static let idleTicks = 5
    /// How many ticks with requests define the usual latency.
    static let sampleTicks = 5...50

    /// The slowest request of the last ticks that no transfer disturbed, oldest first.
    private var samples: Deque<Duration> = []
    private var slowest: Duration?
    private var ticksWithoutRequest = idleTicks
    private var rate = initialRate

    /// The limit in bytes per second; nil for none.
    var bytesPerSecond: Int? { ticksWithoutRequest < Self.idleTicks ? rate : nil }

    /// Records how long a request has taken.
    mutating func observe(_ latency: Duration) { slowest = max(slowest ?? .zero, latency) }

    mutating func tick(isTransferring: Bool) {
        if !isTransferring { rate = Self.initialRate }
        guard let latency = slowest.take() else {
            ticksWithoutRequest = min(ticksWithoutRequest + 1, Self.idleTicks)
            return
        }
        // The lowest rate disturbs little. Learning from it follows a load that begins or grows during a transfer.
        if !isTransferring || bytesPerSecond == Self.minimumRate {
            if samples.count == Self.sampleTicks.upperBound { samples.removeFirst() }
            samples.append(latency)
        }
        ticksWithoutRequest = 0
        guard isTransferring else { return }
        guard samples.count >= Self.sampleTicks.lowerBound else { return rate = Self.minimumRate }
        let isLate = LatencySignal(.slowestRequests, undisturbed: samples).isLate(nanoseconds: latency.wholeNanoseconds)
        rate = isLate ? max(rate / 2, Self.minimumRate) : min(rate + rate / 4, Self.maxRate)
    }
}
