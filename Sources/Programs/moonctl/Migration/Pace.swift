import Glibc

/// Limits the rate of the migration, so that etcd and its disk have time for its clients. The new cluster may well be
/// on the same machines.
struct Pace {
    /// Nil for no limit.
    private let bytesPerSecond: Int64?
    private var due = ContinuousClock.now

    init(bytesPerSecond: Int64?) { self.bytesPerSecond = bytesPerSecond }

    /// Call it after each unit of work. Blocks until the next one may begin.
    mutating func rest(after bytes: Int) {
        guard let bytesPerSecond else { return }
        due += .nanoseconds(Int64(bytes) * 1_000_000_000 / bytesPerSecond)
        let now = ContinuousClock.now
        if due > now { usleep(UInt32(clamping: (due - now).nanoseconds / 1000)) } else { due = now }
    }
}
