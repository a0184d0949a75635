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
