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
