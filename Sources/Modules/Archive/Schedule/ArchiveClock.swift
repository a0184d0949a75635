import MoonraftBase
import MoonraftThreads

/// The clocks that decide when the archive is written. Time limits of calls always use the machine's clock.
struct ArchiveClock: Sendable {
    static let system = ArchiveClock(now: { Instant.now }, wallTime: { timeSince1970() })

    let now: @Sendable () -> Instant
    /// Since 1970.
    let wallTime: @Sendable () -> Duration
}

// No wall clock makes a base backup older. For one from before the member's start, the log's steady time counts
// if it says more than the member's monotonic clock. Time that neither has measured, such as a downtime of all members,
// does not count, so backups then stay longer.

/// The time by which base backups age, in milliseconds. It never passes faster than real time, whatever the wall clocks do. Pure.
///
/// Each base backup has this time in its name. A member continues it from the newest one, with its monotonic clock.
struct SteadyClock {
    /// The last base backup that this member has made, and when it got its time.
    var made: (name: BackupName, at: Instant)?
    /// The newest base backup at the first reading. This member has not measured its whole age.
    private(set) var inherited: BackupName?
    private var isFirstReading = true
    /// The newest base backup and its time, and a moment that is certain to be no earlier.
    private var anchor: (name: BackupName, time: Int64, at: Instant)?

    /// - Parameter bases: oldest first.
    mutating func read(_ bases: [BackupName], now: Instant) -> Int64 {
        if exchange(&isFirstReading, with: false) { inherited = bases.last }
        guard let newest = bases.last, let time = bases.map(\.steadyTime).max() else { return 0 }
        if let anchor, anchor.name == newest, anchor.time == time { return time + (now - anchor.at).wholeMilliseconds }
        let at = made.flatMap { $0.name == newest && newest.steadyTime == time ? $0.at : nil } ?? now
        anchor = (newest, time, at)
        return time + (now - at).wholeMilliseconds
    }
}
