import MoonraftBase

/// The pre-vote of a follower that has evidence that its leader's process has ended (RaftCore+Suspicion.swift).
struct Suspicion: Sendable {
    /// The first tick can come at once, so two ticks ensure a wait of one interval.
    static let maxTicksForAllResponses = 2

    /// The leader, and the members whose connections have failed. They are neither asked nor awaited, even if they return:
    /// the fault may then have been in the network, and the leader is about to return too.
    private var absent: Set<MemberID>
    private var responses: [MemberID: Bool]
    private var ticks = 0
    /// Whether this member has left the election to a better candidate.
    private(set) var hasYielded = false

    init(own: MemberID, absent: [MemberID]) {
        responses = [own: true]
        self.absent = Set(absent)
    }

    mutating func tick() { ticks += 1 }

    mutating func yieldToRival() { hasYielded = true }

    mutating func lostConnection(to peer: MemberID) { absent.insert(peer) }

    mutating func record(vote isGranted: Bool, of voter: MemberID) { responses[voter] = isGranted }

    /// The voters that can be reached and have not responded.
    func awaitedVoters(in confState: ConfState) -> [MemberID] {
        confState.members.filter { confState.isVoter($0) && responses[$0] == nil && !absent.contains($0) }
    }

    /// Whether the election may begin. Of five voters, the second best can get a majority too, and the two would split the
    /// vote. So a candidate briefly waits for all responses.
    func isConfirmed(by confState: ConfState) -> Bool {
        Quorum.outcome(confState) { responses[$0] } == .won
            && (ticks >= Self.maxTicksForAllResponses || awaitedVoters(in: confState).isEmpty)
    }
}
