// The leader's part in an activation of plugins: it ends the activation when all members have responded. A member that
// cannot be reached does not block it, and loads the set when it returns.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// Runs at each tick of a leader.
    func watchActivation(_ now: Instant) {
        guard let pending = machine.plugins.pending else { return leaderState.activationEnded() }
        let silent = machine.members.map(\.id).filter { !pending.agreed.contains($0) }
        let absent = silent.filter { !isPresent($0, now) }
        switch leaderState.concludeActivation(pending.id, silent: silent, absent: absent, configuration, now: now) {
        case .agreed(let absent):
            proposeOwn(Command.pluginConclude(pending.id, absent: absent), now: now)
        case .timedOut(let late):
            let limit = configuration.activationTimeout.wholeSeconds
            proposeOwn(
                Command.pluginConclude(
                    pending.id, absent: [], member: late, rejection: "no response within \(limit) seconds"),
                now: now)
        case nil: break
        }
    }

    private func isPresent(_ id: MemberID, _ now: Instant) -> Bool {
        if id == raft.id { return true }
        return liveness.isConnected(id)
            && liveness.hasHeard(from: id, within: configuration.electionTimeout * 2, now: now)
    }
}
