// In some runs, members of two feature levels form one cluster, as during an upgrade. Until the operator ends the upgrade, each
// start picks the previous release, or this one with the level held back. So members also go back and forth.
// The simulator acts as a release with one level more than the real programs know.

import MoonraftReplica
import MoonraftStateMachine

extension FeatureLevel {
    /// The level of a later release.
    static let next = FeatureLevel(number: newest.number + 1)
}

/// What a member's process runs.
enum Release {
    case previous
    /// This release, with `cluster.max-feature-level`.
    case held
    case current
}

extension Simulation {
    func chooseRelease() -> Release {
        guard mistake == nil, let end = knobs.upgradeEnd, now < end else { return .current }
        return hostRandom.chance(500) ? .previous : .held
    }

    func checkFeatureLevel(for entry: AppliedEntry, in machine: StateMachine) {
        guard let needed = entry.kind.flatMap({ machine.configuration.commandLevels[$0] }) else { return }
        checker.require(needed <= machine.featureLevel, "entry \(entry.index) is applied below its feature level")
    }

    /// Checks that the level has risen only with the consent of every member.
    func checkFeatureLevel(raisedBy replica: Replica) {
        if let end = knobs.upgradeEnd, mistake == nil {
            checker.require(now >= end, "member \(replica.raft.id) raises the feature level while it is held back")
            marks.add(.upgradeEnded)
        }
        for id in replica.machine.members.map(\.id) {
            guard let info = member(id)?.process?.replica.peerInfo, member(id)?.fate == .alive else { continue }
            checker.require(
                info.supportedFeatureLevel >= replica.machine.featureLevel && info.maxFeatureLevel == nil,
                "the feature level has risen without member \(id)")
        }
    }
}
