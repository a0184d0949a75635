// Linearizable reads without log entries (thesis 6.4).
//
// When a read arrives, the leader records the highest index that any member may have committed, which includes its commit
// offers. It must then confirm that it was still the leader at that moment.
//
// The leader numbers its heartbeats in rounds, and a read belongs to the next round that is sent. Once a quorum has
// acknowledged that round or a later one, no other leader can have committed anything before the read arrived. A
// response names its round and only counts in its own term. A response to an earlier round can therefore never count
// for a later one, however long it was in flight and whatever numbers the host uses for its requests.
//
// A follower sends its read request after its reads arrived, in the leader's term. The request therefore also counts as
// the follower's response to a round. If leader and follower form a quorum, as in a cluster of three, no round is
// needed. Suppose a leader of a later term had committed something before the reads arrived. Then it had already been
// elected, with the vote of one of these two members, and that member would have been in the later term.
//
// While reads wait for a round, the next round starts only when that one is confirmed or a heartbeat is due. Reads that
// arrive meanwhile share the next round. Only one such round is therefore in flight at a time, however many reads there
// are. Where members are distant, the host lets rounds overlap instead.
//
// Followers ask the leader once for all reads of one `Ready`, with one number. Repeating the request with the same
// number is harmless, because every response to it contains an index that was recorded after the reads arrived. For the
// same reason, a response also covers all reads with lower numbers, so only the last request needs to be repeated. The
// numbers start at a random value in each run, so a response for an earlier run matches no request.

import DequeModule
import MoonraftBase

extension RaftCore {
    /// The read index for a request that `follower` has sent in this term; nil if that request needs a round.
    package func readIndex(confirmedBy follower: MemberID) -> LogIndex? {
        hasCommittedInTerm && isQuorum(with: follower) ? maxCommitIndex : nil
    }

    /// Requests an index for a linearizable read. A read that is served after this index has been applied sees every
    /// write that was acknowledged before this call. The response comes in `Ready.readStates`. If the leader changes,
    /// the context comes back in `Ready.abandonedReads`. The index need not be committed yet, and the log of the next
    /// leader may never reach it.
    ///
    /// This depends only on the leader's authority, never on a clock.
    package mutating func readIndex(context: UInt64) throws(ReadIndexError) {
        guard role == .leader || leader != nil else { throw .noLeader }
        if isSoleVoter, hasCommittedInTerm {
            outbox.readStates.append(ReadState(context: context, index: commitIndex))
            return
        }
        guard !reads.contexts.contains(context) else { throw .duplicateContext }
        guard reads.contexts.count < configuration.maxPendingReads else { throw .tooManyPending }
        reads.contexts.insert(context)
        if role == .leader {
            enqueueRead(origin: nil, context: context)
        } else {
            forwardRead(context)
        }
    }

    /// Handles a follower's read request.
    mutating func handleReadRequest(id request: UInt64, from peer: MemberID) throws(StepError) {
        guard role == .leader else { return }
        guard position(of: peer) != nil else { throw .unknownPeer(peer) }
        // Above the limit the request is dropped, and the follower repeats it.
        guard reads.pending.count + reads.deferred.count < configuration.maxPendingReads else {
            return
        }
        enqueueRead(origin: peer, context: request)
    }

    /// Handles the leader's response. It also covers all earlier requests.
    mutating func handleReadResponse(id response: UInt64, index: LogIndex) throws(StepError) {
        guard role == .follower,
            let position = reads.forwarded.firstIndex(where: { $0.id == response })
        else { return }
        // A read index is an entry of the leader's term. If this member has committed another one, its data is not the leader's.
        try checkAgreesWithCommitted(index: index, term: term)
        for answered in reads.forwarded[...position] {
            for context in answered.contexts {
                reads.contexts.remove(context)
                outbox.readStates.append(ReadState(context: context, index: index))
            }
        }
        reads.forwarded.removeSubrange(...position)
        if reads.forwarded.isEmpty { reads.isForwardOpen = false }
    }

    /// Repeats the last request, because it or its response may be lost.
    mutating func forwardReadsAgain() {
        guard let leader, role == .follower, let last = reads.forwarded.last else { return }
        reads.isForwardOpen = false
        sendNow(.readRequest(id: last.id), to: leader, term: term)
    }

    /// Completes the reads whose round has been confirmed by a quorum.
    mutating func confirmReads() {
        guard role == .leader, let first = reads.pending.first else { return }
        let own = reads.round + 1
        let id = id
        let progress = progress
        let confirmed = Quorum.reached(confState) { voter in
            voter == id ? own : progress.first { $0.id == voter }?.acknowledgedRound ?? 0
        }
        guard confirmed >= first.round else { return }
        let end = reads.pending.firstIndex { $0.round > confirmed } ?? reads.pending.endIndex
        for read in reads.pending[..<end] {
            if let origin = read.origin {
                sendNow(
                    .readResponse(id: read.context, index: read.index), to: origin, term: term)
            } else {
                reads.contexts.remove(read.context)
                outbox.readStates.append(ReadState(context: read.context, index: read.index))
            }
        }
        reads.pending.removeFirst(end)
    }

    /// Resumes the reads that waited for the first commit of the term. Only now does the leader know how far its
    /// predecessors had committed.
    mutating func startDeferredReads() {
        guard !reads.deferred.isEmpty, hasCommittedInTerm else { return }
        let deferred = reads.deferred
        reads.deferred = []
        for read in deferred { enqueueRead(origin: read.origin, context: read.context) }
    }

    /// Abandons all reads and reports the host's own ones.
    mutating func abandonReads() {
        for read in reads.pending + reads.deferred where read.origin == nil {
            outbox.abandonedReads.append(read.context)
        }
        for read in reads.forwarded { outbox.abandonedReads += read.contexts }
        reads.pending = []
        reads.deferred = []
        reads.forwarded = []
        reads.isForwardOpen = false
        reads.contexts = []
        reads.isRoundDue = false
        reads.isHeartbeatDue = false
    }

    /// Whether this leader and one other member form a quorum.
    private func isQuorum(with other: MemberID) -> Bool {
        let id = id
        return Quorum.reached(confState) { $0 == id || $0 == other ? 1 : 0 } == 1
    }

    private var isSoleVoter: Bool {
        role == .leader && confState.voters == [id] && !confState.isJoint
    }

    private mutating func enqueueRead(origin: MemberID?, context: UInt64) {
        var read = ReadRequests.Pending(origin: origin, context: context, index: 0, round: 0)
        guard hasCommittedInTerm else {
            reads.deferred.append(read)
            return
        }
        if let origin, let index = readIndex(confirmedBy: origin) {
            return sendNow(.readResponse(id: context, index: index), to: origin, term: term)
        }
        read.index = maxCommitIndex
        read.round = reads.joinRound()
        reads.pending.append(read)
        outbox.isReplicationDue = true
        confirmReads()
    }

    private mutating func forwardRead(_ context: UInt64) {
        guard let leader else { return }
        if reads.isForwardOpen, let last = reads.forwarded.indices.last {
            reads.forwarded[last].contexts.append(context)
            return
        }
        reads.forwarded.append(ReadRequests.Forwarded(id: reads.nextID, contexts: [context]))
        reads.isForwardOpen = true
        sendNow(.readRequest(id: reads.nextID), to: leader, term: term)
        reads.nextID &+= 1
    }
}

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
