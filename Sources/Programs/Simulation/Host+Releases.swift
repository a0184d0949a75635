// In some runs, members of two feature levels form one cluster, as during an upgrade. Until the operator ends the upgrade, each
// start picks the previous release, or this one with the level held back. So members also go back and forth.

import MoonraftReplica
import MoonraftStateMachine

/// What a member's process runs.
enum Release {
    case previous
    /// This release, with `cluster.max-feature-level`.
    case held
    case current
}

extension Simulation {
    func chooseRelease() -> Release {
        // The scripts of mistakes expect the alarms of the newest level.
        guard mistake == nil, let end = knobs.upgradeEnd, now < end else { return .current }
        return mustBeUpgraded || !hostRandom.chance(500) ? .held : .previous
    }

    /// A managed cluster cannot shrink while the members that stay run the previous release, which does not compare hashes.
    /// So the operator upgrades them when the faults end.
    private var mustBeUpgraded: Bool { isQuiet && !pods.isEmpty }

    /// Ends the process of a member that must be upgraded. It starts again by itself.
    func upgradeIfNeeded(_ member: SimulatedMember) {
        guard mustBeUpgraded, member.process?.replica.peerInfo.supportedFeatureLevel == .oldest else { return }
        stop(member, losesPower: false)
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
