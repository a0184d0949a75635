import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// How strong one member's side is. Every Hello carries it.
package struct Precedence: Equatable, Sendable {
    /// Whether a side has stopped serving in favour of another. The numbers are part of the peer protocol.
    package enum Concession: UInt8, Sendable {
        case none
        /// This member leads, and has decided it.
        case direct
        /// This member follows that decision. It does not pass it on.
        case relayed
    }

    package var concession = Concession.none
    /// Whether the cluster has never held any data.
    package var isUnused = false
    /// The voters that this member is in contact with, itself included; 0 without a leader.
    package var activeVoters = 0

    package init() {}

    /// - Parameter connected: the members that this one is in contact with, itself included.
    init(_ raft: RaftCore, _ machine: StateMachine, connected: [MemberID]) {
        isUnused = machine.isUnused
        concession = machine.hasConceded ? .relayed : .none
        let voters = raft.confState.voters
        let reached = voters.count(where: connected.contains)
        // A sole voter is as good as elected. A follower may not reach all voters of its leader's quorum.
        let leads = raft.role == .leader || (voters == [raft.id] && !raft.confState.isJoint)
        let follows = raft.leader.map(connected.contains) == true && machine.appliedTerm == raft.term
        if leads ? reached > voters.count / 2 : follows { activeVoters = max(reached, voters.count / 2 + 1) }
    }

    package var hasLeader: Bool { activeVoters > 0 }
    var hasConceded: Bool { concession != .none }
}
