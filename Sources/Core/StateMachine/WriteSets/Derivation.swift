// Derived prefixes, such as indexes and totals. Their state is that of the job which builds them.
//
// A run records what it derives from what. An entry names the derivations whose hooks have seen it. Apply compares the two
// with the keys that have really changed, so a path that knows nothing about derived keys makes them stale, never wrong.
//
// The record is also the job's claim to its prefixes, without which it may delete nothing there. The claim outlasts the binding, and
// ends when somebody else puts a key below them.

import MoonraftFormats
import MoonraftKVCodec
import MoonraftMVCC

/// What one job of a plugin builds, and its hook maintains.
package struct Derivation: Equatable, Sendable {
    /// Identifies the binding, the job and what they compute.
    package typealias Fingerprint = [UInt8]

    /// `BINDING/NAME`.
    package let job: String
    /// The id of the binding.
    package let plugin: String
    package let prefixes: [[UInt8]]
    package let sources: [[UInt8]]
    package let fingerprint: Fingerprint

    package init(job: String, prefixes: [[UInt8]], sources: [[UInt8]], fingerprint: Fingerprint) {
        self.job = job
        plugin = String(job.prefix { $0 != "/" })
        self.prefixes = prefixes
        self.sources = sources
        self.fingerprint = fingerprint
    }

    init(proto: Format_Derivation) {
        self.init(
            job: proto.job, prefixes: proto.prefixes.map { Array($0) }, sources: proto.sources.map { Array($0) },
            fingerprint: Array(proto.fingerprint))
    }

    var proto: Format_Derivation {
        .with {
            $0.job = job
            $0.prefixes = prefixes.map { .init($0) }
            $0.sources = sources.map { .init($0) }
            $0.fingerprint = .init(fingerprint)
        }
    }

    package func derives(_ key: some Sequence<UInt8>) -> Bool { prefixes.contains { key.starts(with: $0) } }

    /// Whether somebody other than its plugin has put a key below its prefixes.
    func hasForeignPut(in batch: EventBatch) -> Bool {
        batch.events.indices.contains { position in
            let event = batch.events[position]
            return !event.isDelete && batch.with(event.key) { derives($0) } && batch.plugin(of: position) != plugin
        }
    }

    /// Whether the derived keys may be wrong after these changes.
    func isBroken(by batch: EventBatch, isSeen: Bool) -> Bool {
        // A derived key may share the lease of its source.
        if isSeen, batch.reason == .leaseExpired || batch.reason == .leaseRevoked { return false }
        return batch.events.indices.contains { position in
            batch.with(batch.events[position].key) { key in
                if derives(key) { return !isSeen || batch.plugin(of: position) != plugin }
                return !isSeen && sources.contains { key.starts(with: $0) }
            }
        }
    }
}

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
