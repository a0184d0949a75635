import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// Which peers the transport can reach, how distant they are, and when each was last heard from. A cluster is small, so arrays
/// are faster than dictionaries here.
struct PeerLiveness {
    /// How many round trips to each peer are kept. The transport measures about one in a second.
    static let roundTripSamples = 8

    private(set) var unreachable: [MemberID] = []
    private var heard: [(peer: MemberID, at: Instant)] = []
    private var roundTrips: [(peer: MemberID, recent: [Duration])] = []

    /// A peer counts as connected until the transport reports a failure.
    func isConnected(_ peer: MemberID) -> Bool { !unreachable.contains(peer) }

    /// Nil if nothing has arrived from the peer since its connection last failed.
    func lastHeard(from peer: MemberID) -> Instant? { heard.first { $0.peer == peer }?.at }

    func hasHeard(from peer: MemberID, within limit: Duration, now: Instant) -> Bool {
        lastHeard(from: peer).map { now - $0 < limit } ?? false
    }

    /// - Parameter isMember: only members are recorded, so unknown senders cannot fill the table.
    mutating func received(from peer: MemberID, isMember: @autoclosure () -> Bool, now: Instant) {
        if let position = heard.firstIndex(where: { $0.peer == peer }) {
            heard[position].at = now
        } else if isMember() {
            heard.append((peer, now))
        }
    }

    /// The shortest of the recent round trips, because load and pauses only ever add to the time that the network needs.
    /// Nil until a ping has returned on the current connection.
    func roundTrip(to peer: MemberID) -> Duration? { roundTrips.first { $0.peer == peer }?.recent.min() }

    func latestRoundTrip(to peer: MemberID) -> Duration? { roundTrips.first { $0.peer == peer }?.recent.last }

    mutating func measured(roundTrip: Duration, to peer: MemberID) {
        if let position = roundTrips.firstIndex(where: { $0.peer == peer }) {
            roundTrips[position].recent = roundTrips[position].recent.suffix(Self.roundTripSamples - 1) + [roundTrip]
        } else if isConnected(peer) {
            roundTrips.append((peer, [roundTrip]))
        }
    }

    mutating func forgetLastHeard(from peer: MemberID) { heard.removeAll { $0.peer == peer } }

    mutating func connected(_ peer: MemberID) { unreachable.removeAll { $0 == peer } }

    mutating func disconnected(_ peer: MemberID) {
        if isConnected(peer) { unreachable.append(peer) }
        // For membership changes, this peer no longer belongs to the working quorum.
        forgetLastHeard(from: peer)
        roundTrips.removeAll { $0.peer == peer }
    }
}

// The rules of etcd 3.7 that keep a quorum through a membership change (`strict-reconfig-check`). They are mayAddMember,
// mayRemoveMember and mayPromoteMember in server/etcdserver/server.go, and IsReadyTo… in
// server/etcdserver/api/membership/cluster.go.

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
