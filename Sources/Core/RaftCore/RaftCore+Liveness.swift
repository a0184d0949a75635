// Signs of life on a slow link.
//
// A large message can take longer than an election timeout, so its first bytes already show that the sender is alive.
// But they only show that it was alive when it sent them. If a leader hangs or has resigned, its queued appends may
// keep arriving for a minute. Heartbeats overtake that queue, so data replaces them only for a limited time. After that
// the follower ignores the leader's data until the next heartbeat, and its election timeout runs.

import MoonraftBase

extension RaftCore {
    /// Records that a part of a message has arrived from `peer`.
    package mutating func receiving(from peer: MemberID) {
        if role == .leader {
            if let position = position(of: peer) { progress[position].heard() }
        } else if leader == peer, !isLeaderStalled {
            electionElapsed = 0
            election.suspicion = nil
        }
    }

    /// Whether the leader of this term has sent nothing but data for too long.
    var isLeaderStalled: Bool {
        ticksWithoutHeartbeat >= configuration.electionTicks * RaftConfiguration.maxTimeoutsWithoutHeartbeat
    }
}
