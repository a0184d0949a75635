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
