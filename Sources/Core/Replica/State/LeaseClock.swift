import MoonraftStateMachine

/// The clock for leases: the host's monotonic time without the pauses of this process. During a pause (SIGSTOP, a
/// suspended machine, a host short of CPU) the process receives no renewals, so that time must not count against a
/// lease (etcd issue 15247).
struct LeaseClock {
    /// Pauses up to this length count as time. It is shorter than the grace period of a lease.
    private static let toleranceNanoseconds: UInt64 = 250_000_000

    /// The clock is read at least once per tick, so a longer step is a pause.
    private let maxStep: UInt64
    private var readAt: UInt64
    private var skipped: UInt64 = 0

    init(tickNanoseconds: UInt64, now: UInt64) {
        maxStep = tickNanoseconds &+ Self.toleranceNanoseconds
        readAt = now
    }

    mutating func read(_ now: UInt64) -> LeaseTime {
        let step = now > readAt ? now &- readAt : 0
        if step > maxStep { skipped &+= step &- maxStep }
        readAt = max(readAt, now)
        return LeaseTime(nanoseconds: now &- skipped)
    }

    /// When the host's clock will reach lease time `time`, if the process does not pause until then.
    func hostTime(of time: LeaseTime) -> UInt64 {
        let (nanoseconds, overflow) = UInt64(clamping: time.milliseconds).multipliedReportingOverflow(by: 1_000_000)
        return overflow ? .max : nanoseconds &+ skipped
    }
}

extension LeaseTime {
    init(nanoseconds: UInt64) { self.init(milliseconds: Int64(clamping: nanoseconds / 1_000_000)) }
}
