import MoonraftMVCC

extension StateMachine {
    /// Marks the derivations as stale that an entry has bypassed. Call it if the entry has advanced the revision.
    @inline(never) func checkDerivations(after entry: [UInt8], _ result: inout ApplyResult) {
        // The first revision of a restored lineage changes no key, and the state was restored together with the keys.
        if result.effect == .revisionRaised { return }
        let seenBy = entry.withUnsafeBytes { try? PluginWriteSet.seenBy(in: try Command.parse($0).writeSet) } ?? []
        let broken = timers.maintained.filter { derivation in
            // A migration changes keys without events.
            guard let batch = result.events else { return true }
            return derivation.isBroken(by: batch, isSeen: seenBy.contains(derivation.fingerprint))
        }
        for derivation in broken { timers.markOutdated(derivation.job) }
        if !broken.isEmpty { result.scriptEffects.append(.timerAdvanced) }
    }
}
