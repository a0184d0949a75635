// Scripts that write, in the simulation. No Lua runs here: each member builds their entries from its own state, however
// old that is, and builds one again after a conflict.

import MoonraftStateMachine

extension Simulation {
    func scriptTurn() {
        schedule(.scriptTurn, after: scriptRandom.within(2 * millisecond...200 * millisecond))
        guard !isQuiet, issued < knobs.operations else { return }
        for member in members where member.servesClients {
            if scriptRandom.chance(400) { count(on: member, times: scriptRandom.within(1...3)) }
            // A deposed leader does this too.
            guard let replica = member.process?.replica, replica.role == .leader else { continue }
            let last = replica.machine.timers[ScriptWrite.timer]?.sequence ?? 0
            issue(.script(.tick(sequence: last + 1)), client: nil, to: member)
        }
    }

    /// Each increment after the first builds on the one before, without waiting for it.
    func count(on member: SimulatedMember, times: Int = 1) {
        guard let store = member.process?.replica.machine.store else { return }
        let value = ScriptWrite.counter.withUnsafeBytes { store.metadata(of: $0) }?.version ?? 0
        for ahead in 0..<Int64(times) {
            let write = ScriptWrite.count(from: value + ahead, readAt: ahead == 0 ? store.currentRevision : nil)
            issue(.script(write), client: nil, to: member)
        }
    }
}
