// Every fifth run follows a short script in which the operator makes one mistake. The seed chooses the members and the times,
// and the ordinary crashes, pauses and partitions go on meanwhile.

/// The script of a run.
enum Mistake: CaseIterable {
    case rollBackOne, rollBackMajority, rollBackBeforeGrowth, cloneVolume, emptyVolumes
    case restoreBesideCluster, restoreTwice, forceInPartition, stagingBesideCluster, oldMajorityReturns
    case wrongSizes, damageBeforeShrink, restartWhileJoining
    case silentDivergence, copiedDivergence, stalledDisk, growthDuringRepair
    case restoreWithoutMinority, copyBesideIdleCluster

    /// Nil for a run without a mistake.
    init?(seed: UInt64) {
        guard seed % 5 == 4 else { return nil }
        self = Self.allCases[Int(seed / 5 % UInt64(Self.allCases.count))]
    }

    /// Whether the cluster has managed membership; nil if the script works with both kinds.
    private var needsManagedMembership: Bool? {
        switch self {
        case .wrongSizes, .damageBeforeShrink, .restartWhileJoining, .copyBesideIdleCluster: true
        case .growthDuringRepair, .restoreWithoutMinority: false
        default: nil
        }
    }

    /// Chooses conditions under which the script gets through.
    func adapt(_ knobs: inout Knobs, random: inout SimulationRandom) {
        knobs.isManaged = needsManagedMembership ?? random.chance(500)
        knobs.initialMembers = random.pick([3, 3, 5])
        knobs.tick = random.pick([50, 100]) * millisecond
        knobs.slowSyncTime = knobs.tick...knobs.electionTimeout * 2
        knobs.faultInterval = knobs.electionTimeout * random.pick([3, 8, 20])
        knobs.clients = 2
        knobs.thinkTime = 0...knobs.electionTimeout
        knobs.operations = .max
        knobs.changesMembership = false
        switch self {
        case .wrongSizes:
            knobs.initialMembers = 5
            // The configuration of a member that stops does not count, so a minority could then decide.
            knobs.leaveOut(.stopGracefully)
        case .damageBeforeShrink: knobs.historyComparison = nil
        case .copiedDivergence:
            knobs.initialMembers = 3
            // A member that lags behind the log gets a snapshot before any hashes can be compared.
            knobs.catchUpEntries = 1_000
        case .growthDuringRepair, .copyBesideIdleCluster: knobs.initialMembers = 3
        default: break
        }
    }
}
