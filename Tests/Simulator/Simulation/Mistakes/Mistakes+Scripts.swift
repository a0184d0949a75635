// Leads from a mistake to its script.

extension Simulation {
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
        case .stagingBesideCluster: stagingBesideCluster()
        case .oldMajorityReturns: oldMajorityReturns()
        case .copyBesideIdleCluster: copyBesideIdleCluster()
        case .wrongSizes: setWrongSizes()
        case .damageBeforeShrink: damageBeforeShrink()
        case .restartWhileJoining: restartWhileJoining()
        case .silentDivergence: divergeSilently()
        case .copiedDivergence: copyDivergence()
        case .stalledDisk: stallDisk()
        case .growthDuringRepair: growDuringRepair()
        case .restoreWithoutMinority: LivenessCheck.restoreMajority(of: self)
        }
        pass(timeouts: 0...15)
    }

    /// A write with a key of its own, a read of the latest one, or a delete that changes nothing.
    func nextOperationOfLedger() -> Operation.Kind {
        if ledger.isReadOnly, workRandom.chance(700) { return .delete(key: Past.key(of: nextOperation)) }
        if let last = ledger.sent.last, workRandom.chance(400) || ledger.isReadOnly {
            return .read(key: Past.key(of: last), isSerializable: false, revision: 0)
        }
        ledger.sent.append(nextOperation)
        return .put(key: Past.key(of: nextOperation), value: [1], lease: 0)
    }
}
