// The leader's part in an activation of plugins: it ends the activation when all members have responded. A member that
// cannot be reached does not block it, and loads the set when it returns.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// The activation that this member last saw in progress. A new leader restarts the timeout.
struct ActivationWatch {
    let id: UInt64
    let since: Instant
    /// When the leader last proposed to end it. The proposal may be lost.
    var endedAt: Instant?
}

extension Replica {
    /// Runs at each tick of a leader.
    func watchActivation(_ now: Instant) {
        guard let pending = machine.plugins.pending else { return activation = nil }
        if activation?.id != pending.id { activation = ActivationWatch(id: pending.id, since: now) }
        guard let watch = activation, watch.endedAt.map({ now - $0 >= configuration.electionTimeout }) ?? true
        else { return }
        let silent = machine.members.map(\.id).filter { !pending.agreed.contains($0) }
        let absent = silent.filter { !isPresent($0, now) }
        let waited = now - watch.since
        // A new leader has not heard from every member yet.
        let isSettled = silent.isEmpty || waited >= configuration.electionTimeout * 2
        if isSettled, silent == absent {
            proposeOwn(Command.pluginConclude(pending.id, absent: absent), now: now)
        } else if waited >= configuration.activationTimeout,
            let late = silent.first(where: { !absent.contains($0) })
        {
            let limit = configuration.activationTimeout.wholeSeconds
            proposeOwn(
                Command.pluginConclude(
                    pending.id, absent: [], member: late, rejection: "no response within \(limit) seconds"),
                now: now)
        } else {
            return
        }
        activation?.endedAt = now
    }

    private func isPresent(_ id: MemberID, _ now: Instant) -> Bool {
        if id == raft.id { return true }
        return liveness.isConnected(id)
            && liveness.hasHeard(from: id, within: configuration.electionTimeout * 2, now: now)
    }
}
