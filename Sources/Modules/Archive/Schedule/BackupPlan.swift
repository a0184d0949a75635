// Decides when a base backup is due, and which old ones are deleted. Pure.

import MoonraftBase

/// The decisions that follow from one scan of the backup directory.
struct BackupPlan: Sendable {
    /// The timelines that belong to the data of this cluster. There are several when members began without knowing of
    /// each other's backups.
    ///
    /// If the cluster reverts to an older state, a timeline ends, and the next number follows it. Ended timelines stay
    /// in the set, so no member resumes them.
    let timelineIDs: Set<UInt32>
    /// The timelines that have not ended.
    private let current: Set<UInt32>
    /// The backups of this data that count for this member, oldest first. Revisions determine the order, because a clock can be wrong.
    let names: [BackupName]
    /// The same for changes.
    private let changes: [ChangesName]
    /// Backups under the same cluster id that hold other data. Rotation leaves them alone.
    let foreignBackups: [BackupName]
    private let view: BackupView
    private let options: BackupOptions
    /// The ``SteadyClock`` at the scan.
    var steadyTime: Int64 = 0

    /// - Parameters:
    ///   - files: the names in the archive. Files of other clusters, and unrelated files, are ignored.
    ///   - known: timelines that earlier scans have found. The member that confirmed them may be gone.
    ///   - reported: the timeline of the cluster's writer.
    init(
        _ files: [String], cluster: UInt64, view: BackupView, known: Set<UInt32> = [], reported: UInt32? = nil,
        options: BackupOptions
    ) {
        let all = files.compactMap { BackupName($0) }.filter { $0.cluster == cluster }
        let allChanges = files.compactMap { ChangesName($0) }.filter { $0.cluster == cluster }
        let written = all.map { ($0.timelineID, $0.writer) } + allChanges.map { ($0.timelineID, $0.writer) }
        // A running cluster hears from its members when its timeline ends. A later one that only the archive shows has been begun
        // by a copy of this cluster.
        let proven = written.filter { view.writers.contains($0.1) || $0.0 == view.firstTimelineID }.map(\.0)
            .filter { timelineID in !known.contains { Self.ends($0, by: timelineID) } }
        let timelineIDs = known.union([reported].compactMap(\.self)).union(proven)
        let current = Self.current(of: timelineIDs)
        self.timelineIDs = timelineIDs
        self.current = current
        func counts(_ timelineID: UInt32, _ writer: UInt32) -> Bool {
            current.contains(timelineID) && (!options.everyMember || writer == view.writer)
        }
        names = all.filter { counts($0.timelineID, $0.writer) }
            .sorted { ($0.revision, $0.steadyTime, $0.time) < ($1.revision, $1.steadyTime, $1.time) }
        self.changes = allChanges.filter { counts($0.timelineID, $0.writer) }
        foreignBackups = all.filter { !current.contains($0.timelineID) }
        self.view = view
        self.options = options
    }

    /// The timelines that no other one has ended.
    static func current(of timelineIDs: Set<UInt32>) -> Set<UInt32> {
        timelineIDs.filter { timelineID in !timelineIDs.contains { ends(timelineID, by: $0) } }
    }

    /// The next number ends a timeline. So do the few after it, because an operator may have deleted those between.
    private static func ends(_ timelineID: UInt32, by other: UInt32) -> Bool {
        (1...maxSkippedTimelines).contains(other &- timelineID)
    }

    private static let maxSkippedTimelines: UInt32 = 16

    /// The timeline that this member continues.
    var timeline: Timeline { Timeline(id: current.min() ?? view.firstTimelineID, bases: names, changes: changes) }

    /// All timelines that have not ended, and whose objects this member may therefore delete.
    var timelines: [Timeline] { current.sorted().map { Timeline(id: $0, bases: names, changes: changes) } }

    /// Whether the cluster has a base backup here, of whatever data.
    var hasBase: Bool { !names.isEmpty || !foreignBackups.isEmpty }

    func lists(_ name: BackupName) -> Bool { names.contains(name) || foreignBackups.contains(name) }

    // MARK: When

    /// The newest backup in the directory. A time in the future comes from a clock that was wrong, and would stop the
    /// backups until then.
    func newest(at now: Int64) -> BackupName? {
        names.filter { $0.time <= now + Self.clockTolerance }.max { $0.time < $1.time }
    }

    /// Seconds until the next backup; 0 when it is due.
    func secondsLeft(at now: Int64) -> Int64 {
        // The secret key of the former recipients may be gone.
        guard let newest = newest(at: now), newest.recipients == options.recipientsHash else { return 0 }
        return max(0, min(newest.time, now) + options.intervalSeconds - now)
    }

    // MARK: What stays

    /// A new backup of this member, without its contents.
    func name(cluster: UInt64, at time: Int64) -> BackupName {
        var name = BackupName(cluster: cluster, time: time, revision: 0, timelineID: timeline.id, writer: view.writer)
        name.steadyTime = steadyTime
        name.recipients = options.recipientsHash
        return name
    }

    /// The backups beyond `keep`, oldest first. The one that was just made and checked always stays, and so does
    /// everything after it.
    func surplus(after made: BackupName) -> [BackupName] {
        Array(older(than: made).dropLast(max(0, options.keep - 1)))
    }

    /// The surplus backups that no second within the retention needs, oldest first.
    ///
    /// - Parameter newest: the backup that takes their place.
    func expired(before newest: BackupName) -> [BackupName] {
        // `keep` promises a number. The steady time loses a little at each restart, which must not add a backup to it.
        let slack = options.retentionSeconds > 0 ? 0 : Double(options.intervalSeconds) / 2
        return Array(
            unneeded(forLast: Double(options.keptSeconds) - slack, before: newest).prefix(surplus(after: newest).count))
    }

    /// The backups that may make room on a full volume, oldest first. `keep` gives way to new backups, but `retention` does not.
    func dispensable(at now: Int64) -> [BackupName] {
        guard let newest = newest(at: now) else { return [] }
        if options.retentionSeconds == 0 { return older(than: newest) }
        return unneeded(forLast: Double(options.retentionSeconds), before: newest)
    }

    /// A backup is needed until the next one is old enough too.
    private func unneeded(forLast seconds: Double, before newest: BackupName) -> [BackupName] {
        let all = older(than: newest) + [newest]
        let oldEnough = Self.latestSteadyTimes(of: all).prefix { Double(steadyTime - $0) >= seconds * 1000 }
        return Array(all.prefix(oldEnough.count).dropLast())
    }

    /// Two members that miss each other's backups in their lists count the steady time apart, so it can jump ahead between two
    /// backups. It therefore counts only as far as the wall clock confirms it, unless that has been set back.
    private static func latestSteadyTimes(of bases: [BackupName]) -> [Int64] {
        // A name has whole seconds, and gets its two times one after the other.
        let imprecision: Int64 = 2
        var times = bases.map(\.steadyTime)
        for index in bases.indices.dropLast().reversed() {
            let seconds = bases[index + 1].time - bases[index].time
            if seconds < -clockTolerance { continue }
            times[index] = max(times[index], times[index + 1] - 1000 * (max(0, seconds) + imprecision))
        }
        return times
    }

    /// The changes that no restore needs without these backups.
    func obsoleteChanges(without removed: [BackupName]) -> [ChangesName] {
        let kept = names.filter { !removed.contains($0) }
        return current.sorted().flatMap { timelineID in
            let timeline = Timeline(id: timelineID, bases: kept, changes: changes)
            // A timeline that has been given up for an equal one ends with its last base backup.
            return timeline.bases.isEmpty && timelineID != current.min() ? timeline.changes : timeline.obsoleteChanges
        }
    }

    /// The obsolete changes that may be deleted after these backups. Unless one was deleted, the changes before the oldest
    /// backup stay, because the list may have left theirs out.
    func expiredChanges(without removed: [BackupName]) -> [ChangesName] {
        let oldest = names.map(\.index).min() ?? 0
        return obsoleteChanges(without: removed).filter { !removed.isEmpty || $0.indexes.upperBound > oldest }
    }

    private func older(than made: BackupName) -> [BackupName] { Array(names.prefix(names.firstIndex(of: made) ?? 0)) }

    /// How far the clocks of members that share a directory may differ, in seconds.
    static let clockTolerance: Int64 = 60
}
