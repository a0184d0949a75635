// When revisions were written, by the clock of the leader. The leader adds its time to the first entry of each second, so the table
// costs no entries of its own, and an idle cluster writes nothing.

import MoonraftFormats

/// A replicated table from times to revisions. Times are seconds since 1970. Older rows are sparser.
///
/// The rows are in the order of the log, and record each step of the wall clock. A *steady* second is a time without these steps.
/// Steady time never passes faster than real time, so it tells how old a revision is at least.
package struct RevisionTimes: Equatable, Sendable {
    /// The revisions above `revision`, up to that of the next row, were written in the seconds `first` to `last`.
    package struct Row: Equatable, Sendable {
        var first: Int64
        var last: Int64
        var revision: Int64
        /// The sum of the wall clock's steps before this row.
        var offset: Int64 = 0

        var steadyFirst: Int64 { first - offset }
        var steadyLast: Int64 { last - offset }
    }

    static let maxRows = 2_048
    /// Rows of this age or less cover one second each.
    private static let exactSeconds: Int64 = 600
    /// An older row covers at most this fraction of its further age.
    private static let ageDivisor: Int64 = 64
    /// The error of a difference between two times that are both rounded.
    private static let roundingSeconds: Int64 = 2
    private static let validOffsets: ClosedRange<Int64> = -(1 << 60)...1 << 60

    private(set) var rows: [Row] = []

    package init() {}

    /// It changes whenever the table does.
    package var newestRow: Row? { rows.last }

    /// The revisions that the table does not cover were written in this second or before.
    package var oldestSecond: Int64? { rows.first?.first }

    /// The last second in which an entry has entered the log; nil if none has a time.
    package var newestSecond: Int64? { rows.last?.last }

    /// The store had `revision` before the entry with this time.
    package mutating func note(_ time: EntryTime, revision: Int64) {
        guard EntryTime.validSeconds.contains(time.second) else { return }
        var row = Row(first: time.second, last: time.second, revision: revision)
        row.offset = offset(of: time)
        // A new leader may repeat a second.
        if let last = rows.last, last.offset == row.offset, last.last >= row.first, last.revision <= revision { return }
        while isNewestRowReplaced(by: row) { rows.removeLast() }
        rows.append(row)
        if rows.count > Self.maxRows { thin(now: row.steadyLast) }
    }

    /// The sum of the wall clock's steps, if this is the next time in the log.
    package func offset(of time: EntryTime) -> Int64 {
        guard let last = rows.last else { return 0 }
        let step = time.step(after: last.last)
        if step == 0 { return last.offset }
        // A corrected clock gets exactly its old offset, by which a search recognizes it.
        let offset = last.offset + step
        let known = rows.last { $0.offset != last.offset && abs($0.offset - offset) <= Self.roundingSeconds }
        return known?.offset ?? offset
    }

    /// A row without writes says nothing, unless the table begins with it or it is the only trace of a step back.
    private func isNewestRowReplaced(by row: Row) -> Bool {
        guard let last = rows.last, last.revision >= row.revision else { return false }
        if last.revision > row.revision { return true }
        return rows.count > 1 && last.offset >= min(rows[rows.count - 2].offset, row.offset)
    }

    /// - Parameter now: a steady second.
    private mutating func thin(now: Int64) {
        var kept: [Row] = []
        for var row in rows.reversed() {
            let isFull = kept.count >= Self.maxRows * 7 / 8
            if let next = kept.last, next.offset == row.offset,
                isFull || next.last - row.first <= (now - next.steadyLast - Self.exactSeconds) / Self.ageDivisor
            {
                row.last = max(row.last, next.last)
                kept.removeLast()
            } else if isFull {
                // No row spans a step, so the table forgets its oldest part.
                break
            }
            kept.append(row)
        }
        rows = kept.reversed()
    }

    /// The newest revision that is certain to be at least so many seconds older than the newest time, whatever the wall clocks
    /// have done; nil if the table is younger.
    ///
    /// - Parameters:
    ///   - seconds: negative for a moment after the newest time.
    ///   - current: the store's revision at the newest time.
    package func revision(olderBy seconds: Int64, current: Int64) -> Int64? {
        guard let newest = rows.last else { return nil }
        let horizon = newest.steadyLast - seconds - Self.roundingSeconds
        guard horizon >= rows[0].steadyFirst else { return nil }
        return rows.first { $0.steadyLast >= horizon }?.revision ?? current
    }

    /// The seconds in one of which a revision was written; nil if it is older than the table.
    package func seconds(of revision: Int64) -> ClosedRange<Int64>? {
        rows.last { $0.revision < revision }.map { $0.first...$0.last }
    }

    /// A time at the start of the seconds of a revision, later for each revision, so that it also sorts them. Nil if the revision
    /// is older than the table.
    package func microseconds(of revision: Int64) -> Int64? {
        rows.last { $0.revision < revision }.map { $0.first * 1_000_000 + (revision - $0.revision) }
    }

    /// The revisions that may have been written from one second on, and before another. Among them are others, if a clock has
    /// gone back.
    package func revisions(since: Int64, until: Int64) -> Range<Int64> {
        guard let oldest = rows.first else { return 0..<Int64.max }
        let first = since <= oldest.first ? 0 : rows.first { $0.last >= since }.map { $0.revision + 1 } ?? .max
        let next = rows.lastIndex { $0.first < until }.map { $0 + 1 } ?? 0
        return first..<max(first, next < rows.count ? rows[next].revision + 1 : .max)
    }

    /// When a revision was written: after the first time, which is unknown if it is older than the table, and not after the second.
    ///
    /// - Parameter covered: the store's revision when this copy of the table was made.
    package func written(_ revision: Int64, covered: Int64, now: Double) -> (after: Double?, before: Double) {
        let seconds = seconds(of: revision)
        let last = revision > covered ? nil : seconds?.upperBound ?? oldestSecond
        let before = last.map { min(Double($0 + 1), now) } ?? now
        return (seconds.map { min(Double($0.lowerBound), before) }, before)
    }
}

extension RevisionTimes: ProtobufRepresentable {
    package init(proto: Format_RevisionTimes) throws(ApplyError) {
        let numbers = proto.differences
        guard numbers.count.isMultiple(of: 3), numbers.count <= 3 * Self.maxRows else { throw .malformed }
        guard proto.steps.isEmpty || proto.steps.count == numbers.count / 3 else { throw .malformed }
        var row = Row(first: 0, last: 0, revision: 0)
        for start in stride(from: 0, to: numbers.count, by: 3) {
            row.first = row.last &+ numbers[start]
            row.last = row.first &+ numbers[start + 1]
            row.revision &+= numbers[start + 2]
            if !proto.steps.isEmpty { row.offset &+= proto.steps[start / 3] }
            guard EntryTime.validSeconds.contains(row.first), EntryTime.validSeconds.contains(row.last),
                row.first <= row.last, Self.validOffsets.contains(row.offset)
            else { throw .malformed }
            rows.append(row)
        }
    }

    package var proto: Format_RevisionTimes {
        var message = Format_RevisionTimes()
        var before = Row(first: 0, last: 0, revision: 0)
        for row in rows {
            message.differences.append(row.first - before.last)
            message.differences.append(row.last - row.first)
            message.differences.append(row.revision &- before.revision)
            message.steps.append(row.offset - before.offset)
            before = row
        }
        if message.steps.allSatisfy({ $0 == 0 }) { message.steps = [] }
        return message
    }
}

/// The time that a leader adds to an entry.
package struct EntryTime: Equatable, Sendable {
    static let validSeconds: ClosedRange<Int64> = 0...1 << 40
    /// About 48 days. A longer time is stored as this one, which is still a lower bound.
    static let maxElapsed: Int64 = 1 << 22 - 1
    private static let secondBits: Int64 = 41

    /// The leader's wall clock, in seconds since 1970.
    package let second: Int64
    /// At least so many seconds have passed since the previous time in the log, by a monotonic clock.
    package let elapsed: Int64

    package init(second: Int64, elapsed: Int64) {
        self.second = second
        self.elapsed = min(max(elapsed, 0), Self.maxElapsed)
    }

    /// The low 41 bits are the second. The next 22 are `elapsed`. A negative number is no valid time.
    init(bits: Int64) {
        let high = bits >> Self.secondBits
        second = bits < 0 ? bits : bits - high << Self.secondBits
        elapsed = max(high, 0)
    }

    var bits: Int64 { Self.validSeconds.contains(second) ? second + elapsed << Self.secondBits : -1 }

    /// How far the wall clock has stepped since it showed `previous`. A difference of one second comes from rounding.
    ///
    /// A step back proves that a clock was wrong. A step forwards may also be time that nobody has measured, such as a restart.
    package func step(after previous: Int64) -> Int64 {
        guard Self.validSeconds.contains(second) else { return 0 }
        let step = second - previous - elapsed
        return abs(step) > 1 ? step : 0
    }
}
