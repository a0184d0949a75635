import MoonraftBase
import MoonraftStateMachine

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
