import MoonraftStateMachine

/// What the scripts of one request have read. Its entry carries the reads, and each member checks them at apply.
package final class ReadSet {
    /// All reads use this revision, so scripts see one state of the store. A rejection is then as valid as a write.
    package let revision: Int64
    package private(set) var reads: [TrackedRead] = []
    /// The id of the plugin that made each read.
    package private(set) var plugins: [String] = []
    private var known: Set<TrackedRead> = []
    /// The tickets of the pending writes that scripts have seen.
    var dependencies: Set<UInt64> = []

    init(revision: Int64) { self.revision = revision }

    /// Whether a script has seen a write that may still fail.
    package var dependsOnPendingWrites: Bool { !dependencies.isEmpty }

    /// - Returns: false if there are too many reads.
    func add(_ read: TrackedRead, by plugin: String) -> Bool {
        guard known.insert(read).inserted else { return true }
        guard reads.count < Additions.maxReads else {
            known.remove(read)
            return false
        }
        reads.append(read)
        plugins.append(plugin)
        return true
    }
}
