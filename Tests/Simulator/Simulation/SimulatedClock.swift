/// The monotonic clock and the wall clock of one process, as functions of the simulation's time.
struct SimulatedClock {
    /// The true time since 1970 at the start of a run, which is in 2027.
    static let startOfRun = 1_800_000_000 * second

    /// The monotonic clock's value at the start of the run.
    let origin: Nanoseconds
    /// 1,000 for a monotonic clock that is exact.
    let ratePerMille: UInt64
    let maxWallClockError: Nanoseconds
    /// The wall clock steps forwards or backwards this often.
    let stepInterval: Nanoseconds

    func uptime(at time: Nanoseconds) -> Nanoseconds { origin + time * ratePerMille / 1_000 }

    /// The first time at which the monotonic clock has reached `uptime`.
    func time(ofUptime uptime: Nanoseconds) -> Nanoseconds {
        ((uptime - origin) * 1_000 + ratePerMille - 1) / ratePerMille
    }

    /// The time since 1970 that the wall clock shows.
    func wallClock(at time: Nanoseconds) -> Nanoseconds {
        var random = SimulationRandom(seed: origin + time / stepInterval)
        return Self.startOfRun + time - maxWallClockError + random.within(0...2 * maxWallClockError)
    }
}
