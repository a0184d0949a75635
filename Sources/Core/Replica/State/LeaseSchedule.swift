import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// Decides when the leader looks at its leases next, and how expired ones are revoked.
struct LeaseSchedule {
    /// What the leader does about expired leases.
    struct Expiry {
        /// Revocations to propose.
        var entries: [[UInt8]] = []
        /// Leases whose keys scripts must see first (StateMachine/WriteSets/ScriptedExpiry.swift).
        var scripted: [ExpiredLease] = []
    }

    /// The maximum number of expired leases whose revocations are proposed together.
    static let maxExpiredLeases = 1000
    /// Shortest time between two turns for leases. Leases that expire shortly after each other share a turn.
    private static let minPause: Duration = .milliseconds(50)

    private var clock: LeaseClock
    /// When leases need attention next; `.distantFuture` when nothing is planned.
    private(set) var nextWake = Instant.distantFuture
    /// The keys whose end scripts must see.
    private var keySubscriptions: [KeySubscription] = []
    /// Expired leases whose revocations this batch of entries has rejected.
    private var contested: [Int64] = []

    init(tickInterval: Duration, now: Instant) { clock = LeaseClock(tickInterval: tickInterval, now: now) }

    mutating func time(at now: Instant) -> LeaseTime { clock.read(now) }

    /// - Parameter deadline: of the lease that expires first; nil if this member has none to expire.
    mutating func wake(at deadline: LeaseTime?, now: Instant) {
        nextWake = deadline.map { max(clock.hostTime(of: $0), now + Self.minPause) } ?? .distantFuture
    }

    mutating func subscribe(to keys: [KeySubscription]) { keySubscriptions = keys }

    mutating func planExpiry(of leases: [Int64], areContested: Bool, in machine: StateMachine, now: Instant) -> Expiry {
        if !areContested, keySubscriptions.isEmpty {
            return Expiry(entries: leases.map { Command.leaseRevoke(id: $0, origin: .core) })
        }
        var expiry = Expiry()
        let time = clock.read(now)
        for id in leases {
            switch machine.planExpiry(of: id, keySubscriptions, isContested: areContested, now: time) {
            case .propose(let entry): expiry.entries.append(entry)
            case .runScripts(let plugins, let milliseconds):
                expiry.scripted.append(
                    ExpiredLease(id: id, subscribers: plugins, deadline: now + .milliseconds(milliseconds)))
            case nil: break
            }
        }
        return expiry
    }

    /// A revocation that has met other keys or other plugins than expected must be planned again.
    mutating func revocationFailed(of lease: Int64, with error: ApplyError) {
        if error == .conflict || error == .pluginsChanged { contested.append(lease) }
    }

    var hasContested: Bool { !contested.isEmpty }

    mutating func takeContested() -> [Int64] { exchange(&contested, with: []) }
}

/// The clock for leases: the host's monotonic time without the pauses of this process. During a pause (SIGSTOP, a
/// suspended machine, a host short of CPU) the process receives no renewals, so that time must not count against a
/// lease (etcd issue 15247).
struct LeaseClock {
    /// Pauses up to this length count as time. It is shorter than the grace period of a lease.
    private static let tolerance: Duration = .milliseconds(250)

    /// The clock is read at least once per tick, so a longer step is a pause.
    private let maxStep: Duration
    private var readAt: Instant
    private var skipped = Duration.zero

    init(tickInterval: Duration, now: Instant) {
        maxStep = tickInterval + Self.tolerance
        readAt = now
    }

    mutating func read(_ now: Instant) -> LeaseTime {
        let step = now - readAt
        if step > maxStep { skipped += step - maxStep }
        readAt = max(readAt, now)
        return LeaseTime(milliseconds: (now - skipped).uptime.wholeMilliseconds)
    }

    /// When the host's clock will reach lease time `time`, if the process does not pause until then.
    func hostTime(of time: LeaseTime) -> Instant {
        Instant.distantPast + (.milliseconds(time.milliseconds) + skipped)
    }
}

/// Keeps leases from expiring while the log does not advance.
///
/// A renewal may have to wait for an entry, and its client sends no other one meanwhile. So a lease expires only after
/// everything that was in the log at its deadline has been applied. Its revocation could not have been applied earlier anyway.
struct ExpiryHorizon {
    /// A shorter wait for the log is no pause. The grace period of a lease covers it.
    private static let toleranceMilliseconds: Int64 = 250
    /// The longest time that renewals get to catch up after a pause. It covers a client that has to open a new stream.
    private static let maxRecoveryMilliseconds: Int64 = 2000

    /// All entries that existed at this time have been applied.
    private var settled = LeaseTime(milliseconds: 0)
    /// A later time, and the end of the log then.
    private var awaited: (time: LeaseTime, index: LogIndex)?
    /// The length of the last pause, and until when it does not count against leases.
    private var pause = (milliseconds: Int64(0), creditedUntil: LeaseTime(milliseconds: 0))

    /// The time by which a lease must have been due to be revoked now. Call it at least once per tick.
    mutating func advance(to now: LeaseTime, _ raft: borrowing RaftCore) -> LeaseTime {
        if let (time, index) = awaited, raft.appliedIndex >= index {
            let waited = now.milliseconds(since: time)
            // A short pause must not end the recovery from a long one.
            if waited > (now < pause.creditedUntil ? pause.milliseconds : Self.toleranceMilliseconds) {
                pause = (waited, now.adding(milliseconds: min(waited, Self.maxRecoveryMilliseconds)))
            }
            settled = time
            awaited = nil
        }
        if raft.appliedIndex >= raft.lastIndex {
            settled = now
        } else if awaited == nil {
            awaited = (now, raft.lastIndex)
        }
        guard now < pause.creditedUntil else { return settled }
        return min(settled, LeaseTime(milliseconds: now.milliseconds - pause.milliseconds))
    }
}
