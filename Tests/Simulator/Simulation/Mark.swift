// Rare branches of the core that the seeds must reach, like TigerBeetle's marks. A check proves nothing about code that never
// runs. The simulator recognizes each branch by an effect, a log event or a state, so the core needs no counters.

import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

/// A rare branch.
package enum Mark: Int, CaseIterable, Sendable {
    // Consensus and repair.
    case jointMembership, snapshotInstalled, snapshotUnused, tornWriteCut, logRepaired, logRepairWaits, databaseRepaired
    case haltedMemberLeads, haltedMemberFollowsChange, stalledLeaderResigns, stalled, lostQuorum
    case followerCommitsFirst, leaseOutlivesDiskPause, onlyLearnerKnowsRemoval
    case deadLeaderSuspected, liveLeaderSuspected
    // Hand-overs.
    case fasterMemberTakesOver, preferredMemberTakesOver
    // Data directories.
    case toldOfRemoval, removedByDivergedPeer, emptiedDirectory, outdatedDirectory, outgrownDirectory, clonedDirectory
    case stoppedBeforeJoining, emptyCopyDiscarded, earlierCopyReplaced, bothCopiesKept
    // Lineages.
    case otherEntries, otherEntryInRaft, forkMet, conceded, concessionRelayed, concessionEnded, otherLineageAlarm,
        revisionRaised, copyConceded
    // Liveness.
    case coreServed, coreServedWithSlowDisks, coreDissolved, coreMemberCutFromLeader, restoredMajorityServed
    // Releases.
    case upgradeEnded
    // Hashes.
    case outvoted, corruptAlarm, shrinkVerified, shrinkFindsDamage
}

/// How often each mark was reached.
package struct MarkCounts: Sendable {
    private var counts = [Int](repeating: 0, count: Mark.allCases.count)

    package init() {}

    package subscript(mark: Mark) -> Int { counts[mark.rawValue] }

    /// Counts each mark that a run has reached once.
    package mutating func add(run: MarkCounts) {
        for position in counts.indices where run.counts[position] > 0 { counts[position] += 1 }
    }

    mutating func add(_ mark: Mark) { counts[mark.rawValue] += 1 }
}

extension MarkCounts {
    /// Some branches differ only in their messages. If one is reworded, its mark is reported as never reached.
    private static let phrases: [(String, Mark)] = [
        ("permanently removed", .removedByDivergedPeer), ("and this one is empty", .emptiedDirectory),
        ("on its disk, but its log ends", .outdatedDirectory), ("when this member was alone", .outgrownDirectory),
        ("has committed other entries", .otherEntries), ("has another entry at index", .otherEntryInRaft),
        ("a backup was restored or", .forkMet), ("has other data than the cluster", .outvoted),
        ("serves clients again", .concessionEnded), ("has no quorum", .lostQuorum),
    ]

    mutating func add(message: String) {
        for (phrase, mark) in Self.phrases where self[mark] == 0 && message.contains(phrase) { add(mark) }
    }

    /// Adds what one round of a turn shows.
    mutating func add(_ effects: Effects, of replica: Replica) {
        for warning in effects.warnings { add(message: warning) }
        for event in effects.logEvents { add(event) }
        if effects.install != nil { add(.snapshotInstalled) }
        if effects.unusedSnapshot != nil { add(.snapshotUnused) }
        if effects.hashHistory?.verifiesFile == true { add(.shrinkVerified) }
        if effects.peers != nil, replica.raft.confState.isJoint { add(.jointMembership) }
        if effects.restoredRevision != nil, effects.applied.contains(where: { $0.kind == .beginLineage }) {
            add(.revisionRaised)
        }
        for case .sendHelloAs(let info) in effects.handshakes where info.precedence.concession != .none {
            add(info.precedence.concession == .direct ? .conceded : .concessionRelayed)
        }
        guard effects.softState?.role == .leader, replica.isRepairing else { return }
        add(.haltedMemberLeads)
        if replica.machine.appliedIndex > 0, ConfState(stored: replica.machine.confState) != replica.raft.confState {
            add(.haltedMemberFollowsChange)
        }
    }

    private mutating func add(_ event: NodeLogEvent) {
        switch event {
        case .logRepaired: add(.logRepaired)
        case .logRepairWaits: add(.logRepairWaits)
        case .repairFinished: add(.databaseRepaired)
        case .leaderLost(_, _, .diskStalled): add(.stalledLeaderResigns)
        case .alarmRaised(.otherLineage, _, _, _): add(.otherLineageAlarm)
        case .alarmRaised(.corrupt, _, _, _), .alarmRaised(.dispute, _, _, _): add(.corruptAlarm)
        case .note(_, let text): add(message: text)
        default: break
        }
    }
}
