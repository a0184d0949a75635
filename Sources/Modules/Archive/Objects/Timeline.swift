// A timeline is one branch of the archive. Programs call it "history" in their flags and messages.
//
// Objects continue each other only within one `HISTORY`. A member continues a timeline if the incarnation of one of its
// cluster's members has written to it. When a member takes over the changes, and before each base backup, it lists the
// archive, catches up with the leader, and compares the two (`Timeline.isLeft`). It begins a new timeline if the
// archive has one of these:
//
// - a later index or revision than the member;
// - an index from before a forced new cluster;
// - another entry at its last index, if the member still has that entry in memory;
// - a revision that is older than the member's table of times allows. This table is replicated and survives restarts
//   and compactions. Its old rows are sparser, so it shows a rollback for at least 64 times as long as the period that
//   was lost.
//
// A member deletes only objects of the timeline that it continues. It orders base backups by revision and steady time,
// because clocks can be wrong.
//
// An archive has these objects:
//
// - `moonraft-CLUSTER-TIME-rREVISION-HISTORY-WRITER-iINDEX-sSTEADY-tSECOND.db`: a backup
// - `changes-CLUSTER-TIME-rREVISION-HISTORY-WRITER-iFIRST-LAST-CHECK.zst`: committed entries of the log
// - `sha256-BACKUP.txt`: the SHA-256 of an encrypted base backup, in the format of `sha256sum`
// - `moonraft-claim-CLUSTER-WRITER.txt`: nothing; a member is about to write the first base backup
// - `moonraft-trial-NUMBER.txt`: nothing; `moonctl config apply` writes and deletes it in a new place
// - `moonraft-address-CLUSTER-HASH.txt`: nothing; a member has used the archive from the peer URL with this hash

import MoonraftBase
import MoonraftRaftCore

/// The objects of one timeline in an archive, and what can be restored from them. It knows only their names.
///
/// Objects of changes may overlap, because a former writer may finish its upload. In one timeline they hold the same
/// entries there.
struct Timeline: Sendable {
    /// A state that a name describes.
    struct Point: Equatable, Sendable {
        let time: Int64
        let revision: Int64
    }

    /// Every state from the first base backup to the end can be restored.
    struct Window: Equatable, Sendable {
        var bases: [BackupName]
        var end: Point
        /// The entry that leads to the end.
        var lastIndex: LogIndex

        var start: Point { Point(time: min(firstSecond, end.time), revision: bases[0].revision) }

        /// False if the window ends within the second of its first write. Only its revisions can then be restored.
        var hasSeconds: Bool { firstSecond <= end.time }

        /// A time means the beginning of a second, and a base backup can have writes of the second in which it was made.
        private var firstSecond: Int64 { max(bases[0].time, bases[0].revisionTime.map { $0 &+ 1 } ?? 0) }
    }

    /// The usual time for an upload of changes, rounded up.
    private static let uploadSeconds: Int64 = 2

    let id: UInt32
    /// Oldest first.
    let bases: [BackupName]
    /// By their first index.
    let changes: [ChangesName]

    init(id: UInt32, bases: [BackupName], changes: [ChangesName]) {
        self.id = id
        self.bases = bases.filter { $0.timelineID == id }.sorted {
            ($0.index, $0.revision, $0.steadyTime, $0.time) < ($1.index, $1.revision, $1.steadyTime, $1.time)
        }
        self.changes = changes.filter { $0.timelineID == id }.sorted {
            ($0.indexes.lowerBound, $1.indexes.upperBound) < ($1.indexes.lowerBound, $0.indexes.upperBound)
        }
    }

    /// All timelines in a store, the one that was written last at the end. Members may change the store meanwhile.
    static func all(in store: any ObjectStore) throws -> [Timeline] {
        // A list is not atomic. It can miss both a deleted object and its replacement, but then the next list has the latter.
        func listTwice(_ prefix: String) throws -> [String] {
            try Set(store.list(prefix)).union(store.list(prefix)).sorted()
        }
        // A base backup expires before its changes. In this order, no base backup is listed without them.
        let changes = try listTwice(ChangesName.prefix).compactMap(ChangesName.init)
        let bases = try listTwice(BackupName.prefix).compactMap { BackupName($0) }
        return Set(bases.map(\.timelineID) + changes.map(\.timelineID))
            .map { Timeline(id: $0, bases: bases, changes: changes) }
            .sorted { ($0.newest.time, $0.id) < ($1.newest.time, $1.id) }
    }

    /// The changes without a gap, each with the object that ends them.
    var runs: [(first: LogIndex, last: ChangesName)] {
        var runs: [(first: LogIndex, last: ChangesName)] = []
        for name in changes {
            if let end = runs.last?.last.indexes.upperBound, name.indexes.lowerBound <= end + 1 {
                if name.indexes.upperBound > end { runs[runs.count - 1].last = name }
            } else {
                runs.append((name.indexes.lowerBound, name))
            }
        }
        return runs
    }

    /// The points that can be restored. Every report and every decision about them derives from this.
    ///
    /// Oldest first. There is a gap between any two.
    var windows: [Window] {
        let runs = runs
        var windows: [Window] = []
        for base in bases {
            var end = Point(time: base.time, revision: base.revision)
            let run = runs.first { $0.first <= base.index + 1 && base.index < $0.last.indexes.upperBound }
            if let last = run?.last { end = Point(time: max(end.time, last.time), revision: last.revision) }
            var window = Window(bases: [base], end: end, lastIndex: run?.last.indexes.upperBound ?? base.index)
            if let reach = windows.last?.lastIndex, base.index <= reach, base.hasIndex {
                window.bases = windows.removeLast().bases + [base]
            }
            windows.append(window)
        }
        return windows
    }

    /// The newest state that any object describes, whether or not it can be restored.
    var newest: Point {
        Point(
            time: (bases.map(\.time) + changes.map(\.time)).max() ?? 0,
            revision: (bases.map(\.revision) + changes.map(\.revision)).max() ?? 0)
    }

    /// Whether the newest changes follow a gap, and no base backup follows that gap.
    var endsWithoutBase: Bool { (runs.last?.last.indexes.upperBound ?? 0) > restorableIndex }

    /// The last entry that the newest base backup and its changes lead to; 0 without one.
    var restorableIndex: LogIndex { windows.last?.lastIndex ?? 0 }

    /// What cannot be restored although it should be, with one sentence for each defect.
    ///
    /// - Parameter changeInterval: that of the cluster. With zero, nothing is expected between the base backups.
    func defects(changeInterval: Duration) -> [String] {
        let subject = "history \(id.hexadecimal)"
        var windows = windows
        guard let last = windows.last else { return ["\(subject) has no base backup"] }
        if awaitsChanges(before: last, changeInterval: changeInterval) { windows.removeLast() }
        var defects: [String] = []
        for (before, after) in zip(windows, windows.dropFirst()) {
            guard changeInterval > .zero, before.bases[0].hasIndex, before.end.revision < after.start.revision else {
                continue
            }
            let advice = changes.isEmpty ? " (if the cluster archives none, add --backup.change-interval 0)" : ""
            defects.append(
                "\(subject) lacks the changes between r\(before.end.revision) and r\(after.start.revision)\(advice)")
        }
        if endsWithoutBase {
            defects.append("\(subject) has changes up to r\(newest.revision) that follow a gap and have no base backup")
        }
        return defects
    }

    /// A base backup does not wait for the changes, so the newest one can have writes whose upload was not yet due.
    private func awaitsChanges(before last: Window, changeInterval: Duration) -> Bool {
        let base = last.bases[0]
        guard last.bases.count == 1, let run = runs.last, run.last.indexes.upperBound < base.index
        else { return false }
        return (base.revisionTime ?? base.time) >= base.time - changeInterval.wholeSeconds - Self.uploadSeconds
    }

    /// The object that leads furthest from the state at an index.
    func next(after index: LogIndex) -> ChangesName? {
        changes.filter { $0.indexes.contains(index + 1) }.max { $0.indexes.upperBound < $1.indexes.upperBound }
    }

    /// The objects that no restore needs: those before the oldest base backup, and those that another object contains.
    var obsoleteChanges: [ChangesName] {
        var reach = bases.first?.index ?? 0
        return changes.filter { name in
            defer { reach = max(reach, name.indexes.upperBound) }
            return name.indexes.upperBound <= reach
        }
    }
}
