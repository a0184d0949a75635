import MoonraftKVCodec
import MoonraftStateMachine
import OrderedCollections

/// What the scripts of one request have read. Its entry carries the reads, and each member checks them at apply.
package final class ReadSet {
    /// All reads use this revision, so scripts see one state of the store. A rejection is then as valid as a write.
    package let revision: Int64
    package var reads: [TrackedRead] { distinct.reads.elements }
    /// The id of the plugin that made each read.
    package var plugins: [String] { distinct.plugins }
    private var known: (reads: OrderedSet<TrackedRead>, plugins: [String]) = ([], [])
    /// These may repeat each other. A script that writes nothing never needs to know.
    private var recent: [(read: TrackedRead, plugin: String)] = []
    /// The tickets of the pending writes that scripts have seen.
    var dependencies: Set<UInt64> = []

    /// The keys of the lease that the request ends, in order. The read of the lease covers them.
    private(set) var endingKeys: [[UInt8]] = []

    init(revision: Int64) { self.revision = revision }

    /// What the keys of an ending lease add to the limits on reads and writes.
    var extraLimit: Int { endingKeys.count * PluginWriteSet.maxMoreForEachLeaseKey }

    /// Adds that a lease has exactly these keys.
    func add(lease: Int64, _ keys: LeaseKeys, by plugin: String) {
        _ = add(TrackedRead([0], [0], .leased(lease, keys: keys.attached.count, since: keys.revision)), by: plugin)
        if keys.attached.isComplete { endingKeys = keys.attached.keys }
    }

    /// Apply goes through all keys of the lease for each prefix.
    static let maxLeasePrefixes = 16

    /// Adds a read with which puts of the lease's other keys do not conflict.
    func add(lease: Int64, hasNoKeyBelow prefixes: [[UInt8]], by plugin: String) {
        for prefix in prefixes {
            let read = TrackedRead(prefix, KeyRange.prefixEnd(prefix), .leased(lease, keys: 0, since: revision))
            _ = add(read, by: plugin)
        }
    }

    private func isEnding(_ key: [UInt8]) -> Bool {
        endingKeys[endingKeys.partitionPoint { $0.precedes(key) }...].first == key
    }

    /// Whether a script has seen a write that may still fail.
    package var dependsOnPendingWrites: Bool { !dependencies.isEmpty }

    /// - Returns: false if there are too many reads.
    func add(_ read: TrackedRead, by plugin: String) -> Bool {
        if case .unchanged(keys: 1, _) = read.expectation, read.rangeEnd.isEmpty, isEnding(read.key) { return true }
        recent.append((read, plugin))
        let limit = PluginWriteSet.maxReads + extraLimit
        if known.reads.count + recent.count <= limit || distinct.reads.count <= limit { return true }
        known.reads.removeLast()
        known.plugins.removeLast()
        return false
    }

    private var distinct: (reads: OrderedSet<TrackedRead>, plugins: [String]) {
        if recent.isEmpty { return known }
        if known.reads.isEmpty { known.reads.reserveCapacity(recent.count) }
        for (read, plugin) in recent where known.reads.append(read).inserted { known.plugins.append(plugin) }
        recent.removeAll(keepingCapacity: true)
        return known
    }
}
