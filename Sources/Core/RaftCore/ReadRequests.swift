import DequeModule
import MoonraftBase

/// The read requests of one member, as leader or as follower. RaftCore+Reads.swift explains the rounds.
struct ReadRequests: Sendable {
    /// A read that waits on the leader.
    struct Pending: Sendable {
        /// The follower that asked; nil for the leader's own read.
        var origin: MemberID?
        /// The host's context or the follower's number.
        var context: UInt64
        var index: LogIndex
        var round: UInt64
    }

    /// Reads that are sent to the leader in one request.
    struct Forwarded: Sendable {
        var id: UInt64
        var contexts: [UInt64]
    }

    /// The round of the last heartbeats that were sent or are being prepared.
    private(set) var round: UInt64 = 0
    /// The next `Ready` must contain heartbeats, because reads wait for a round that has not begun.
    var isRoundDue = false
    /// Heartbeats must be sent even if a round is in flight, because that round may be lost.
    var isHeartbeatDue = false
    /// In order of arrival, so the rounds never decrease.
    var pending: Deque<Pending> = []
    /// Reads that arrived before the leader had committed an entry of its term. Their index and round are not set.
    var deferred: [Pending] = []
    var forwarded: [Forwarded] = []
    /// Whether more reads can be added to the last element of `forwarded`.
    var isForwardOpen = false
    var nextID: UInt64
    /// The host's contexts in `pending`, `deferred` and `forwarded`. The set is never iterated.
    var contexts: Set<UInt64> = []

    init(firstID: UInt64) { nextID = firstID }

    /// Returns the round to which a new read belongs.
    mutating func joinRound() -> UInt64 {
        isRoundDue = true
        return round + 1
    }

    /// Starts the next round if it is due and returns its number; otherwise returns nil. Responses to the current round
    /// lead back here, so a postponed round is not forgotten.
    mutating func closeRound(mayOverlap: Bool) -> UInt64? {
        let isUnderWay = pending.first.map { $0.round <= round } ?? false
        guard isHeartbeatDue || (isRoundDue && (mayOverlap || !isUnderWay)) else { return nil }
        isRoundDue = false
        isHeartbeatDue = false
        round += 1
        return round
    }
}
