import MoonraftBase
import MoonraftRaftCore

/// What a reader would find in the timeline that a member continues: the last full list, and the changes that shorter lists have
/// shown since. An upload counts only once it has been listed, because some servers accept objects that they then leave out.
struct ArchiveListing {
    /// A full list in progress. Two threads make them.
    struct Scan {
        fileprivate let number: Int
        /// The changes that this list must show by itself.
        fileprivate let superseded: Set<ChangesName>
    }

    private var windows: [Timeline.Window] = []
    private var scanned = Timeline(id: 0, bases: [], changes: [])
    private var added: Set<ChangesName> = []
    private var lastBegun = 0
    private var lastFinished = 0

    /// The newest window.
    var window: Timeline.Window? { windows.last }

    /// The same, unless that is a base backup which has only overtaken the uploads of a run of changes. It will join their window.
    func window(continuedBy run: ArchiveEnd?) -> Timeline.Window? {
        guard let run, let newest = windows.last, newest.bases.count == 1, newest.lastIndex == newest.bases[0].index,
            let before = windows.dropLast().last, before.lastIndex >= run.runStart,
            before.lastIndex > before.bases[0].index
        else { return window }
        return before
    }

    mutating func beginScan() -> Scan {
        lastBegun += 1
        return Scan(number: lastBegun, superseded: added)
    }

    mutating func finish(_ scan: Scan, with timeline: Timeline) {
        guard scan.number > lastFinished else { return }
        lastFinished = scan.number
        scanned = timeline
        added.subtract(scan.superseded)
        updateWindows()
    }

    mutating func add(_ changes: [ChangesName]) {
        added.formUnion(changes)
        updateWindows()
    }

    private mutating func updateWindows() {
        windows = Timeline(id: scanned.id, bases: scanned.bases, changes: scanned.changes + added).windows
    }
}

/// Decides when a member lists the whole archive. A bucket charges for each list. Pure.
struct ScanSchedule {
    /// What a member knows without a list. Any change of it is a reason for one.
    struct Situation: Equatable {
        var isWriter: Bool
        var isRelieved: Bool
        var mayWrite: Bool
        var needsBase: Bool
        var needsCapacity: Bool
        /// When the cluster's writer has made its last base backup.
        var baseTime: Int64?
    }

    /// While this member uploads changes, or if lists are free.
    static let busyPause = Duration.seconds(10)
    static let idlePause = Duration.seconds(60)
    /// For a member that learns from another one what can be restored.
    static let standbyPause = Duration.seconds(900)

    /// When the member has work that begins with a list.
    var workAt = Instant.distantPast
    private var last: (situation: Situation, uploaded: LogIndex?, at: Instant)?

    /// Returns whether a list is due, and if so assumes that it is made.
    ///
    /// - Parameter uploaded: the last entry that this member has archived.
    mutating func claim(_ situation: Situation, uploaded: LogIndex?, isMetered: Bool, now: Instant)
        -> Bool
    {
        if let last, last.situation == situation, !situation.needsCapacity, now < workAt {
            let quietPause = situation.isWriter ? Self.idlePause : Self.standbyPause
            let pause = isMetered && last.uploaded == uploaded ? quietPause : Self.busyPause
            if now < last.at + pause { return false }
        }
        last = (situation, uploaded, now)
        return true
    }
}
