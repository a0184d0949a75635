import MoonraftReplica
import MoonraftStateMachine

/// Gives recovery access to the member's backend and snapshot files.
struct SimulatedRecoveryHost: RecoveryHost {
    let member: SimulatedMember

    func stateReader() throws -> any StateReader { member.backend.state }

    func commit(_ pending: PendingCommit) throws { member.backend.state.apply(pending) }

    func installSnapshot(index: UInt64, term: UInt64) throws -> Bool {
        guard let file = member.snapshots.first(where: { $0.metadata.index == index && $0.metadata.term == term })
        else { return false }
        member.backend.state = file.state
        return true
    }
}
