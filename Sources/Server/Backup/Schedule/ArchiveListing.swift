/// What a reader would find in the timeline that a member continues: the last full list, and the changes that shorter lists have
/// shown since. An upload counts only once it has been listed, because some servers accept objects that they then leave out.
struct ArchiveListing {
    /// A full list in progress. Two threads make them.
    struct Scan {
        fileprivate let number: Int
        /// The changes that this list must show by itself.
        fileprivate let superseded: Set<ChangesName>
    }

    /// The newest window.
    private(set) var window: Timeline.Window?
    private var scanned = Timeline(id: 0, bases: [], changes: [])
    private var added: Set<ChangesName> = []
    private var lastBegun = 0
    private var lastFinished = 0

    mutating func beginScan() -> Scan {
        lastBegun += 1
        return Scan(number: lastBegun, superseded: added)
    }

    mutating func finish(_ scan: Scan, with timeline: Timeline) {
        guard scan.number > lastFinished else { return }
        lastFinished = scan.number
        scanned = timeline
        added.subtract(scan.superseded)
        updateWindow()
    }

    mutating func add(_ changes: [ChangesName]) {
        added.formUnion(changes)
        updateWindow()
    }

    private mutating func updateWindow() {
        window = Timeline(id: scanned.id, bases: scanned.bases, changes: scanned.changes + added).windows.last
    }
}
