// What a leader reports about its followers: how far each one is behind, in entries and in time, and whether
// heartbeats were sent late.

import MoonraftBase
import MoonraftRaftCore

extension Replica {
    /// Runs at each tick.
    func noteLag(_ now: Instant) {
        let followers = raft.role == .leader && raft.progress.count > 1 ? raft.progress.filter { $0.id != raft.id } : []
        let positions = followers.map { (member: $0.id, index: $0.reported) }
        if let lag = leaderState.updateLag(of: positions, lastIndex: raft.lastIndex, now: now) {
            effects.followerLag = lag
        }
    }

    /// Counts the heartbeats of this tick as late if it comes more than two intervals after the last one, as etcd
    /// does (server/etcdserver/raft.go, contention.TimeoutDetector). The followers may already be about to elect
    /// another leader.
    func countLateHeartbeats(_ pause: Duration) {
        guard raft.role == .leader, pause > configuration.tickInterval * 2 else { return }
        statistics.lateHeartbeats &+= UInt64(raft.progress.count - 1)
    }
}

extension Progress {
    /// The end of the member's log as it last reported it. Before its first response in a term this is the leader's
    /// guess, because 0 would look like a member that has lost everything.
    fileprivate var reported: LogIndex { match == 0 && state == .probe ? next - 1 : match }
}
