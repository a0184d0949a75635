// Between close members, both followers confirm a read index, and both learn of a commit at once. Asking only a quorum
// would save two of a read's seven wake-ups, but a read would then wait for a heartbeat whenever that follower stalls.
// Telling followers of a commit with the next message would save two of a put's wake-ups, but would delay their
// watchers.

import MoonraftBase
import MoonraftRaftCore

/// Decides how many messages a member spends to save round trips. Between close members, the CPU time of these messages
/// costs more than they save. The measurements affect only speed, so they may be wrong.
struct Pipelining: Equatable {
    /// A busy member begins about one read index round in this time.
    private static let roundInterval = Duration.microseconds(500)
    private static let maxReadDepth = 32
    /// The round trip from which a member counts as distant.
    private static let distance = Duration.milliseconds(1)

    /// See ``ReadIndexQueue/depth``.
    let readDepth: Int
    let offersCommits: Bool

    /// - Parameters:
    ///   - roundTrips: to the other voters that are connected.
    ///   - voters: the number of all voters.
    ///   - commitTime: how long this leader's entries take to commit now.
    init(roundTrips: [Duration], voters: Int, commitTime: Duration) {
        let farthest = roundTrips.max() ?? .zero
        let quorum = roundTrips.sorted().prefix(voters / 2).last ?? .zero
        readDepth = min(1 + Int(farthest / Self.roundInterval), Self.maxReadDepth)
        // Reads wait for offered entries. That costs them little only if a commit takes not much longer than their own
        // round, which is not so with slow disks or full links.
        offersCommits = quorum >= Self.distance && commitTime < quorum * 3 / 2
    }

    /// Sets what Raft sends.
    func configure(_ policy: inout ReplicationPolicy, allowsOffers: Bool) {
        policy.overlapsReadRounds = readDepth > 1
        policy.offersCommits = allowsOffers && offersCommits
    }
}
