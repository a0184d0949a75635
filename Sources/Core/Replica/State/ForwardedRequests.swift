import MoonraftRaftCore

/// The requests that other members have forwarded to this one. It ensures that each is accepted at most once, and that an
/// accepted one is never rejected later: its sender would propose it again, and there would be two entries.
struct ForwardedRequests {
    enum Decision {
        case accept
        /// The request is not in the log and never will be. Its sender may propose it again.
        case reject
        /// The request may have been accepted before, or is malformed.
        case ignore
    }

    private let maxRuns: Int
    /// For each run of another member: the last request number that has arrived, and this member's term at that time.
    private var runs: [UInt64: (number: UInt64, term: Term)] = [:]
    /// This member may have been the leader in this term or an earlier one, and no longer knows which requests it accepted
    /// then. Their senders learn the outcome from the first entry of a later term.
    private var uncertainTerm: Term

    /// - Parameter term: the term in which this process starts.
    init(term: Term, maxRuns: Int) {
        uncertainTerm = term
        self.maxRuns = maxRuns
    }

    mutating func receive(_ request: PeerRequest, term: Term, isLeader: Bool) -> Decision {
        precondition(uncertainTerm <= term, "the term has fallen from \(uncertainTerm) to \(term)")
        let count = request.count
        guard request.term <= term, request.term > uncertainTerm, count > 0, request.number <= .max - count else {
            return .ignore
        }
        let decision: Decision = isLeader && request.term == term ? .accept : .reject
        // A renewal may overtake earlier requests, which must still be accepted. Repeating it does no harm.
        if case .renewLease = request.body { return decision }
        if let known = runs[request.run] {
            guard request.number > known.number else { return .ignore }
        } else if runs.count >= maxRuns {
            forgetRuns(before: term)
            if runs.count >= maxRuns { return .ignore }
        }
        runs[request.run] = (request.number + count - 1, term)
        return decision
    }

    /// Requests of earlier terms are never accepted, so their runs are not needed to detect repetitions.
    private mutating func forgetRuns(before term: Term) {
        runs = runs.filter { $0.value.term == term }
        uncertainTerm = max(uncertainTerm, term - 1)
    }
}
