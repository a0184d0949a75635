// The leader raises the cluster's feature level (StateMachine/FeatureLevel.swift) once all members can follow.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// Whether a command that needs this level may enter the log now. It may directly follow the entry that raises the level.
    func mayUse(_ level: FeatureLevel) -> Bool { level <= max(machine.featureLevel, leaderState.proposedFeatureLevel) }

    /// The highest level that every member supports and permits. A member that is not connected permits none, because
    /// somebody may be taking it back to an earlier release. All permit the oldest one, because no release below it can take part.
    private var commonFeatureLevel: FeatureLevel {
        let levels = machine.members.map { member -> FeatureLevel in
            if member.id == raft.id { return peerInfo.permittedFeatureLevel }
            if let level = participation.permittedFeatureLevel(ofDivergedPeer: member.id) { return level }
            return isConnected(member.id)
                ? participation.info(of: member.id)?.permittedFeatureLevel ?? .oldest : .oldest
        }
        return levels.min() ?? .oldest
    }

    /// Runs at each tick of a leader, and when a member connects to it.
    func raiseFeatureLevel(_ now: Instant) {
        // A member that is being added has not said yet what it supports.
        guard !mayUse(peerInfo.supportedFeatureLevel), !raft.hasUnappliedChange else { return }
        let level = commonFeatureLevel
        guard !mayUse(level) else { return }
        let before = leaderState.raiseFeatureLevel(to: level)
        if !proposeOwn([Command.raiseFeatureLevel(to: level)], now: now) { leaderState.revertFeatureLevel(to: before) }
    }
}
