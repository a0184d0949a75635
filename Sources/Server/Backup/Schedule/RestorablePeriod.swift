// Derives what a member reports about the archive from its own list, and from those of the members that write. Pure.

import MoonraftBase
import MoonraftRaftCore

/// Tells which period can be restored. The period shrinks when objects disappear.
struct RestorablePeriod {
    private var lag = LagMeter()
    /// The cluster had no entry beyond this index at this time. Names cannot show that a cluster has been idle.
    private var complete: (index: LogIndex, at: Instant)?

    /// - Parameters:
    ///   - listed: from this member's last list. That may be minutes old, so the writers' windows take precedence.
    ///   - committed: the cluster's last entry; nil if this member does not know it.
    /// - Returns: seconds since 1970; nil if nothing can be restored.
    mutating func update(
        writers: [WriterReport], listed: WindowAnnouncement, committed: LogIndex?, now: Instant, wallTime: Duration
    ) -> ClosedRange<Int64>? {
        let window = writers.compactMap(\.window).max { ($0.lastIndex, $0.end) < ($1.lastIndex, $1.end) } ?? listed
        let index = writers.compactMap(\.restorableIndex).max()
        if let index, let committed {
            lag.note(index, applied: committed, now: now)
            if let time = lag.caughtUpAt, time != complete?.at { complete = (index, time) }
        }
        // A writer whose clock is ahead would make a stalled archive look fresh.
        let isAhead = window.end > wallTime.wholeSeconds + BackupPlan.clockTolerance
        var end = min(isAhead ? listed.end : window.end, wallTime.wholeSeconds)
        if let complete, complete.index <= max(window.lastIndex, index ?? 0) {
            end = max(end, (wallTime - (now - complete.at)).wholeSeconds)
        }
        guard end > 0 else { return nil }
        return (window.start > 0 ? min(window.start, end) : end)...end
    }
}

extension WindowAnnouncement {
    init(_ window: Timeline.Window?, at now: Int64) {
        guard let window else { return }
        // A time from a clock that was ahead would make a stalled archive look fresh.
        let times = (window.bases.map(\.time) + [window.end.time]).filter { $0 <= now + BackupPlan.clockTolerance }
        start = max(0, times.first ?? 0)
        end = max(0, times.max() ?? 0)
        lastIndex = window.lastIndex ?? 0
    }
}
