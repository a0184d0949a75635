/// What a member outside the core suffers from, for as long as the liveness check lasts.
enum LastingFault: CaseIterable {
    case down, paused, isolated
    /// Its links work in one direction only.
    case sendsOnly, receivesOnly
    /// It reaches only some of the other members. As a leader, it may keep its quorum.
    case partlyConnected
    /// All its links fail and return, again and again.
    case flapping
    case crashLoop
    /// Neither its log nor its backend completes a write.
    case hungDisk
    /// Each sync takes up to several election timeouts.
    case slowDisk
    /// It returns with an empty disk, if the cluster can afford that.
    case emptied
    /// Its database is damaged, if the cluster can afford that, and no snapshot reaches it.
    case halted

    /// Whether Raft can keep a leader beside a member with this fault. Without pre-vote, a member that loses contact deposes
    /// every leader (thesis 9.6).
    func isTolerated(preVote: Bool) -> Bool {
        switch self {
        case .sendsOnly, .partlyConnected, .flapping, .crashLoop: preVote
        case .down, .paused, .isolated, .receivesOnly, .hungDisk, .slowDisk, .emptied, .halted: true
        }
    }
}
