/// How well a member would lead, as it says in its Hello.
package struct Candidacy: Equatable, Sendable {
    /// The operator's preference (`cluster.leader-priority`). Higher is better.
    package var priority = 0
    /// The usual time of a sync of its log; nil until it has had enough of them.
    package var syncTime: Duration?
    /// The round trip within which it reaches a quorum; nil if it reaches none.
    package var quorumRoundTrip: Duration?
    /// How many other voters respond to its pings.
    package var reachedVoters = 0

    package init() {}
}
