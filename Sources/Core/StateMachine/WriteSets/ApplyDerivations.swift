import MoonraftMVCC

extension StateMachine {
    /// Marks the derivations as stale that an entry has bypassed, and ends the claims to prefixes where it has put keys.
    /// Call it if the entry has advanced the revision.
    @inline(never) func checkDerivations(after entry: [UInt8], _ result: inout ApplyResult) {
        // The first revision of a restored lineage changes no key, and the state was restored together with the keys.
        if result.effect == .revisionRaised { return }
        let seenBy = entry.withUnsafeBytes { try? WriteSetView.seenBy(in: try Command.parse($0).writeSet) } ?? []
        let broken = timers.claims.filter { derivation in
            guard timers[derivation.job]?.job?.isOutdated == false else { return false }
            // A migration changes keys without events.
            guard let batch = result.events else { return true }
            return derivation.isBroken(by: batch, isSeen: seenBy.contains(derivation.fingerprint))
        }
        for derivation in broken { timers.markOutdated(derivation.job) }
        let lost = timers.claims.filter { featureLevel >= .oldest && result.events.map($0.hasForeignPut) == true }
        for derivation in lost { timers.endClaim(of: derivation.job) }
        if !broken.isEmpty || !lost.isEmpty { result.scriptEffects.append(.timerAdvanced) }
    }
}

extension TimerTable {
    /// Ends the claim to a prefix in which an import puts this key. The other claims remain, so that their jobs can rebuild them.
    mutating func endClaims(toImported key: UnsafeRawBufferPointer) {
        for derivation in claims where derivation.derives(key) {
            markOutdated(derivation.job)
            endClaim(of: derivation.job)
        }
    }
}

extension Derivation {
    /// The prefixes that its job has not claimed yet.
    package func unclaimedPrefixes(in table: TimerTable) -> [[UInt8]] {
        let claim = table[job]?.job?.derivation
        return prefixes.filter { claim?.derives($0) != true }
    }

    /// A prefix that has keys which no job has derived, so that a run would delete the data of clients. The keys of
    /// another job do not count, because its binding may only have changed its id.
    package func occupiedPrefix(in table: TimerTable, keyCount: ([UInt8]) -> Int) -> [UInt8]? {
        prefixes.first { prefix in !table.claims.contains { $0.derives(prefix) } && keyCount(prefix) > 0 }
    }
}
