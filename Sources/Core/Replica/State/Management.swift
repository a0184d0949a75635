import MoonraftBase
import MoonraftRaftCore

/// The replica's state for managed membership and for a stop that waits.
struct Management {
    /// Nil if the operator changes the membership.
    var wanted: WantedMembers?
    /// The latest join request for each position in `wanted`, while this member is the leader.
    var requests: [Int: (request: JoinRequest, at: Instant)] = [:]
    /// When the role of this member last changed.
    var roleChangedAt: Instant = .distantPast
    /// A commit index of at most an election timeout ago. A member that has this entry is caught up.
    var mark: (index: LogIndex, at: Instant) = (0, .distantPast)
    /// When the learner appeared or last responded.
    var learner: (id: MemberID, at: Instant)?
    /// When this member announced that it will stop.
    var stopAnnouncedAt: Instant?
    /// Whether the first of the wanted members was stopping at some time since then.
    var hasSeenFirstStop = false
}
