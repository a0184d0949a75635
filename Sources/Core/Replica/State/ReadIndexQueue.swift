import MoonraftBase
import MoonraftRaftCore

/// The requests that need a proof that the leader was still the leader after they arrived (thesis 6.4).
///
/// Between close members, one read index round is in flight at a time, and everything that arrives meanwhile shares the next
/// one. Under load this gives few large rounds; one round per turn costs twice the CPU time per read. etcd does the same
/// (server/etcdserver, linearizableReadLoop). Between distant members, rounds overlap.
///
/// Reads can wait for an offered entry as long as a disk hangs, and a lease would expire meanwhile. So queries about leases
/// leave their round when it is confirmed, and get a round of their own if reads hold all others.
struct ReadIndexQueue {
    private struct Round {
        /// Identifies the round to Raft, which may still report on rounds that have ended.
        let context: UInt64
        var requests: [ConfirmableRequest]
        /// The entry that must be applied before the round is served; nil until Raft has confirmed it.
        var readIndex: LogIndex?
    }

    /// This many rounds may be in flight, however small they are.
    var depth = 1
    /// The requests for the next round.
    private var queued: [ConfirmableRequest] = []
    private var hasQueuedQuery = false
    /// The rounds in flight, oldest first.
    private var rounds: [Round] = []
    /// Confirmed queries, and the entries that they wait for. Their senders limit their number.
    private var confirmed: [(request: ConfirmableRequest, readIndex: LogIndex)] = []
    private var lastContext: UInt64 = 0

    var queuedCount: Int { queued.count }
    var hasConfirmed: Bool { !confirmed.isEmpty || rounds.contains { $0.readIndex != nil } }

    var isRoundDue: Bool { hasRoomForRound || (hasQueuedQuery && rounds.allSatisfy { $0.readIndex != nil }) }

    /// A burst could use up all rounds at once, and later reads would then wait for a whole round trip. So up to `depth - 1`
    /// further rounds begin when they are larger than the average one. That spreads the rounds without a timer.
    private var hasRoomForRound: Bool {
        if queued.isEmpty || rounds.count >= 2 * depth - 1 { return false }
        return rounds.count < depth || queued.count * depth > rounds.reduce(0) { $0 + $1.requests.count }
    }

    mutating func enqueue(_ request: ConfirmableRequest) {
        if request.query != nil { hasQueuedQuery = true }
        queued.append(request)
    }

    mutating func enqueue(_ request: ConfirmableRequest, confirmedAt readIndex: LogIndex) {
        confirmed.append((request, readIndex))
    }

    /// Begins a round for all queued requests or only for the queries, and returns its context.
    mutating func beginRound() -> UInt64 {
        precondition(isRoundDue, "a round of \(queued.count) reads begins while \(rounds.count) rounds are in flight")
        lastContext &+= 1
        hasQueuedQuery = false
        if hasRoomForRound {
            rounds.append(Round(context: lastContext, requests: queued))
            queued.removeAll(keepingCapacity: true)
        } else {
            rounds.append(Round(context: lastContext, requests: queued.takeAll { $0.query != nil }))
        }
        return lastContext
    }

    /// Records the read index of a round, and removes its queries.
    @discardableResult
    mutating func confirm(_ state: ReadState) -> [(query: LeaderQuery, since: Instant)] {
        guard let position = rounds.firstIndex(where: { $0.context == state.context }) else { return [] }
        rounds[position].readIndex = state.index
        let queries = rounds[position].requests.compactMap { request in request.query.map { ($0, request.since) } }
        if !queries.isEmpty { rounds[position].requests.removeAll { $0.query != nil } }
        if rounds[position].requests.isEmpty { rounds.remove(at: position) }
        return queries
    }

    /// Removes the requests that may be served now.
    mutating func takeReadable(appliedIndex: LogIndex) -> [ConfirmableRequest] {
        takeConfirmed { $0 <= appliedIndex }
    }

    /// Removes the requests that wait for entries which the next leader may not have.
    mutating func takeWaiting(beyond commitIndex: LogIndex) -> [ConfirmableRequest] {
        takeConfirmed { $0 > commitIndex }
    }

    /// Ends a round that Raft will not confirm, and returns its requests unless it has ended before.
    mutating func abandon(_ context: UInt64) -> [ConfirmableRequest] { endRounds { $0.context == context } }

    /// Removes the requests that arrived before `deadline`. A round expires as a whole, with its first request.
    mutating func expire(before deadline: Instant) -> (round: [ConfirmableRequest], queued: [ConfirmableRequest]) {
        func isLate(_ request: ConfirmableRequest) -> Bool { request.since < deadline }
        defer { hasQueuedQuery = hasQueuedQuery && queued.contains { $0.query != nil } }
        return (
            round: endRounds { isLate($0.requests[0]) } + confirmed.takeAll { isLate($0.request) }.map(\.request),
            queued: queued.first.map(isLate) == true ? queued.takeAll(where: isLate) : []
        )
    }

    mutating func takeAll() -> [ConfirmableRequest] {
        hasQueuedQuery = false
        return takeConfirmed { _ in true } + endRounds { _ in true } + exchange(&queued, with: [])
    }

    private mutating func takeConfirmed(where isTaken: (LogIndex) -> Bool) -> [ConfirmableRequest] {
        let requests = endRounds { $0.readIndex.map(isTaken) ?? false }
        return confirmed.isEmpty ? requests : requests + confirmed.takeAll { isTaken($0.readIndex) }.map(\.request)
    }

    private mutating func endRounds(where hasEnded: (Round) -> Bool) -> [ConfirmableRequest] {
        var requests: [ConfirmableRequest] = []
        while let position = rounds.firstIndex(where: hasEnded) {
            let ended = rounds.remove(at: position).requests
            // The usual single round needs no copy.
            if requests.isEmpty { requests = ended } else { requests += ended }
        }
        return requests
    }
}

extension ConfirmableRequest {
    fileprivate var query: LeaderQuery? { if case .query(let query) = kind { query } else { nil } }
}
