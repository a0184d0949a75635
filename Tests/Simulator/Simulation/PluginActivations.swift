// Shared plugins in the simulation: an operator who pushes and activates sets at random, and members that check them.
// No Lua runs here. The checks are that all members switch at the same position in the log, and that no write passes
// unless it was evaluated by the plugins that are active at its position.

import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    func pluginTurn() {
        schedule(.pluginTurn, after: pluginRandom.within(20 * millisecond...800 * millisecond))
        let running = members.filter(\.isRunning)
        guard !isQuiet, issued < knobs.operations, !running.isEmpty else { return }
        let digest = "sha256:" + String(repeating: pluginRandom.pick(["a", "b", "c"]), count: 64)
        let request: PluginRequest
        switch pluginRandom.below(10) {
        case 0, 1: request = .push(chunk: [UInt8](repeating: 7, count: pluginRandom.within(1...200)), digest: digest)
        case 2, 3: request = .add(digest: digest)
        case 4: request = .activate(.previous)
        case 5: request = .activate(.none)
        default: request = .activate(.head)
        }
        issue(.plugins(request), client: nil, to: pluginRandom.pick(running), by: usesUsers ? "root" : nil)
    }

    /// Every member votes on the activation that it knows of, until its vote is in the log.
    func voteTurn() {
        schedule(.voteTurn, after: pluginRandom.within(20 * millisecond...300 * millisecond))
        for member in members where member.isRunning {
            guard let pending = member.process?.replica.machine.plugins.pending, !pending.agreed.contains(member.id)
            else { continue }
            let rejection = pluginRandom.chance(50) ? "refused" : ""
            let vote = Command.pluginVote(pending.id, by: member.id, rejection: rejection)
            post(.propose(Proposal(entry: vote, waiter: nil)), to: member)
        }
    }
}
