import DequeModule
import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// Follows the requests of this member from their arrival to their outcome. Each is in exactly one of five places:
/// `queued`, `appended`, `uncertain`, `tagged` or `parked`. The caller must respond to every request that it takes out.
///
/// A command is appended by one leader in one term. It is proposed again only when its first entry can never be
/// applied; otherwise it could take effect twice. There are three proofs of that:
/// - The leader says that it did not append the command.
/// - Another entry is applied at the same index.
/// - An entry of a later term is applied here. The later leader's log held every committed entry of earlier terms
///   before its own first entry (leader completeness, thesis 3.6.3), so an earlier entry that has not been applied
///   by now never will be.
///
/// Until then the outcome is unknown. If the request times out first, the client gets a timeout error.
///
/// A command whose client has given up is never sent again (``ResponseWaiter/isAbandoned(at:)``).
struct ProposalTracker {
    /// So many commands are repeated on a new connection, well below the size of its queue. Older ones have probably arrived.
    static let maxRepeatedCommands = 2048

    /// Commands of this turn, to be proposed or forwarded as one batch.
    private var queued: [QueuedProposal] = []
    /// This leader's own proposals, by index.
    private var appended = WaiterQueue()
    /// Proposals of an earlier leadership of this member. This log now has another entry at their index, but another member
    /// may still hold and commit theirs.
    private var uncertain: [WaiterQueue.Slot] = []
    /// Requests that were sent to the leader of a term, and membership changes in progress, by their number in this run.
    private var tagged: [UInt64: (request: WaitingRequest, term: Term)] = [:]
    /// The same numbers in ascending order, to find the oldest. Numbers that are no longer in `tagged` are skipped.
    private var taggedOrder: Deque<UInt64> = []
    /// Requests that wait for a leader, in order of arrival.
    private var parked: [WaitingRequest] = []

    /// The tag that ``track(_:term:)`` gives to the next request.
    private(set) var nextTag: EntryTag
    /// The term of the last applied entry.
    private var appliedTerm: Term
    /// The last term in which queries to earlier leaders were withdrawn.
    private var queriesTerm: Term = 0
    private var leaderLostAt: Instant = .distantPast
    private var backoff: (term: Term, until: Instant) = (0, .distantPast)

    init(run: UInt64, appliedTerm: Term) {
        nextTag = EntryTag(run: run, number: 1)
        self.appliedTerm = appliedTerm
    }

    /// Requests that wait for an entry, for a leader or for the leader's response.
    @inline(__always) var count: Int { appended.count + uncertain.count + tagged.count + parked.count }

    // MARK: On the way to the log

    var hasQueued: Bool { !queued.isEmpty }

    mutating func enqueue(_ proposal: QueuedProposal) { queued.append(proposal) }

    mutating func takeQueued() -> [QueuedProposal] {
        defer { queued.removeAll(keepingCapacity: true) }
        return queued
    }

    /// Records the entries that this leader has appended for its own proposals.
    mutating func track(_ batch: [QueuedProposal], at indexes: Range<LogIndex>, term: Term) {
        assert(batch.count == indexes.count, "\(batch.count) proposals have become the entries \(indexes)")
        assert(term >= appliedTerm, "a leader of term \(term) has applied term \(appliedTerm)")
        var index = indexes.lowerBound
        if appended.lastIndex >= index {
            var replaced: [WaiterQueue.Slot] = []
            appended.removeLast(from: index) { replaced.append($0) }
            uncertain += replaced.reversed()
        }
        for proposal in batch {
            appended.append(index: index, term: term, proposal)
            index += 1
        }
    }

    /// Records a request that the leader of `term` gets with the returned tag.
    @discardableResult
    mutating func track(_ request: WaitingRequest, term: Term) -> EntryTag {
        assert(!request.isRead, "request \(nextTag.number) is a read, which only Raft forwards")
        defer { nextTag.number += 1 }
        tagged[nextTag.number] = (request, term)
        taggedOrder.append(nextTag.number)
        return nextTag
    }

    /// Handles a leader's response, and returns the requests that it completes.
    ///
    /// - Parameter retryAt: when the leader of `term` may get a request again that it has returned.
    mutating func receive(_ response: PeerResponse, term: Term, retryAt: Instant) -> [WaitingRequest] {
        var completed: [WaitingRequest] = []
        for number in openNumbers(of: response) {
            guard let sent = tagged.removeValue(forKey: number) else { continue }
            switch (sent.request, response.body) {
            case (_, .rejected(.leaderChanged)):
                // The receiver is no longer the leader or is transferring leadership, and its successor is not known yet. Or
                // it has postponed a write because of its quota.
                if sent.term == term { backOff(term: term, until: retryAt) }
                park(sent.request)
            case (_, .rejected), (.query(.renew, _), .leaseRenewed), (.query(.timeToLive, _), .leaseTimeToLive):
                completed.append(sent.request)
            default:
                // The response does not match the request. No correct leader sends this. Keep waiting.
                tagged[number] = sent
            }
        }
        return completed
    }

    /// Parks the open queries, and returns copies of the commands that the last connection to the leader may have lost.
    ///
    /// A copy keeps its number, so the leader accepts it at most once. Each has a message of its own, because the leader
    /// ignores a message if it knows any of its numbers.
    mutating func reconnected(from own: MemberID, to leader: MemberID, term: Term, now: Instant) -> [PeerMessage] {
        for query in takeTagged(where: { request, _ in request.isQuery }) { park(query) }
        return tagged.keys.sorted().suffix(Self.maxRepeatedCommands).compactMap { number in
            guard let sent = tagged[number], sent.term == term, case .proposal(let queued) = sent.request,
                !queued.isAbandoned(at: now)
            else { return nil }
            let entry = Command.tagged(queued.proposal.entry, tag: EntryTag(run: nextTag.run, number: number).bytes)
            return .request(
                PeerRequest(
                    from: own, to: leader, term: term, run: nextTag.run, number: number, body: .propose([entry])))
        }
    }

    /// The numbers in a response whose requests may still wait.
    func openNumbers(of response: PeerResponse) -> Range<UInt64> {
        guard response.run == nextTag.run, response.number < nextTag.number,
            response.count <= nextTag.number - response.number,
            let oldest = taggedOrder.first
        else { return 0..<0 }
        return (response.number..<response.number + response.count).clamped(to: oldest..<nextTag.number)
    }

    // MARK: Waiting for a leader

    var hasParked: Bool { !parked.isEmpty }

    mutating func park(_ request: WaitingRequest) { parked.append(request) }

    /// Keeps a request for the next leader when its entry does not exist or will never be applied. Commands of the core are
    /// dropped: the next leader creates its own, and a conclusion from one leader's clock (for example that a lease has
    /// expired) must not be carried out by another.
    mutating func retry(_ request: WaitingRequest) {
        if case .proposal(let queued) = request, queued.proposal.waiter == nil { return }
        park(request)
    }

    /// Keeps the parked requests from a leader that has just returned some. Otherwise both members would be busy with
    /// rejections until a new leader or space is found.
    mutating func backOff(term: Term, until: Instant) { backoff = (term, until) }

    /// The parked requests, if the leader of `term` may get them now.
    mutating func resume(term: Term, now: Instant) -> [WaitingRequest] {
        backoff.term == term && now < backoff.until ? [] : takeParked()
    }

    /// Parks the queries that earlier leaders did not respond to. Once per term is enough, because every new request names
    /// the current term.
    mutating func withdrawQueries(before term: Term) {
        guard queriesTerm < term else { return }
        queriesTerm = term
        for query in takeTagged(where: { $0.isQuery && $1 < term }) { park(query) }
    }

    mutating func leaderLost(now: Instant) { leaderLostAt = now }

    func hasLostLeader(since time: Instant) -> Bool { leaderLostAt > time }

    // MARK: Applied entries

    /// Call it before each entry is applied.
    @inline(__always) mutating func willApply(term: Term) {
        if term > appliedTerm { retryRequests(before: term) }
    }

    private mutating func retryRequests(before term: Term) {
        appliedTerm = term
        // Collect in the order of proposal. Entries of this member's own terms are still in its log. An entry that
        // replaces them will be applied too, but perhaps much later.
        var slots = uncertain.takeAll { $0.term < term }
        appended.removeAll { slots.append($0) }
        for slot in slots {
            if slot.term < term {
                retry(.proposal(slot.proposal))
            } else {
                appended.append(index: slot.index, term: slot.term, slot.proposal)
            }
        }
        for request in takeTagged(where: { !$0.isQuery && $1 < term }) { retry(request) }
    }

    /// Whether an entry may be a proposal of this member. A forwarded one has the tag of its member; a leader's has none.
    @inline(__always) func mayAwait(_ tag: EntryTag?) -> Bool {
        if let tag { tag.run == nextTag.run } else { appended.count + uncertain.count > 0 }
    }

    /// The proposal of this member that became the applied entry.
    mutating func takeProposal(index: LogIndex, term: Term, tag: EntryTag?) -> QueuedProposal? {
        let own = takeOwn(index: index, term: term)
        if let tag, case .proposal(let forwarded)? = take(tag) { return forwarded }
        return own
    }

    /// The client of this member that waits for the applied membership change.
    mutating func takeChange(index: LogIndex, term: Term, tag: EntryTag?) -> (any ResponseWaiter<[Member]>)? {
        // The change may have replaced a proposal.
        _ = takeOwn(index: index, term: term)
        guard let tag, case .changes(_, let waiter, _)? = take(tag) else { return nil }
        return waiter
    }

    /// The proposal from this member's own leadership, current or past, that became this entry.
    private mutating func takeOwn(index: LogIndex, term: Term) -> QueuedProposal? {
        assert(term <= appliedTerm, "entry \(index) of term \(term) is applied in term \(appliedTerm)")
        var lost: [QueuedProposal] = []
        let own = appended.take(index: index, term: term) { lost.append($0) }
        for proposal in lost { retry(.proposal(proposal)) }
        if let own { return own }
        guard let position = uncertain.firstIndex(where: { $0.index == index && $0.term == term }) else { return nil }
        return uncertain.remove(at: position).proposal
    }

    private mutating func take(_ tag: EntryTag) -> WaitingRequest? {
        tag.run == nextTag.run ? tagged.removeValue(forKey: tag.number)?.request : nil
    }

    // MARK: Giving up

    /// Removes the requests whose entries the snapshot may cover. They can neither learn their outcome nor be repeated.
    mutating func snapshotInstalled(term: Term) -> [WaitingRequest] {
        appliedTerm = max(appliedTerm, term)
        var changes = takeTagged { request, _ in !request.isQuery }
        let forwarded = changes.takeAll(where: \.isProposal)
        return changes + takeAllOwn() + forwarded
    }

    /// Removes the requests that arrived before `deadline` and went to a leader. They may still take effect.
    mutating func expireInFlight(before deadline: Instant) -> [WaitingRequest] {
        var expired: [WaitingRequest] = []
        appended.expire(before: deadline) { expired.append(.proposal($0)) }
        expired += uncertain.takeAll { $0.proposal.since < deadline }.map { .proposal($0.proposal) }
        while let number = taggedOrder.first {
            if let request = tagged[number]?.request {
                if request.since >= deadline { break }
                tagged[number] = nil
                expired.append(request)
            }
            taggedOrder.removeFirst()
        }
        precondition(
            tagged.count <= taggedOrder.count, "only \(taggedOrder.count) of \(tagged.count) requests can expire")
        return expired
    }

    mutating func expireParked(before deadline: Instant) -> [WaitingRequest] { parked.takeAll { $0.since < deadline } }

    mutating func takeInFlight() -> [WaitingRequest] { takeAllOwn() + takeTagged { _, _ in true } }

    mutating func takeParked() -> [WaitingRequest] { exchange(&parked, with: []) }

    private mutating func takeAllOwn() -> [WaitingRequest] {
        var slots: [WaiterQueue.Slot] = []
        appended.removeAll { slots.append($0) }
        slots += exchange(&uncertain, with: [])
        return slots.map { .proposal($0.proposal) }
    }

    /// Removes and returns tagged requests in the order of their numbers.
    private mutating func takeTagged(where condition: (WaitingRequest, Term) -> Bool) -> [WaitingRequest] {
        let numbers = tagged.filter { condition($0.value.request, $0.value.term) }.keys.sorted()
        return numbers.compactMap { tagged.removeValue(forKey: $0)?.request }
    }
}

extension Entry {
    /// Whether a member may apply this committed command before it is durable in its own log. The others are rare. They change
    /// files outside the backend's commits, or decide what the data directory is and which release can read it.
    var mayApplyEarly: Bool {
        switch Command.kind(of: data) {
        case .put, .deleteRange, .txn, .compact, .leaseGrant, .leaseRevoke, .leaseCheckpoint, .alarm, .clusterVersion,
            .authEnable, .authDisable, .userAdd, .userDelete, .userChangePassword, .userGrantRole, .userRevokeRole,
            .roleAdd, .roleDelete, .roleGrantPermission, .roleRevokePermission, .authenticate, .pluginLogin,
            .pluginChunk, .pluginSet, nil:
            true
        case .memberUpdate, .memberURLs, .pluginActivate, .pluginVote, .pluginConclude, .importData, .beginLineage,
            .raiseFeatureLevel, .concede, .record, .initialUsers:
            false
        }
    }
}

// Between close members, both followers confirm a read index, and both learn of a commit at once. Asking only a quorum
// would save two of a read's seven wake-ups, but a read would then wait for a heartbeat whenever that follower stalls.
// Telling followers of a commit with the next message would save two of a put's wake-ups, but would delay their
// watchers.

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
