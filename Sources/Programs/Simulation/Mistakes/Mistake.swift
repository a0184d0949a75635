// Every fifth run follows a short script in which the operator makes one mistake. The seed chooses the members and the times,
// and the ordinary crashes, pauses and partitions go on meanwhile.

/// The script of a run.
enum Mistake: CaseIterable {
    case rollBackOne, rollBackMajority, rollBackBeforeGrowth, cloneVolume, emptyVolumes
    case restoreBesideCluster, restoreTwice, forceInPartition
    case wrongSizes, damageBeforeShrink, restartWhileJoining
    case silentDivergence, copiedDivergence, stalledDisk, growthDuringRepair

    /// Nil for a run without a mistake.
    init?(seed: UInt64) {
        guard seed % 5 == 4 else { return nil }
        self = Self.allCases[Int(seed / 5 % UInt64(Self.allCases.count))]
    }

    /// Whether the cluster has managed membership; nil if the script works with both kinds.
    private var needsManagedMembership: Bool? {
        switch self {
        case .wrongSizes, .damageBeforeShrink, .restartWhileJoining: true
        case .growthDuringRepair: false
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
        case .growthDuringRepair: knobs.initialMembers = 3
        default: break
        }
    }
}

extension Simulation {
    /// Whether the operator makes a mistake in the run of this seed.
    package static func hasMistake(seed: UInt64) -> Bool { Mistake(seed: seed) != nil }

    /// Follows the script of a mistake. It ends early if the faults keep the cluster from working.
    func make(_ mistake: Mistake) {
        guard awaitCluster(of: wantedSize) else { return }
        switch mistake {
        case .rollBackOne: rollBack(count: 1)
        case .rollBackMajority: rollBack(count: knobs.initialMembers / 2 + 1)
        case .rollBackBeforeGrowth: rollBackBeforeGrowth()
        case .cloneVolume: cloneVolume()
        case .emptyVolumes: emptyVolumes()
        case .restoreBesideCluster: restoreBesideCluster()
        case .restoreTwice: restoreTwice()
        case .forceInPartition: forceInPartition()
        case .wrongSizes: setWrongSizes()
        case .damageBeforeShrink: damageBeforeShrink()
        case .restartWhileJoining: restartWhileJoining()
        case .silentDivergence: divergeSilently()
        case .copiedDivergence: copyDivergence()
        case .stalledDisk: stallDisk()
        case .growthDuringRepair: growDuringRepair()
        }
        pass(timeouts: 0...15)
    }

    /// A write with a key of its own, or a read of the latest one.
    func nextOperationOfLedger() -> Operation.Kind {
        if let last = ledger.sent.last, workRandom.chance(400) {
            return .read(key: Past.key(of: last), isSerializable: false, revision: 0)
        }
        ledger.sent.append(nextOperation)
        return .put(key: Past.key(of: nextOperation), value: [1], lease: 0)
    }
}
