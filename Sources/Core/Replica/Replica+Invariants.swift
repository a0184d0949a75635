// What must hold between Raft, the state machine and the replica's own values. A violation is a bug, and going on could
// spread it to other members, so the process stops.

import MoonraftRaftCore

extension Replica {
    /// Runs once after each tick, when Raft has nothing more to report.
    func checkInvariants() {
        precondition(
            raft.isHalted == isRepairing, "Raft is halted: \(raft.isHalted), but a repair runs: \(isRepairing)")
        precondition(
            raft.snapshotBeingInstalled == backend.installation?.metadata,
            "Raft installs \(String(describing: raft.snapshotBeingInstalled)), the replica \(String(describing: backend.installation))"
        )
        precondition(
            awaitsSnapshot || machine.appliedIndex == raft.appliedIndex,
            "the state is at entry \(machine.appliedIndex), Raft has applied \(raft.appliedIndex)")
        precondition(
            awaitsSnapshot || machine.appliedTerm <= raft.term,
            "the state has an entry of term \(machine.appliedTerm) in term \(raft.term)")
        precondition(
            !hasAppliedInTerm || (raft.role == .leader && machine.appliedTerm == raft.term && !isRepairing),
            "a \(raft.role) of term \(raft.term) acts as leader with the state of term \(machine.appliedTerm)")
        precondition(
            !isRepairing || serving.level == .nothing, "a member under repair is \(serving)")
        precondition(
            !machine.lineage.needsRevisionBump || serving != .yes,
            "a restored member serves before its revision is raised")
        precondition(
            awaitsSnapshot || machine.appliedIndex == 0 || machine.origin != 0,
            "the state at entry \(machine.appliedIndex) has no origin")
        precondition(
            backend.schedule.releasedIndex <= machine.appliedIndex || awaitsSnapshot,
            "the log is released up to \(backend.schedule.releasedIndex), the state is at \(machine.appliedIndex)")
    }
}
