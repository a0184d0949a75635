import MoonraftBase

/// Derives this member's `Candidacy` from its measurements. Leaders and followers measure alike, and outside the queues of
/// requests, so their figures can be compared.
struct OwnCandidacy {
    /// The sync time is the median of the last samples. The host takes about one in a second.
    static let maxSyncSamples = 9
    static let minSyncSamples = 5

    var priority: Int
    private var syncTimes: [Duration] = []
    private var held: (candidacy: Candidacy, until: Instant)?
    private(set) var current = Candidacy()

    init(priority: Int) {
        self.priority = priority
        current.priority = priority
    }

    mutating func measured(syncTime: Duration) { syncTimes = syncTimes.suffix(Self.maxSyncSamples - 1) + [syncTime] }

    /// As a follower, this member will claim no better times than now. If the leader's work has made it slow, its successor
    /// will be as slow, and must not hand back.
    mutating func holdTimes(until end: Instant) { held = (current, end) }

    /// - Parameter roundTrips: one for each other voter; nil if it is not reached.
    mutating func update(roundTrips: [Duration?], isLeader: Bool, now: Instant) {
        var roundTrip = Self.quorumRoundTrip(roundTrips)
        var syncTime = syncTimes.count < Self.minSyncSamples ? nil : syncTimes.sorted()[(syncTimes.count - 1) / 2]
        if let held, now < held.until, !isLeader {
            roundTrip = roundTrip.map { max($0, held.candidacy.quorumRoundTrip ?? .zero) }
            syncTime = syncTime.map { max($0, held.candidacy.syncTime ?? .zero) }
        }
        current.priority = priority
        current.reachedVoters = roundTrips.count { $0 != nil }
        if Self.differs(roundTrip, from: current.quorumRoundTrip) { current.quorumRoundTrip = roundTrip }
        if Self.differs(syncTime, from: current.syncTime) { current.syncTime = syncTime }
    }

    /// The commit time by the latest samples alone. `current` needs several samples to show that this member has become slow.
    func latestCommitTime(roundTrips: [Duration?]) -> Duration {
        (syncTimes.last ?? .zero) + (Self.quorumRoundTrip(roundTrips) ?? .zero)
    }

    private static func quorumRoundTrip(_ roundTrips: [Duration?]) -> Duration? {
        // This member is the nearest one of its quorum.
        ([.zero] + roundTrips.compactMap { $0 }.sorted()).dropFirst((roundTrips.count + 1) / 2).first
    }

    /// Each change costs a Hello to every peer, so noise does not count.
    private static func differs(_ new: Duration?, from old: Duration?) -> Bool {
        guard let new, let old else { return new != old }
        return max(new, old) > min(new, old) * 9 / 8 + .milliseconds(1)
    }
}
