import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// The facts about this member on which `Participation` decides.
struct MemberView {
    /// What this member publishes about itself.
    var own: Member
    /// The members as far as this one has applied the log.
    var members: [Member]
    /// Removed members whose votes are no longer needed.
    var departed: [MemberID]
    var confState: ConfState
    /// The end of its log.
    var lastIndex: LogIndex
    /// Whether its log holds a membership change that has not taken effect.
    var hasUnappliedChange: Bool
    /// Nil while it has no state.
    var lineage: LineageSummary?
    var featureLevel: FeatureLevel
    /// Nil if the operator changes the membership.
    var wanted: WantedMembers?
    /// Whether it has been without a leader for longer than an election takes, and reaches no quorum.
    var hasLostQuorum: Bool

    var id: MemberID { own.id }
    /// Whether the log holds nothing but the initial membership.
    var holdsNothing: Bool { lastIndex <= RaftLog.bootstrap.snapshotIndex }
    var isSoleVoter: Bool { confState.voters == [id] && confState.votersOutgoing.isEmpty }

    func member(_ id: MemberID) -> Member? { members.first { $0.id == id } }

    /// For messages: `member 8e9e05c52164694d (n1)`.
    func describe(_ id: MemberID) -> String {
        let name = (member(id) ?? (id == own.id ? own : nil))?.name ?? ""
        return "member \(id)" + (name.isEmpty ? "" : " (\(name))")
    }
}

extension StateMachine {
    func lineageSummary(with log: RaftLog) -> LineageSummary? {
        var summary = lineageSummary
        summary?.lastIndex = log.lastIndex
        summary?.lastTerm = log.lastTerm
        // Another member may have acknowledged a write that this one has not applied.
        for index in stride(from: log.lastIndex, to: max(appliedIndex, log.snapshotIndex), by: -1) {
            guard let entry = log.entry(at: index), entry.kind == .normal,
                Command.isClientWrite(entry.data, changesKeys: true)
            else { continue }
            summary?.lastWrite = ClientWrite(index: index, term: entry.term, second: times.newestSecond)
            break
        }
        return summary
    }
}
