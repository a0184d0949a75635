// The rules of etcd 3.7 that keep a quorum through a membership change (`strict-reconfig-check`). They are mayAddMember,
// mayRemoveMember and mayPromoteMember in server/etcdserver/server.go, and IsReadyTo… in
// server/etcdserver/api/membership/cluster.go.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// Decides whether the voters that run would still be a quorum after a change.
struct QuorumGuard {
    /// A voter as the leader sees it.
    struct Voter {
        var id: MemberID
        /// Whether it has a name. A member that was added gets its name when it first runs.
        var hasStarted = true
        var isReachable = true
    }

    let voters: [Voter]

    /// Nil if the change is safe.
    func rejection(of change: MembershipChange) -> NodeError? {
        switch change {
        // A learner does not count for any quorum. etcd checks it like a voter, and so rejects it while one of three
        // voters is down. But that is exactly when a dead member must be replaced.
        case .add(let member): member.isLearner ? nil : rejectionOfNewVoter
        case .remove(let id): rejection(ofRemoving: id)
        // The learner runs, because it has caught up.
        case .promote: started + 1 < quorum(of: voters.count + 1) ? .notEnoughStartedMembers : nil
        }
    }

    private var started: Int { voters.count(where: \.hasStarted) }
    private var reachable: Int { voters.count(where: \.isReachable) }

    private func quorum(of count: Int) -> Int { count / 2 + 1 }

    /// The new voter counts as down.
    private var rejectionOfNewVoter: NodeError? {
        // A single member may always get a second one, so a cluster can be rebuilt from it.
        if voters.count == 1, started == 1 { return nil }
        let needed = quorum(of: voters.count + 1)
        if started < needed { return .notEnoughStartedMembers }
        return reachable < needed ? .unhealthyCluster : nil
    }

    private func rejection(ofRemoving id: MemberID) -> NodeError? {
        guard let gone = voters.first(where: { $0.id == id }) else { return nil }
        let rest = QuorumGuard(voters: voters.filter { $0.id != id })
        let needed = quorum(of: rest.voters.count)
        if rest.started < needed { return .notEnoughStartedMembers }
        // A member that is down does not belong to the working quorum.
        return gone.isReachable && rest.reachable < needed ? .unhealthyCluster : nil
    }
}
