import FoundationEssentials
import MoonraftBase
import MoonraftModuleKit
import MoonraftSnapshots
import MoonraftStateMachine
import MoonraftText
import MoonraftThreads

/// The result of a restore of the newest point into a temporary data directory.
struct Drill {
    let origin: String
    let point: String
    let keyCount: Int
    /// The running hash that both the cluster and the restored state have. Nil if no change follows the base backup, whose
    /// SHA-256 then covers the whole state.
    let hash: UInt32?
    /// The last second in which the cluster is known to have had this state; nil if there is no record of it.
    let second: Int64?
    let duration: Duration

    /// Takes the steps of a real restore, and deletes the result.
    static func run(_ reader: ArchiveReader) throws -> Drill {
        let begun = Instant.now
        let state = try reader.restore(to: .newest) { _ in }
        defer { withExtendedLifetime(state) {} }
        let machine = state.machine
        guard state.comparedIndex ?? state.baseIndex == machine.appliedIndex else {
            throw ArchiveError("the archive has no hash for \(state.description)")
        }
        try writeDataDirectory(from: state.checkedDatabase(), reader.options)
        return Drill(
            origin: state.origin, point: state.description, keyCount: state.keyCount,
            hash: state.comparedIndex == nil ? nil : machine.runningHash,
            second: [state.base?.time, machine.times.newestSecond].compactMap(\.self).max(),
            duration: Instant.now - begun)
    }

    /// An archive that no cluster writes any more would otherwise pass every drill.
    ///
    /// - Parameter now: seconds since 1970.
    func checkAge(atMost maxAge: Duration, now: Int64) throws(ArchiveError) {
        guard let second else { throw ArchiveError("the age of the newest point is not known") }
        guard abs(now - second) <= maxAge.wholeSeconds else {
            throw ArchiveError(
                "the newest point is from \(RestorePoint.time(second)), which is more than \(SettingText.text(maxAge)) "
                    + (second < now ? "ago" : "ahead of this machine's clock"))
        }
    }

    private static func writeDataDirectory(
        from database: SnapshotRestore.CheckedDatabase, _ options: ArchiveReader.Options
    ) throws {
        let scratch = try ScratchDirectory(in: options.scratchParent ?? ScratchDirectory.usualParent)
        defer { try? FileManager.default.removeItem(atPath: scratch.path) }
        var restore = SnapshotRestore(
            snapshot: database.path, dataDirectory: "\(scratch.path)/data", name: "drill",
            members: [("drill", ["http://drill.invalid:2380"])], clusterToken: "drill")
        restore.checked = database
        restore.wal = options.storage.wal
        restore.backend = options.storage.backend
        _ = try restore.run()
    }
}
