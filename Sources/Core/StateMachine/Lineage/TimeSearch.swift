// Finds the revision that a time means.
//
// The leader adds its wall clock to the first entry of each second. The state machine keeps these times in a sparse
// table (`RevisionTimes`), which undo, restore, history and periodic compaction read. The table is not part of the
// running hash.
//
// Each time also says how many seconds have at least passed since the previous one, by a monotonic clock (`LogClock`).
// A new leader counts from the moment at which it applied that one. If the wall clock has moved by another amount, the
// table records a step. A step forwards may be only downtime. A step back proves that a clock was wrong, so even an
// idle leader writes an entry for it. A difference of one second counts as rounding, unless such differences add up, as
// they do if a clock runs fast.
//
// - From a time to a revision. A step back of more than five seconds puts rows in doubt: back to the step that put the
//   clock ahead, on to the one that corrected it, or else all earlier ones. A time is rejected if it falls among those
//   rows by any clock, if it was shown twice, or if it is near a step back. Near is the size of the step, up to an
//   hour, or one second on a side where the error is known to end.
// - A restore asks the table of the newest state in the archive, because a step is known only afterwards. It then
//   replays to the exact second (`TimeGoal`).
// - A clock that is still ahead has left no step back. A member or a command notices it if the newest time is in its
//   own future.
// - Periodic compaction subtracts the steps. The remaining time passes like real time, so no step can shorten the
//   retention, and none delays a compaction. A restart loses only the time since the last entry. Where the table has no
//   times, after an import, each member's own samples of the revision serve.

/// The state at the beginning of a second.
package struct PointInTime: Equatable, Sendable {
    package let revision: Int64
    /// Earlier than the requested second if the table is too sparse there.
    package let second: Int64
    /// The revision at the requested second is not above this one.
    package let maxRevision: Int64
}

/// A clock was wrong around a time, so only a revision can name that point.
package struct AmbiguousTime: Error, Equatable {}

extension RevisionTimes {
    /// A step back of at most so many seconds is an ordinary correction. It puts only its own seconds in doubt.
    private static let maxCorrectionSeconds: Int64 = 5
    /// The doubt around another step back lasts as long as the step, but at most for so many seconds.
    private static let maxDoubtSeconds: Int64 = 3_600

    /// The state at a time; nil if that is before the table begins.
    ///
    /// - Parameters:
    ///   - current: the store's revision.
    ///   - now: the caller's wall clock. A newest time in its future counts as a step back that the log has yet to learn.
    package func point(at second: Int64, current: Int64, now: Int64? = nil) throws(AmbiguousTime) -> PointInTime? {
        guard let newest = rows.last, EntryTime.validSeconds.contains(second) else { return nil }
        if let now, now < newest.last {
            var corrected = self
            corrected.note(EntryTime(second: now, elapsed: 0), revision: current)
            return try corrected.point(at: second, current: current)
        }
        let doubted = try doubtedRows(rejecting: second)
        var found: [PointInTime] = []
        for (index, row) in rows.enumerated() {
            let previous = index > 0 ? rows[index - 1] : nil
            let before = PointInTime(revision: row.revision, second: second, maxRevision: row.revision)
            if doubted.contains(index) {
                let start = previous.flatMap { $0.offset == row.offset ? $0.last + 1 : nil } ?? row.first
                if start <= second, second <= row.last { throw AmbiguousTime() }
                // Nothing was written in the pause that was measured before the first row in doubt.
                if let previous, !doubted.contains(index - 1), previous.last < second,
                    second <= row.steadyFirst + previous.offset
                {
                    found.append(before)
                }
                continue
            }
            let after = previous.map { doubted.contains(index - 1) ? $0.steadyLast + row.offset : $0.last } ?? .min
            guard after < second, second <= row.last else { continue }
            if second > row.first {
                let next = rows.dropFirst(index + 1).first?.revision ?? .max
                found.append(PointInTime(revision: row.revision, second: row.first, maxRevision: next))
            } else if index > 0 || second == row.first || row.revision <= 1 {
                // Nothing was written before revision 1.
                found.append(before)
            }
        }
        if second > newest.last { found.append(PointInTime(revision: current, second: second, maxRevision: .max)) }
        if let point = found.first, found.allSatisfy({ $0.revision == point.revision }) {
            // The cluster did not exist yet. Whoever names such a time does not mean the empty store.
            return second < rows[0].first && point.revision <= 1 ? nil : point
        }
        if found.isEmpty, second < rows[0].first, !doubted.contains(0) { return nil }
        throw AmbiguousTime()
    }

    /// The rows whose times may be wrong. A step back proves that the clock was ahead before it, or is behind after it.
    ///
    /// - Throws: if the second is near such a step.
    private func doubtedRows(rejecting second: Int64) throws(AmbiguousTime) -> Set<Int> {
        var doubted: Set<Int> = []
        for step in rows.indices.dropFirst() where rows[step].offset < rows[step - 1].offset {
            let old = rows[step - 1]
            let new = rows[step]
            let size = old.offset - new.offset
            var secondsBefore = min(size, Self.maxDoubtSeconds)
            var secondsAfter = secondsBefore
            if size > Self.maxCorrectionSeconds {
                // The error began after `before`, or it ended at `after`. A clock that has returned exactly tells which.
                let before = rows[..<step].lastIndex { $0.offset <= new.offset }
                let after = rows[step...].firstIndex { $0.offset >= old.offset }
                let wasAhead = before.map { rows[$0].offset == new.offset } == true
                let wasBehind = after.map { rows[$0].offset == old.offset } == true
                if let before, wasAhead || !wasBehind { doubted.formUnion(before + 1..<step) }
                if let after, wasBehind || !wasAhead { doubted.formUnion(step..<after) }
                if before == nil, after == nil { doubted.formUnion(0..<step) }
                if before != nil || wasBehind { secondsBefore = 1 }
                if wasAhead || wasBehind { secondsAfter = 1 }
            }
            if [old.last, new.first, new.first + size].contains(where: {
                (-secondsBefore...secondsAfter).contains(second - $0)
            }) {
                throw AmbiguousTime()
            }
        }
        return doubted
    }

    /// How many seconds have at least passed since the store had this revision, whatever the wall clocks have done.
    package func leastAge(of revision: Int64) -> Int64 {
        guard let newest = rows.last, let row = rows.last(where: { $0.revision <= revision }) ?? rows.first else {
            return 0
        }
        // Both times are rounded.
        return min(max(0, newest.steadyLast - row.steadyLast - 2), EntryTime.validSeconds.upperBound)
    }
}
