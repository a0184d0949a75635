import MoonraftBase
import MoonraftRaftCore

/// The requests that need a proof that the leader was still the leader after they arrived (thesis 6.4).
///
/// One read index round is in flight at a time, and everything that arrives meanwhile shares the next one. Under load this
/// gives few large rounds; one round per turn cost a cluster twice the CPU per read. etcd does the same
/// (server/etcdserver, linearizableReadLoop).
struct ReadIndexQueue {
    /// The requests for the next round.
    private var queued: [ConfirmableRequest] = []
    /// The requests of the round in flight; empty if there is none.
    private var round: [ConfirmableRequest] = []
    /// Identifies the latest round to Raft, which may still report on earlier ones.
    private var context: UInt64 = 0
    /// The entry that must be applied before the round is served; nil until Raft has confirmed it.
    private var readIndex: LogIndex?

    var queuedCount: Int { queued.count }
    var isRoundDue: Bool { !queued.isEmpty && round.isEmpty }
    var isRoundConfirmed: Bool { readIndex != nil }

    mutating func enqueue(_ request: ConfirmableRequest) { queued.append(request) }

    /// Begins a round for all queued requests, and returns its context.
    mutating func beginRound() -> UInt64 {
        precondition(isRoundDue, "a round of \(queued.count) reads begins while \(round.count) are in flight")
        round = queued
        queued.removeAll(keepingCapacity: true)
        context &+= 1
        return context
    }

    mutating func confirm(_ state: ReadState) {
        if state.context == context, !round.isEmpty { readIndex = state.index }
    }

    /// Ends the round and returns its requests if they may be served now.
    mutating func takeReadable(appliedIndex: LogIndex) -> [ConfirmableRequest] {
        guard let readIndex, readIndex <= appliedIndex else { return [] }
        return endRound()
    }

    /// Ends a round that Raft will not confirm, and returns its requests unless it has ended before.
    mutating func abandon(_ context: UInt64) -> [ConfirmableRequest] { context == self.context ? endRound() : [] }

    /// Removes the requests that arrived before `deadline`. A round expires as a whole, with its first request.
    mutating func expire(before deadline: Instant) -> (round: [ConfirmableRequest], queued: [ConfirmableRequest]) {
        func isLate(_ request: ConfirmableRequest) -> Bool { request.since < deadline }
        return (
            round: round.first.map(isLate) == true ? endRound() : [],
            queued: queued.first.map(isLate) == true ? queued.takeAll(where: isLate) : []
        )
    }

    mutating func takeAll() -> [ConfirmableRequest] { endRound() + exchange(&queued, with: []) }

    private mutating func endRound() -> [ConfirmableRequest] {
        readIndex = nil
        return exchange(&round, with: [])
    }
}
