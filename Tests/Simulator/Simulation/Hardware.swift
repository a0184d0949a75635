/// How the clocks and disks of one run differ between its machines.
struct Hardware {
    private let seed: UInt64
    let slowDisks: SlowDisks
    /// Nil if the disks have no end.
    var volumes: SimulatedVolumes?
    /// A monotonic clock gains or loses at most this many thousandths.
    let maxDriftPerMille: UInt64
    /// A wall clock is wrong by at most this much.
    private let maxWallClockError: Nanoseconds

    /// - Parameter isScripted: whether the run follows a script. Scripts count in election timeouts, and the revision of a
    ///   restore relies on the wall clock.
    init(random: inout SimulationRandom, isScripted: Bool) {
        seed = random.next()
        slowDisks = isScripted || random.chance(850) ? .none : random.pick([.some, .all, .all])
        maxDriftPerMille = random.pick(isScripted ? [0, 1] : [0, 1, 50])
        maxWallClockError = isScripted ? 0 : random.pick([0, 2, 86_400]) * second
    }

    /// Chooses settings with which slow disks can keep up, as their operator would.
    func adapt(_ knobs: inout Knobs) {
        guard slowDisks != .none else { return }
        knobs.requestTimeout = max(knobs.requestTimeout, 6 * maxSyncTime(knobs))
        knobs.clientTimeout = knobs.requestTimeout
        knobs.maxEntriesBytesPerMessage = 1 << 20
        knobs.maxInflightMessages = 256
        // Without it most elections are split, because a candidate stays unknown until its sync has ended.
        knobs.preVote = true
        knobs.catchUpEntries = 1_000
        knobs.faultInterval = max(knobs.faultInterval, 8 * knobs.electionTimeout)
        knobs.operations /= 4
    }

    /// No sync takes longer, except during a fault.
    func maxSyncTime(_ knobs: Knobs) -> Nanoseconds {
        slowDisks == .none ? knobs.syncTime.upperBound * 2 : knobs.electionTimeout * 5 / 2
    }

    /// The speed of a machine's disk. It stays the same throughout the run.
    func disk(at address: Address, _ knobs: Knobs) -> DiskSpeed {
        var random = SimulationRandom(seed: seed ^ address)
        if slowDisks == .all || (slowDisks == .some && random.chance(500)) {
            let longest = random.within(knobs.electionTimeout * 3 / 2...maxSyncTime(knobs))
            return DiskSpeed(syncTime: longest * 4 / 5...longest, commitTime: longest * 4 / 5...longest)
        }
        let percent: UInt64 = random.pick([25, 100, 100, 200])
        func scaled(_ time: ClosedRange<Nanoseconds>) -> ClosedRange<Nanoseconds> {
            time.lowerBound * percent / 100...time.upperBound * percent / 100
        }
        return DiskSpeed(syncTime: scaled(knobs.syncTime), commitTime: scaled(knobs.commitTime))
    }

    /// The clocks of a new process.
    func clock(random: inout SimulationRandom) -> SimulatedClock {
        SimulatedClock(
            origin: random.within(0...1_000 * second),
            ratePerMille: random.within(1_000 - maxDriftPerMille...1_000 + maxDriftPerMille),
            maxWallClockError: maxWallClockError, stepInterval: random.within(second...30 * second))
    }

    var summary: String { "slowDisks=\(slowDisks) drift=\(maxDriftPerMille)" }
}

/// How long a disk needs for a write of the log, and for a job of the backend.
struct DiskSpeed {
    let syncTime: ClosedRange<Nanoseconds>
    let commitTime: ClosedRange<Nanoseconds>
}
