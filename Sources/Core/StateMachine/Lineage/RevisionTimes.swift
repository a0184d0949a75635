// When revisions were written, by the clock of the leader. The leader adds its time to the first entry of each second, so the table
// costs no entries of its own, and an idle cluster writes nothing.

import MoonraftFormats

/// A replicated table from times to revisions. Times are seconds since 1970. Older rows are sparser.
package struct RevisionTimes: Equatable, Sendable {
    /// The revisions above `revision`, up to that of the next row, were written in the seconds `first` to `last`.
    package struct Row: Equatable, Sendable {
        var first: Int64
        var last: Int64
        var revision: Int64
    }

    static let maxRows = 2_048
    /// Rows of this age or less cover one second each.
    private static let exactSeconds: Int64 = 600
    /// An older row covers at most this fraction of its further age.
    private static let ageDivisor: Int64 = 64
    private static let validSeconds: ClosedRange<Int64> = 0...1 << 40

    private(set) var rows: [Row] = []

    package init() {}

    /// It changes whenever the table does.
    package var newestRow: Row? { rows.last }

    /// The last second in which an entry has entered the log; nil if none has a time.
    package var newestSecond: Int64? { rows.last?.last }

    /// The store had `revision` before the first entry of this second.
    mutating func note(second: Int64, revision: Int64) {
        guard Self.validSeconds.contains(second) else { return }
        // A row without writes says nothing, unless the table begins with it.
        while let last = rows.last, last.revision > revision || (last.revision == revision && rows.count > 1) {
            rows.removeLast()
        }
        // A new leader may repeat a second, and its clock may be behind.
        var row = Row(first: second, last: second, revision: revision)
        while let last = rows.last, last.last >= second {
            row = Row(first: min(last.first, second), last: second, revision: last.revision)
            rows.removeLast()
        }
        rows.append(row)
        if rows.count > Self.maxRows { thin(now: second) }
    }

    private mutating func thin(now: Int64) {
        var kept: [Row] = []
        for var row in rows.reversed() {
            if let next = kept.last,
                next.last - row.first <= (now - next.last - Self.exactSeconds) / Self.ageDivisor
                    || kept.count >= Self.maxRows * 7 / 8
            {
                row.last = next.last
                kept.removeLast()
            }
            kept.append(row)
        }
        rows = kept.reversed()
    }

    /// The revision at the beginning of a second. If the table is too sparse there, the result is that of an earlier second.
    ///
    /// - Parameter current: the store's revision.
    /// - Returns: nil for a time before the table begins.
    package func revision(at second: Int64, current: Int64) -> (revision: Int64, second: Int64)? {
        // Nothing was written before revision 1.
        guard let oldest = rows.first, oldest.first <= second || oldest.revision <= 1 else { return nil }
        guard let row = rows.first(where: { $0.last >= second }) else { return (current, second) }
        return (row.revision, min(row.first, second))
    }

    /// The seconds in one of which a revision was written; nil if it is older than the table.
    package func seconds(of revision: Int64) -> ClosedRange<Int64>? {
        rows.last { $0.revision < revision }.map { $0.first...$0.last }
    }
}

extension RevisionTimes: ProtobufRepresentable {
    package init(proto: Format_RevisionTimes) throws(ApplyError) {
        let numbers = proto.differences
        guard numbers.count.isMultiple(of: 3), numbers.count <= 3 * Self.maxRows else { throw .malformed }
        var row = Row(first: 0, last: 0, revision: 0)
        for start in stride(from: 0, to: numbers.count, by: 3) {
            row.first = row.last &+ numbers[start]
            row.last = row.first &+ numbers[start + 1]
            row.revision &+= numbers[start + 2]
            guard Self.validSeconds.contains(row.first), Self.validSeconds.contains(row.last), row.first <= row.last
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
            before = row
        }
        return message
    }
}
