import MoonraftBase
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
