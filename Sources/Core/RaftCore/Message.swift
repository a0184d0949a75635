import MoonraftBase

/// A message between members.
///
/// The network may lose, repeat, delay and reorder messages. The host must have authenticated the sender and
/// checked the cluster id; Raft checks everything else.
package struct Message: Sendable, Equatable {
    package var from: MemberID
    package var to: MemberID
    /// The sender's term. For a pre-vote request and its grant: the term that the candidate would start.
    package var term: Term
    package var body: Body

    package init(from: MemberID, to: MemberID, term: Term, body: Body) {
        self.from = from
        self.to = to
        self.term = term
        self.body = body
    }

    /// The kinds of messages.
    package enum Body: Sendable, Equatable {
        case voteRequest(VoteRequest)
        case voteResponse(VoteResponse)
        case append(AppendRequest)
        case appendResponse(AppendResponse)
        /// `commit` never exceeds what the receiver is known to have. `round` numbers the leader's heartbeats within
        /// its term, for read requests. Round 0 needs no response; it only sends the commit index early, before the
        /// next regular heartbeat.
        case heartbeat(commit: LogIndex, round: UInt64)
        case heartbeatResponse(round: UInt64)
        /// The entry of this term at `index` is committed. The receiver may lack it. There is no response.
        case committed(index: LogIndex)
        /// The appends up to `index` have arrived, and wait for the disk. A crash can still lose them.
        case received(index: LogIndex)
        /// Accompanies the state machine's data, which the host streams separately. The receiving host steps this
        /// message once all data has arrived.
        case snapshot(SnapshotMetadata)
        /// The response to a leader of an older term, so that it steps down.
        case newerTerm
        /// The leader transfers leadership: start an election at once (thesis 3.10).
        case timeoutNow
        /// A follower asks the leader for a read index. `id` is the follower's own number.
        case readRequest(id: UInt64)
        case readResponse(id: UInt64, index: LogIndex)
        /// The leader's entries up to `index` are committed as soon as they are durable at the receiver.
        case commitOffer(index: LogIndex)
    }

    /// The commit point of a request for a vote, or of its response.
    package var commitPoint: CommitPoint? {
        switch body {
        case .voteRequest(let request): request.known
        case .voteResponse(let response): response.known
        default: nil
        }
    }

    /// The same message from a sender that knows of no commit.
    package var withoutCommitPoint: Message {
        var message = self
        switch body {
        case .voteRequest(var request):
            request.known = CommitPoint(index: 0, term: 0)
            message.body = .voteRequest(request)
        case .voteResponse(var response):
            response.known = CommitPoint(index: 0, term: 0)
            message.body = .voteResponse(response)
        default: break
        }
        return message
    }

    /// The last committed entry that the sender knows. It is sent with votes.
    ///
    /// A receiver that has exactly this entry may treat it as committed. It may need this to learn that a
    /// membership change has taken effect. Otherwise it could depend on members that are gone and never win an
    /// election, while the members that know better may be unable to lead (etcd issue 12359).
    package struct CommitPoint: Sendable, Equatable {
        package var index: LogIndex
        package var term: Term

        package init(index: LogIndex, term: Term) {
            self.index = index
            self.term = term
        }
    }

    /// A candidate asks for a vote.
    package struct VoteRequest: Sendable, Equatable {
        /// Whether the candidate only asks if it would get the vote.
        package var isPreVote: Bool
        /// Whether the leader requested this election, or a majority suspects it. Members that are in contact with the leader
        /// then respond, too.
        package var isTransfer: Bool
        package var lastIndex: LogIndex
        package var lastTerm: Term
        package var known: CommitPoint

        /// Makes the request of a candidate whose log ends at `(lastIndex, lastTerm)`.
        package init(
            isPreVote: Bool, isTransfer: Bool, lastIndex: LogIndex, lastTerm: Term,
            known: CommitPoint
        ) {
            self.known = known
            self.isPreVote = isPreVote
            self.isTransfer = isTransfer
            self.lastIndex = lastIndex
            self.lastTerm = lastTerm
        }
    }

    /// The response to a `VoteRequest`.
    package struct VoteResponse: Sendable, Equatable {
        package var isPreVote: Bool
        package var isGranted: Bool
        package var known: CommitPoint

        package init(isPreVote: Bool, isGranted: Bool, known: CommitPoint) {
            self.known = known
            self.isPreVote = isPreVote
            self.isGranted = isGranted
        }
    }

    /// Entries that follow the entry at `(previousIndex, previousTerm)`.
    package struct AppendRequest: Sendable, Equatable {
        package var previousIndex: LogIndex
        package var previousTerm: Term
        package var commit: LogIndex
        package var entries: [Entry]

        /// Makes a request. Without entries it only probes the receiver's log and sends the commit index.
        package init(
            previousIndex: LogIndex, previousTerm: Term, commit: LogIndex, entries: [Entry]
        ) {
            self.previousIndex = previousIndex
            self.previousTerm = previousTerm
            self.commit = commit
            self.entries = entries
        }
    }

    /// The response to an `AppendRequest` or a snapshot.
    package enum AppendResponse: Sendable, Equatable {
        /// The log matches the leader's up to `match`, durably.
        case accepted(match: LogIndex)
        /// The logs do not match at `previous`. They can match at `hintIndex` at most, where the receiver's entry
        /// has term `hintTerm`.
        case rejected(previous: LogIndex, hintIndex: LogIndex, hintTerm: Term)
    }
}

extension Message {
    /// Whether a correct member could have sent these numbers, whatever its state.
    var isWellFormed: Bool {
        guard (1...RaftLog.maxTerm).contains(term) else { return false }
        let maxIndex = RaftLog.maxIndex
        switch body {
        case .voteRequest(let request):
            return request.lastIndex <= maxIndex && request.lastTerm <= term
                && request.known.index <= request.lastIndex
        case .voteResponse(let response):
            return response.known.index <= maxIndex
        case .append(let request):
            return request.previousTerm <= term && request.commit <= maxIndex
                && RaftLog.continues(
                    request.entries, index: request.previousIndex, term: request.previousTerm)
                && (request.entries.last?.term ?? 0) <= term
        case .appendResponse(.accepted(let match)):
            return match <= maxIndex
        case .appendResponse(.rejected(let previous, let hintIndex, let hintTerm)):
            return previous <= maxIndex && hintIndex <= maxIndex && hintTerm <= term
        case .heartbeat(let commit, _):
            return commit <= maxIndex
        case .snapshot(let metadata):
            return (1...maxIndex).contains(metadata.index)
                && (1...term).contains(metadata.term)
                && metadata.confState.isWellFormed && !metadata.confState.voters.isEmpty
        case .readResponse(_, let index), .commitOffer(let index):
            return index <= maxIndex
        case .heartbeatResponse, .newerTerm, .timeoutNow, .readRequest, .committed, .received:
            return true
        }
    }
}

/// Everything that waits to be handed out, except log entries and hard state.
struct Outbox: Sendable {
    var messages: [Message] = []
    var readStates: [ReadState] = []
    var abandonedReads: [UInt64] = []
    var reportedSoftState = SoftState(role: .follower, term: 0, leader: nil)
    /// Whether the leader may have to send appends or heartbeats. They are created when the `Ready` is taken, so
    /// everything proposed until then shares a message.
    var isReplicationDue = false

    var hasContent: Bool {
        isReplicationDue || !messages.isEmpty || !readStates.isEmpty || !abandonedReads.isEmpty
    }
}
