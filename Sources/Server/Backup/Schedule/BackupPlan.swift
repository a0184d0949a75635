// Decides which member makes a scheduled backup, when, and which old backups are deleted. Pure.

import CMoonraftSupport
import MoonraftBase
import MoonraftCryptography

/// The settings of the archive.
package struct BackupOptions: Equatable, Sendable {
    package var intervalSeconds: Int64 = 3600
    /// How many backups of the same data stay in the directory; at least 1.
    package var keep = 24
    /// Every member makes backups, not only one.
    package var everyMember = false
    /// The cluster that may begin to write although the archive belongs to another one.
    package var allowedCluster: UInt64?
    /// Zero: there are only base backups.
    package var changeInterval = Duration.seconds(1)
    /// Zero: what `keep` and the interval give.
    package var retentionSeconds: Int64 = 0
    package var recipients: [AgeRecipient] = []

    package init() {}

    /// How long each point stays restorable.
    package var keptSeconds: Int64 { retentionSeconds > 0 ? retentionSeconds : Int64(keep - 1) * intervalSeconds }

    /// See ``BackupName/recipients``.
    var recipientsHash: UInt32? {
        let keys = Set(recipients).map(\.bytes).sorted { $0.lexicographicallyPrecedes($1) }.flatMap(\.self)
        return keys.isEmpty ? nil : moonraft_crc32c(0, keys, keys.count)
    }
}

/// The decisions that follow from one scan of the backup directory.
package struct BackupPlan: Sendable {
    /// The timelines that belong to the data of this cluster. There are several when members began without knowing of
    /// each other's backups.
    ///
    /// If the cluster reverts to an older state, a timeline ends, and the next number follows it. Ended timelines stay
    /// in the set, so no member resumes them.
    package let timelineIDs: Set<UInt32>
    /// This member's rank: how many members come before it; nil if it never makes a backup.
    package let place: Int?
    /// The timelines that have not ended.
    private let current: Set<UInt32>
    /// The backups of this data that count for this member.
    private let names: [BackupName]
    /// The same for changes.
    private let changes: [ChangesName]
    /// Backups under the same cluster id that hold other data. Rotation leaves them alone.
    package let foreignBackups: [BackupName]
    private let view: BackupView
    private let options: BackupOptions

    /// - Parameters:
    ///   - files: the names in the archive. Files of other clusters, and unrelated files, are ignored.
    ///   - known: timelines that earlier scans have found. The member that confirmed them may be gone.
    package init(
        _ files: [String], cluster: UInt64, view: BackupView, known: Set<UInt32> = [],
        options: BackupOptions
    ) {
        let all = files.compactMap { BackupName($0) }.filter { $0.cluster == cluster }
        let allChanges = files.compactMap { ChangesName($0) }.filter { $0.cluster == cluster }
        let written = all.map { ($0.timelineID, $0.writer) } + allChanges.map { ($0.timelineID, $0.writer) }
        // A running cluster hears from its members when its timeline ends. A later one that only the archive shows has been begun
        // by a copy of this cluster.
        let proven = written.filter { view.writers.contains($0.1) || $0.0 == view.firstTimelineID }.map(\.0)
            .filter { timelineID in !known.contains { Self.ends($0, by: timelineID) } }
        let timelineIDs = known.union(view.reported.map(\.timelineID)).union(proven)
        let current = Self.current(of: timelineIDs)
        self.timelineIDs = timelineIDs
        self.current = current
        func counts(_ timelineID: UInt32, _ writer: UInt32) -> Bool {
            current.contains(timelineID) && (!options.everyMember || writer == view.writer)
        }
        names = all.filter { counts($0.timelineID, $0.writer) }
        self.changes = allChanges.filter { counts($0.timelineID, $0.writer) }
        foreignBackups = all.filter { !current.contains($0.timelineID) }
        place = options.everyMember ? 0 : view.place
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

    func lists(_ name: BackupName) -> Bool { names.contains(name) || foreignBackups.contains(name) }

    /// Whether this member is the first in rank, or has made the cluster's newest backup in place of that one.
    func makesBases(at now: Int64) -> Bool {
        if place == 0 { return true }
        guard let newest = newest(at: now), newest.writer == view.writer else { return false }
        return view.reported.allSatisfy { $0.time <= newest.time }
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
        // The secret key of the former recipients may be gone.
        if place == 0, let newest = newest(at: now), newest.recipients != options.recipientsHash { return 0 }
        let reported = options.everyMember ? [] : view.reported.map(\.time)
        let newest = (reported + [newest(at: now)?.time].compactMap(\.self)).map { min($0, now) }.max()
        var due = newest.map { $0 + options.intervalSeconds } ?? min(since, now)
        if place > 0 { due = max(due, min(since, now)) + Int64(place) * patience }
        return max(0, due - now)
    }

    /// How long a member waits for each member ranked before it, in seconds.
    private var patience: Int64 { min(max(options.intervalSeconds, Self.leastPatience), Self.maxPatience) }

    // MARK: What stays

    /// A new backup of this member.
    package func name(cluster: UInt64, at time: Int64, revision: Int64) -> BackupName {
        var name = BackupName(
            cluster: cluster, time: time, revision: revision, timelineID: timeline.id, writer: view.writer)
        name.recipients = options.recipientsHash
        return name
    }

    /// The backups beyond `keep`, oldest first. The one that was just made and checked always stays, and so does
    /// everything with a later revision.
    ///
    /// Revisions determine the order, because a clock can be wrong. Among equal revisions, a time in the future counts
    /// as the oldest: such files must not displace those with a correct time.
    package func surplus(after made: BackupName) -> [BackupName] {
        let others = older(than: made)
        return Array(others.prefix(max(0, others.count + 1 - max(1, options.keep))))
    }

    /// The surplus backups that no second within the retention needs, oldest first.
    ///
    /// - Parameter newest: the backup that takes their place.
    func expired(before newest: BackupName, at now: Int64) -> [BackupName] {
        Array(unneeded(forLast: options.keptSeconds, before: newest, at: now).prefix(surplus(after: newest).count))
    }

    /// How many of the oldest backups are beyond the retention even if a clock has jumped ahead. For that, the time from one
    /// backup to the next counts as one interval at most.
    func longExpiredCount(before newest: BackupName) -> Int {
        let times = (older(than: newest) + [newest]).map(\.time)
        var age: Int64 = 0
        for i in times.indices.dropLast().reversed() {
            age += min(max(0, times[i + 1] - times[i]), options.intervalSeconds)
            if age >= options.keptSeconds { return i }
        }
        return 0
    }

    /// The backups that may make room on a full volume, oldest first. `keep` gives way to new backups, but `retention` does not.
    func dispensable(at now: Int64) -> [BackupName] {
        guard let newest = newest(at: now) else { return [] }
        if options.retentionSeconds == 0 { return older(than: newest) }
        return unneeded(forLast: options.retentionSeconds, before: newest, at: now)
    }

    /// A backup is needed until the next one is old enough too. A time in the future says nothing about an age.
    private func unneeded(forLast seconds: Int64, before newest: BackupName, at now: Int64) -> [BackupName] {
        let all = older(than: newest) + [newest]
        // Without a retention, `keep` protects the backups from a clock that is ahead.
        let cutoff = now - seconds - (options.retentionSeconds > 0 ? view.clockLead : 0)
        let old = all.prefix { $0.time <= cutoff || $0.time > now }
        return Array(all.prefix(old.lastIndex { $0.time <= now } ?? 0))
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

    /// The obsolete changes that may be deleted after these backups. Unless one was deleted, recent changes before the oldest
    /// backup stay, because the list may have left theirs out.
    func expiredChanges(without removed: [BackupName], at now: Int64) -> [ChangesName] {
        let oldest = names.compactMap(\.index).min() ?? 0
        return obsoleteChanges(without: removed).filter {
            !removed.isEmpty || $0.indexes.upperBound > oldest || $0.time <= now - options.keptSeconds
        }
    }

    private func older(than made: BackupName) -> [BackupName] {
        func age(_ name: BackupName) -> (Int64, Int, Int64) {
            (name.revision, name.time > made.time + Self.clockTolerance ? 0 : 1, name.time)
        }
        return names.filter { $0 != made && $0.revision <= made.revision }.sorted { age($0) < age($1) }
    }

    /// How far the clocks of members that share a directory may differ, in seconds.
    static let clockTolerance: Int64 = 60
    private static let leastPatience: Int64 = 10
    private static let maxPatience: Int64 = 600
}
