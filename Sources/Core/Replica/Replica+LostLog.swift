// Tells the operator how the repair of a damaged log proceeds. RaftCore+LostLog.swift makes the decisions.

import MoonraftBase
import MoonraftRaftCore

/// A time during which the log may lack entries that this member has acknowledged.
struct LogRepair {
    /// When all members are up, they normally have a leader after this many election timeouts.
    static let usualElectionTimeouts = 5

    let since: Instant
    var hasReportedWait = false
}

extension Replica {
    /// Runs at each tick.
    func reportLogRepair(_ now: Instant) {
        guard raft.isLogIncomplete else {
            if let repair = logRepair.take() { effects.logEvents.append(.logRepaired(took: now - repair.since)) }
            return
        }
        var repair = logRepair ?? LogRepair(since: now)
        if !repair.hasReportedWait, raft.leader == nil, !raft.awaitedVoters.isEmpty,
            now - repair.since >= configuration.electionTimeout * LogRepair.usualElectionTimeouts
        {
            repair.hasReportedWait = true
            effects.logEvents.append(.logRepairWaits(for: raft.awaitedVoters.map(name)))
        }
        logRepair = repair
    }
}
