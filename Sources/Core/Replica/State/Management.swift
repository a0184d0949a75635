import MoonraftRaftCore

/// The replica's state for managed membership and for a stop that waits.
struct Management {
    /// Nil if the operator changes the membership.
    var wanted: WantedMembers?
    /// The latest join request for each position in `wanted`, while this member is the leader.
    var requests: [Int: (request: JoinRequest, at: UInt64)] = [:]
    /// When the role of this member last changed.
    var roleChangedAt: UInt64 = 0
    /// A commit index of at most an election timeout ago. A member that has this entry is caught up.
    var mark: (index: LogIndex, at: UInt64) = (0, 0)
    /// When the learner appeared or last responded.
    var learner: (id: NodeID, at: UInt64)?
    /// When this member announced that it will stop.
    var stopAnnouncedAt: UInt64?
}
