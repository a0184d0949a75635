/// Lengthens the election timeout of a member without a leader while votes are slow.
///
/// An election needs two syncs in a row: the candidate's and the voter's. If they take longer than the timeout, each election
/// is abandoned for the next one. Only evidence of slow votes counts. Silence does not, so an election after a partition is
/// as quick as any other.
struct ElectionBackoff: Sendable {
    /// With the default timeouts, a disk that needs more than this cannot complete a request in time either.
    static let maxFactor = 8

    /// How long this member has waited for its disk in `syncTerm`. The other disks are probably alike.
    private var syncTicks = 0
    private var syncTerm: Term = 0
    /// Doubles with each election that this member has abandoned too early. `lateTerm` is the last of them.
    private var lateFactor = 1
    private var lateTerm: Term = 0

    /// Counts a tick in which this member's term or vote was not durable.
    mutating func waitedForDisk(in term: Term) {
        syncTicks = term == syncTerm ? syncTicks + 1 : 1
        syncTerm = term
    }

    /// Records a response to the election of `term`, which this member has already abandoned.
    mutating func receivedLateVote(of term: Term) {
        guard term > lateTerm else { return }
        lateTerm = term
        lateFactor = min(lateFactor * 2, Self.maxFactor)
    }

    /// The factor for the timeout in `term`. It allows for two syncs, because a voter's disk may be busy with an earlier one.
    func factor(in term: Term, electionTicks: Int) -> Int {
        let syncFactor = term == syncTerm ? 1 + 2 * syncTicks / electionTicks : 1
        return min(max(syncFactor, lateFactor), Self.maxFactor)
    }
}
