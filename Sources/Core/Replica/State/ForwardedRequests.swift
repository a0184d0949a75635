import MoonraftRaftCore

/// The requests that other members have forwarded to this one. It ensures that each is accepted at most once, and that an
/// accepted one is never rejected later: its sender would propose it again, and there would be two entries.
/// It ignores a request only if it cannot rule out that it has accepted a copy.
struct ForwardedRequests {
    enum Decision {
        case accept
        /// The request is not in the log and never will be. Its sender may propose it again.
        case reject
        /// The same, and this leader must end its term, because it cannot accept further runs in it.
        case rejectAndEndTerm
        /// The request may have been accepted before, or is malformed.
        case ignore
    }

    /// What has arrived from one run of another member.
    private struct Run {
        /// Requests count from 1.
        var nextNumber: UInt64 = 1
        /// This member's term when the last request arrived.
        var term: Term = 0
        /// The latest numbers that the requests have skipped. A request from an old connection can arrive after those
        /// from the new one.
        var gaps: [Range<UInt64>] = []

        /// - Returns: nil if the numbers follow all earlier ones. Only then are they recorded.
        mutating func record(_ numbers: Range<UInt64>, term: Term) -> Decision? {
            guard numbers.lowerBound >= nextNumber else {
                // Its sender proposes it again unless the client has given up. Every further copy is rejected too.
                return gaps.contains { numbers.clamped(to: $0) == numbers } ? .reject : .ignore
            }
            if numbers.lowerBound > nextNumber {
                if gaps.count == ForwardedRequests.maxGapsPerRun { gaps.removeFirst() }
                gaps.append(nextNumber..<numbers.lowerBound)
            }
            nextNumber = numbers.upperBound
            self.term = term
            return nil
        }
    }

    /// A request in an older gap looks like a repetition, and its client times out.
    static let maxGapsPerRun = 64

    private let maxRuns: Int
    private var runs: [UInt64: Run] = [:]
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
        if case .renewLease = request.body {
            // One that arrives in order should not leave a gap.
            if runs[request.run]?.nextNumber == request.number { runs[request.run]?.nextNumber += 1 }
            return decision
        }
        if runs.count >= maxRuns, runs[request.run] == nil {
            forgetRuns(before: term)
            // Runs have no order, so none of this term is known to have ended. The table therefore stays full for the rest
            // of the term, and every copy of this request is rejected too.
            if runs.count >= maxRuns { return decision == .accept ? .rejectAndEndTerm : .reject }
        }
        return runs[request.run, default: Run()].record(request.number..<request.number + count, term: term) ?? decision
    }

    /// Requests of earlier terms are never accepted, so their runs are not needed to detect repetitions.
    private mutating func forgetRuns(before term: Term) {
        runs = runs.filter { $0.value.term == term }
        uncertainTerm = max(uncertainTerm, term - 1)
    }
}
