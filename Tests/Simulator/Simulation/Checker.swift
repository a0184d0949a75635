// Checks the guarantees of a cluster while it runs. The checker sees everything that happens in all members at the
// same time, which no member can, and a crash does not erase its memory.
//
// This file checks consensus; Checker+Clients.swift checks the responses to clients.

import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

/// Checks one run. The first violation ends the run.
final class Checker {
    private(set) var failure: String?
    var now: Nanoseconds = 0
    /// A member's clock gains at most this many thousandths, and a lease can end so much earlier.
    var maxDriftPerMille: UInt64 = 0

    // Consensus.
    private var leaders: [Term: MemberID] = [:]
    private var votes: [VoteKey: MemberID] = [:]
    /// The members that got a pre-vote or a `timeoutNow`, by the term that they may begin.
    private var invited: [Term: Set<MemberID>] = [:]
    private var known: [Position: Known] = [:]
    /// The committed entries from `firstCommitted` on. None of them may ever change.
    private var committed: [Committed] = []
    /// The membership with which the leader of each term has made its last commit offer.
    private var offers: [Term: ConfState] = [:]
    static let firstCommitted: LogIndex = 2
    /// The log index of each committed operation.
    private var placed: [UInt64: LogIndex] = [:]
    /// Operations that were reported to clients as never applied.
    private var rejected: [UInt64: NodeError] = [:]
    private var stateHashes: [LogIndex: StateDigest] = [:]
    private var results: [LogIndex: UInt64] = [:]

    // Users and roles.
    /// The commands of clients, by operation, with the caller and the activation of plugins in them.
    var asked: [UInt64: (kind: Operation.Kind, caller: Caller?, activation: UInt64)] = [:]
    private var auth = AuthModel()
    var authors = AuthorModel()
    private var expectations: [LogIndex: AuthModel.Expectation] = [:]

    /// The activation of plugins that is current after the last applied entry.
    private var activation: UInt64 = 0

    // Clients.
    var history = KeyHistory()
    /// The highest revision that any client has seen.
    var acknowledgedRevision: Int64 = 1
    var acknowledgedIndex: LogIndex = 0
    var leases: [Int64: LeaseRecord] = [:]
    /// The operations whose clients have given up, with the last term that had a leader then.
    private var abandoned: [UInt64: Term] = [:]
    var compactRevision: Int64 = -1

    // Statistics.
    var stateHashesCompared = 0
    var readsChecked = 0
    var writesAcknowledged = 0
    /// Commands that members rejected because of their users, once for each member.
    var writesDenied = 0
    var operationsAnswered = 0

    struct VoteKey: Hashable {
        var voter: MemberID
        var term: Term
    }

    struct Position: Hashable {
        var index: LogIndex
        var term: Term
    }

    private struct Known {
        var digest: UInt64
        var previousTerm: Term
        var since: Nanoseconds
        /// The client's operation in the entry.
        var operation: UInt64?
    }

    private struct Committed {
        var term: Term
        var digest: UInt64
    }

    private struct StateDigest {
        var hash: UInt32
        var member: MemberID
    }

    func fail(_ what: @autoclosure () -> String) {
        if failure == nil { failure = what() }
    }

    func require(_ condition: Bool, _ what: @autoclosure () -> String) {
        if !condition { fail(what()) }
    }

    // MARK: Leaders and votes

    /// Checks election safety (thesis 3.6): a term has at most one leader. Also checks leader completeness: the
    /// leader has the last entry that is known to be committed.
    ///
    /// - Parameter memberships: the memberships in effect around the election. The votes must be a majority of one of
    ///   them.
    func becameLeader(_ member: MemberID, term: Term, log: LogMirror, memberships: [ConfState] = []) {
        func isElected(_ voters: [MemberID]) -> Bool {
            voters.isEmpty
                || voters.count { $0 == member || votes[VoteKey(voter: $0, term: term)] == member } > voters.count / 2
        }
        require(
            memberships.isEmpty || memberships.contains { isElected($0.voters) && isElected($0.votersOutgoing) },
            "member \(member) leads term \(term) without a majority of \(memberships)")
        if let other = leaders[term], other != member {
            fail("members \(other) and \(member) lead term \(term)")
        }
        leaders[term] = member
        require(
            log.durableTerm == term && log.durableVote == member,
            "member \(member) leads term \(term), and its own vote is not durable: \(log.durableVote) in term "
                + "\(log.durableTerm)")
        guard let last = committed.last else { return }
        let index = Self.firstCommitted + UInt64(committed.count) - 1
        if last.term > term || index <= log.snapshotIndex { return }
        require(
            log.term(at: index) == last.term,
            "member \(member) leads term \(term) without committed entry \(index) of term \(last.term); its log "
                + "ends at \(log.lastIndex)")
    }

    /// Checks that responses and requests are sent only when the state they depend on is durable (thesis 3.8).
    ///
    /// A response of an earlier term may be sent late. Its state may have been overwritten since, but the response no
    /// longer has an effect.
    func sending(_ message: Message, log: LogMirror, currentTerm: Term, role: Role) {
        func durable(term: Term, _ what: String) {
            require(
                log.durableTerm >= term,
                "member \(message.from) sends \(what) of term \(term), but term \(log.durableTerm) is durable")
        }
        func durable(vote: MemberID, _ what: String) {
            require(
                log.durableTerm > message.term || log.durableVote == vote,
                "member \(message.from) sends \(what) in term \(message.term) to \(message.to), but its durable "
                    + "vote is for \(log.durableVote)")
        }
        switch message.body {
        case .timeoutNow: invited[message.term + 1, default: []].insert(message.to)
        case .voteResponse(let response) where response.isPreVote && response.isGranted:
            invited[message.term, default: []].insert(message.to)
        case .voteRequest(let request) where !request.isPreVote:
            require(
                !request.isTransfer || invited[message.term]?.contains(message.from) == true,
                "member \(message.from) deposes its leader with term \(message.term), but nobody has agreed")
            durable(term: message.term, "a vote request")
            durable(vote: message.from, "a vote request")
            require(
                log.durableLast >= request.lastIndex || currentTerm > message.term || role != .candidate,
                "member \(message.from) asks for votes with entry \(request.lastIndex), durable is "
                    + "\(log.durableLast)")
        case .voteResponse(let response) where !response.isPreVote && response.isGranted:
            durable(term: message.term, "a vote")
            durable(vote: message.to, "a vote")
            let key = VoteKey(voter: message.from, term: message.term)
            if let other = votes[key], other != message.to {
                fail("member \(message.from) votes for \(other) and \(message.to) in term \(message.term)")
            }
            votes[key] = message.to
        case .appendResponse(.accepted(let match)):
            durable(term: message.term, "an append response")
            require(
                log.durableLast >= match || currentTerm > message.term,
                "member \(message.from) acknowledges entry \(match), durable is \(log.durableLast)")
        case .append:
            require(
                leaders[message.term] == message.from,
                "member \(message.from) sends entries in term \(message.term), led by "
                    + "\(String(describing: leaders[message.term]))")
        default: break
        }
    }

    // MARK: The log

    /// Checks log matching (thesis 3.6): an index and a term identify one entry and the whole log before it.
    func handedOut(_ batch: PersistBatch, by member: MemberID, log: LogMirror) {
        var previous = batch.entries.first.map { log.term(at: $0.index - 1) ?? 0 } ?? 0
        for entry in batch.entries {
            let position = Position(index: entry.index, term: entry.term)
            let digest = LogMirror.digest(of: entry)
            if let other = known[position] {
                require(
                    other.digest == digest && other.previousTerm == previous,
                    "entry \(entry.index) of term \(entry.term) differs on member \(member)")
            } else {
                known[position] = Known(
                    digest: digest, previousTerm: previous, since: now,
                    operation: OperationMark.number(of: entry.data))
                if let operation = known[position]?.operation, let term = abandoned[operation], entry.term > term {
                    fail("abandoned write \(operation) is retried in term \(entry.term)")
                }
            }
            previous = entry.term
        }
    }

    func abandon(_ operation: UInt64) { abandoned[operation] = leaders.keys.max() ?? 0 }

    /// Checks that a follower forwards no write whose client has given up.
    func forwarding(_ entries: [[UInt8]], by member: MemberID) {
        for operation in entries.compactMap(OperationMark.number) where abandoned[operation] != nil {
            fail("abandoned write \(operation) is sent by member \(member)")
        }
    }

    /// When any member first handed out this entry for writing.
    func firstSeen(index: LogIndex, term: Term) -> Nanoseconds? {
        known[Position(index: index, term: term)]?.since
    }

    /// Checks state machine safety (thesis 3.6): when one member treats an entry as committed, no member may ever
    /// see another entry at its index.
    ///
    /// - Parameter mayExtend: whether the member has taken an offer, is the leader, or was when the turn began. Other
    ///   members learn commits from a leader.
    func committed(
        through index: LogIndex, after before: LogIndex, by member: MemberID, log: LogMirror,
        mayExtend: Bool = true
    ) {
        require(index >= before, "member \(member) moves its commit index back from \(before) to \(index)")
        var next = max(before + 1, Self.firstCommitted, log.snapshotIndex + 1)
        while next <= index {
            guard let slot = log.slot(at: next) else {
                return fail("member \(member) commits entry \(next), its log ends at \(log.lastIndex)")
            }
            let position = Int(next - Self.firstCommitted)
            if position < committed.count {
                let other = committed[position]
                require(
                    other.term == slot.term && other.digest == slot.digest,
                    "entry \(next) was committed in term \(other.term); member \(member) commits another one of "
                        + "term \(slot.term)")
            } else {
                require(
                    mayExtend, "member \(member) commits entry \(next) of term \(slot.term), which no leader has")
                guard position == committed.count else {
                    return fail("member \(member) commits entry \(next) before \(next - 1) was")
                }
                committed.append(Committed(term: slot.term, digest: slot.digest))
                let operation = known[Position(index: next, term: slot.term)]?.operation
                if let command = operation.flatMap({ asked[$0] }) {
                    expectations[next] = auth.evaluate(command.kind, by: command.caller)
                }
            }
            next += 1
        }
    }

    var committedIndex: LogIndex { Self.firstCommitted + UInt64(committed.count) - 1 }

    var committedTerm: Term { committed.last?.term ?? 1 }

    func isCommitted(index: LogIndex, term: Term) -> Bool {
        guard index >= Self.firstCommitted else { return true }
        let position = Int(index - Self.firstCommitted)
        return position < committed.count && committed[position].term == term
    }

    /// Checks an entry that its own leader counts as committed: a majority must have it durably.
    func counted(
        index: LogIndex, term: Term, by member: MemberID, memberships: [ConfState],
        holds: (MemberID) -> Bool
    ) {
        func isMajority(_ voters: [MemberID]) -> Bool {
            voters.isEmpty || voters.count(where: holds) > voters.count / 2
        }
        let isHeld = memberships.contains {
            isMajority($0.voters) && isMajority($0.votersOutgoing)
        }
        require(
            isHeld,
            "member \(member) commits entry \(index) of term \(term), which no majority of "
                + "\(memberships.map(\.voters)) holds durably")
    }

    func noteOffers(in messages: [PeerMessage], of sender: Replica) {
        for case .raft(let message) in messages {
            if case .commitOffer = message.body { offers[message.term] = sender.raft.confState }
        }
    }

    /// Whether a follower is the first to commit this entry, and may be so. Then the leader's rule applies to it.
    func tookOffer(index: LogIndex, term: Term, by member: MemberID, holds: (MemberID) -> Bool) -> Bool {
        guard index > committedIndex, let membership = offers[term] else { return false }
        counted(index: index, term: term, by: member, memberships: [membership], holds: holds)
        return true
    }

    // MARK: Applying

    /// Checks that the same entry has the same result on every member and after every restart.
    func applied(_ entry: AppliedEntry, by member: MemberID) {
        require(
            isCommitted(index: entry.index, term: entry.term),
            "member \(member) applies entry \(entry.index) of term \(entry.term), which is not committed")
        // Plugins are checked before users.
        if let expectation = expectations[entry.index], entry.result.error != .pluginsChanged {
            check(entry, expectation, of: member)
        }
        // Only the member whose client waits reads keys for a response.
        let isSameBody = entry.kind != .put && entry.kind != .deleteRange && entry.kind != .txn
        var digest = fold(isSameBody ? entry.result.body : [], UInt64(bitPattern: entry.result.revision))
        if let events = entry.result.events { digest = fold(events.bytes, digest) }
        digest = fold(Array("\(entry.result.effect) \(String(describing: entry.result.error))".utf8), digest)
        if let other = results[entry.index] {
            require(
                other == digest,
                "entry \(entry.index) has another result on member \(member): \(entry.result)")
        } else {
            results[entry.index] = digest
            firstApplied(entry)
        }
    }

    /// Checks that a command is applied exactly when its user has permission at this position in the log.
    private func check(_ entry: AppliedEntry, _ expectation: AuthModel.Expectation, of member: MemberID) {
        let error = entry.result.error
        let isDenied = error == .permissionDenied || error == .userNameEmpty
        let isAsExpected =
            switch expectation {
            case .allowed: !isDenied && error != .sessionEnded
            case .valid: error == nil
            case .denied: isDenied
            case .ended: error == .sessionEnded
            case .invalid: error != nil && !isDenied
            case .unknown: error != .userNameEmpty
            }
        require(
            isAsExpected,
            "entry \(entry.index) should be \(expectation); member \(member) gives \(String(describing: error))")
        if isDenied { writesDenied += 1 }
    }

    private func firstApplied(_ entry: AppliedEntry) {
        let operation = known[Position(index: entry.index, term: entry.term)]?.operation
        if let problem = authors.note(entry, of: operation) { fail(problem) }
        if let operation {
            if let other = placed[operation], other != entry.index {
                fail("operation \(operation) was applied at \(other) and at \(entry.index)")
            }
            placed[operation] = entry.index
            if let command = asked[operation] { checkPlugins(entry, command.kind, evaluatedUnder: command.activation) }
            if let error = rejected[operation] {
                fail("operation \(operation) was rejected for good with \(error) and is applied at \(entry.index)")
            }
        }
        switch entry.result.effect {
        case .compactionStarted(let revision, _):
            compactRevision = max(compactRevision, revision)
        case .leaseGranted(let id, let seconds):
            leases[id, default: LeaseRecord()].ttlSeconds = seconds
        case .leaseRevoked(let id, let expired, _):
            leaseRevoked(
                id, expired: expired, proposed: firstSeen(index: entry.index, term: entry.term) ?? now)
        case .pluginsDecided(let decided) where decided.reason.isEmpty:
            activation = decided.id
        case .alarmChanged(let member, let type, let active):
            if active { fail("alarm \(type) is raised for member \(member)") }
        default: break
        }
    }

    /// Checks that a write only passes if it was evaluated by the plugins that are active at its position in the log.
    private func checkPlugins(_ entry: AppliedEntry, _ kind: Operation.Kind, evaluatedUnder evaluated: UInt64) {
        let isOld = kind.isEvaluatedByPlugins && evaluated != activation
        require(
            (entry.result.error == .pluginsChanged) == isOld,
            "entry \(entry.index) was evaluated under activation \(evaluated), \(activation) is active, and it gives "
                + "\(String(describing: entry.result.error))")
    }

    /// Records a response that says that the operation was not applied. A timeout does not say that.
    func rejected(_ operation: Operation, _ error: NodeError) {
        switch error {
        case .timedOut, .timedOutByLeaderFailure, .stopped: return
        default: break
        }
        if let index = placed[operation.number] {
            fail("operation \(operation.number) is rejected for good with \(error), and was applied at \(index)")
        }
        rejected[operation.number] = error
    }

    func place(of operation: UInt64) -> LogIndex? { placed[operation] }

    /// Checks that Raft and the member list for clients contain the same members.
    func membership(_ conf: ConfState, listed: [Member], by member: MemberID) {
        if conf.isJoint { return }
        let voters = listed.filter { !$0.isLearner }.map(\.id)
        let learners = listed.filter(\.isLearner).map(\.id)
        require(
            conf.voters == voters && conf.learners == learners,
            "member \(member) has voters \(conf.voters) and learners \(conf.learners), and lists \(voters) and "
                + "\(learners)")
    }

    /// Checks that members that have applied the same entries have the same state.
    func stateHash(_ hash: UInt32, at index: LogIndex, of member: MemberID) {
        stateHashesCompared += 1
        if let other = stateHashes[index] {
            require(
                other.hash == hash,
                "at entry \(index) members \(other.member) and \(member) have states \(other.hash) and \(hash)")
        } else {
            stateHashes[index] = StateDigest(hash: hash, member: member)
        }
    }
}

// MARK: - Disks

extension Checker {
    /// Checks a restarted member: everything that was synced must still be there. Returns what is missing.
    func loss(of member: MemberID, old: LogMirror, new: LogMirror) -> String? {
        if new.durableTerm < old.durableTerm {
            return "member \(member) comes back in term \(new.durableTerm), durable was \(old.durableTerm)"
        }
        if new.durableTerm == old.durableTerm, old.durableVote != 0, new.durableVote != old.durableVote {
            return "member \(member) comes back with vote \(new.durableVote) in term \(new.durableTerm), durable was "
                + "\(old.durableVote)"
        }
        let last = old.durableLast
        let term = old.term(at: last)
        let isThere =
            last <= new.snapshotIndex
            || (new.durableLast >= last && (term == nil || new.term(at: last) == term))
        return isThere
            ? nil
            : "member \(member) comes back with a log to \(new.durableLast), durable was \(last) of term "
                + "\(String(describing: term))"
    }

    /// Checks that the backend never has a later state than the durable log.
    func backendCommits(index: LogIndex, term: Term, log: LogMirror, by member: MemberID) {
        require(
            log.durableLast >= index,
            "member \(member) commits entry \(index) to its backend, its log is durable to \(log.durableLast)")
        require(
            isCommitted(index: index, term: term),
            "member \(member) commits entry \(index) of term \(term) to its backend, which is not committed")
    }
}
