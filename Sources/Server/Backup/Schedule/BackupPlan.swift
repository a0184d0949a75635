// Decides which member makes a scheduled backup, when, and which old backups are deleted. Pure.

import MoonraftBase
import MoonraftSettings

/// The settings of scheduled backups.
package struct BackupOptions: Equatable, Sendable {
    /// Empty: this member makes no backups.
    package var directory = ""
    package var intervalSeconds = NodeConfiguration().backup.interval.wholeSeconds
    /// How many backups of the same data stay in the directory; at least 1.
    package var keep = NodeConfiguration().backup.keep
    /// Every member makes backups, not only one.
    package var everyMember = false

    package init() {}
}

/// The decisions that follow from one scan of the backup directory.
package struct BackupPlan: Sendable {
    /// The histories that belong to the data of this cluster. There are several when members began without knowing of
    /// each other's backups.
    ///
    /// If the cluster reverts to an older state, a history ends, and the next number follows it. Ended histories stay
    /// in the set, so no member resumes them.
    package let histories: Set<UInt32>
    /// This member's rank: how many members come before it; nil if it never makes a backup.
    package let place: Int?
    /// The histories that have not ended.
    private let current: Set<UInt32>
    /// The backups of this data that count for this member.
    private let names: [BackupName]
    /// Backups under the same cluster id that hold other data.
    private let foreignBackups: [BackupName]
    private let view: BackupView
    private let options: BackupOptions

    /// - Parameters:
    ///   - files: the names in the directory. Files of other clusters, and unrelated files, are ignored.
    ///   - known: histories that earlier scans have found. The member that confirmed them may be gone.
    package init(
        _ files: [String], cluster: UInt64, view: BackupView, known: Set<UInt32> = [], options: BackupOptions
    ) {
        let all = files.compactMap { BackupName($0) }.filter { $0.cluster == cluster }
        let proven = all.filter { view.writers.contains($0.writer) }
        let histories = known.union(view.reported.map(\.history)).union(proven.map(\.history))
        let current = histories.filter { !histories.contains($0 &+ 1) }
        self.histories = histories
        self.current = current
        names = all.filter { current.contains($0.history) && (!options.everyMember || $0.writer == view.writer) }
        foreignBackups = all.filter { !current.contains($0.history) }
        place = options.everyMember ? 0 : view.place
        self.view = view
        self.options = options
    }

    // MARK: When

    /// The newest backup in the directory. A time in the future comes from a clock that was wrong, and would stop the
    /// backups until then.
    package func newest(at now: Int64) -> BackupName? {
        names.filter { $0.time <= now + Self.clockTolerance }.max { $0.time < $1.time }
    }

    /// Seconds until this member makes the next backup; 0 when it is due. Nil if it never does.
    ///
    /// A member waits once for each member ranked before it, and takes over if there is still no backup.
    ///
    /// - Parameter since: when it got its rank.
    package func secondsLeft(at now: Int64, since: Int64) -> Int64? {
        guard let place else { return nil }
        let reported = options.everyMember ? [] : view.reported.map(\.time)
        let newest = (reported + [newest(at: now)?.time].compactMap(\.self)).map { min($0, now) }.max()
        var due = newest.map { $0 + options.intervalSeconds } ?? min(since, now)
        if place > 0 { due = max(due, min(since, now)) + Int64(place) * patience }
        return max(0, due - now)
    }

    /// How long a member waits for each member ranked before it, in seconds.
    private var patience: Int64 { min(max(options.intervalSeconds, Self.leastPatience), Self.maxPatience) }

    // MARK: What stays

    /// A new backup of this member. `revision` is that of the cluster's data after this scan.
    package func name(cluster: UInt64, at time: Int64, revision: Int64) -> BackupName {
        var history = current.min() ?? view.writer
        if hasGoneBack(to: revision) { history &+= 1 }
        return BackupName(cluster: cluster, time: time, revision: revision, history: history, writer: view.writer)
    }

    /// Whether the cluster has lost revisions that are in a backup, for example because all members run on old copies
    /// of their disks. The backup existed before the cluster reported its revision, so there is no other explanation.
    private func hasGoneBack(to revision: Int64) -> Bool { names.contains { $0.revision > revision } }

    /// The backups beyond `keep`, oldest first. The one that was just made and checked always stays, and so does
    /// everything with a later revision.
    ///
    /// Revisions determine the order, because a clock can be wrong. Among equal revisions, a time in the future counts
    /// as the oldest: such files must not displace those with a correct time.
    package func surplus(after made: BackupName) -> [BackupName] {
        func age(_ name: BackupName) -> (Int64, Int, Int64) {
            (name.revision, name.time > made.time + Self.clockTolerance ? 0 : 1, name.time)
        }
        let others = names.filter { $0 != made && $0.revision <= made.revision }.sorted { age($0) < age($1) }
        return Array(others.prefix(max(0, others.count + 1 - max(1, options.keep))))
    }

    /// Backups of other data, which rotation leaves alone. `revision` is that of the cluster's data after this scan.
    package func otherData(at revision: Int64) -> [BackupName] {
        foreignBackups + (hasGoneBack(to: revision) ? names : [])
    }

    /// How far the clocks of members that share a directory may differ, in seconds.
    private static let clockTolerance: Int64 = 60
    private static let leastPatience: Int64 = 10
    private static let maxPatience: Int64 = 600
}
