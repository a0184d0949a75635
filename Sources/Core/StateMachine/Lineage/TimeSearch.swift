// Finds the revisions that a time can mean (docs/internals/archive.md#times).

/// The state at the beginning of a second.
package struct PointInTime: Equatable, Sendable {
    package let revision: Int64
    /// Earlier than the requested second if the table is too sparse there.
    package let second: Int64
    /// The revision at the requested second is not above this one.
    package let maxRevision: Int64
    /// The sum of the wall clock's steps until then.
    package let offset: Int64
}

extension RevisionTimes {
    /// The states that a time can mean, by ascending revision. There is none for a time before the table begins. There are several
    /// if a clock was wrong around that time.
    ///
    /// - Parameter current: the store's revision.
    package func points(at second: Int64, current: Int64) -> [PointInTime] {
        guard !rows.isEmpty, EntryTime.validSeconds.contains(second) else { return [] }
        return TimeSearch(self, second: second, current: current).points()
    }
}

private struct TimeSearch {
    /// The rows between two steps of the clock.
    private struct Period {
        var rows: Range<Int>
        let offset: Int64
    }

    /// After a step back that no other step explains, the old clock may be the right one. It counts for as long as the step was,
    /// but at most for so many seconds.
    private static let maxDoubtSeconds: Int64 = 3_600

    private let rows: [RevisionTimes.Row]
    private let second: Int64
    private let current: Int64
    private let isMeasured: Bool
    private var periods: [Period] = []
    /// The first and the last period of each offset.
    private var uses: [Int64: ClosedRange<Int>] = [:]

    init(_ times: RevisionTimes, second: Int64, current: Int64) {
        rows = times.rows
        self.second = second
        self.current = current
        isMeasured = times.isMeasured(since: second)
        for (index, row) in rows.enumerated() {
            let start = periods.last?.offset == row.offset ? periods.removeLast().rows.lowerBound : index
            uses[row.offset] = (uses[row.offset]?.lowerBound ?? periods.count)...periods.count
            periods.append(Period(rows: start..<index + 1, offset: row.offset))
        }
    }

    func points() -> [PointInTime] {
        let rivals = periods.indices.map(rivalOffset)
        let found = points(rivals: rivals)
        guard found.count > 1 else { return found }
        // A rival may be wrong too, or follow a downtime. The clock before the doubted period is then the right one.
        let doubted = periods.indices.dropFirst().filter { rivals[$0] != nil }
        return distinct(found + doubted.compactMap { point(in: periods[$0], offset: periods[$0 - 1].offset) })
    }

    private func points(rivals: [Int64?]) -> [PointInTime] {
        let shown = periods.map { point(in: $0, offset: $0.offset) }
        var found = shown.compactMap(\.self) + periods.indices.dropFirst().flatMap(pointsByReplacedClock)
        if zip(shown, rivals).contains(where: { $0 != nil && $1 == nil }) { return distinct(found) }

        // No clock that is beyond doubt has shown this second.
        var bounds: [PointInTime] = []
        for (index, period) in periods.enumerated() {
            let edges = [period.rows.lowerBound, period.rows.upperBound]
            if isSkipped(before: edges[0]) { found.append(point(before: edges[0])) }
            guard let rival = rivals[index] else { continue }
            let corrected = point(in: period, offset: rival)
            if let corrected { found.append(corrected) }
            let clocksAgree = isMeasured && corrected?.second == second && corrected == shown[index]
            if !clocksAgree, corrected != nil || shown[index] != nil || edges.contains(where: isSkipped) {
                bounds += edges.map(point(before:))
            }
        }
        // A single guess must not pass for knowledge.
        return distinct(distinct(found).count > 1 ? found : found + bounds)
    }

    private func distinct(_ points: [PointInTime]) -> [PointInTime] {
        var seen: Set<Int64> = []
        return points.filter { seen.insert($0.revision).inserted }.sorted { $0.revision < $1.revision }
    }

    // MARK: Which clock is right

    /// The offset of a clock that contradicts a period; nil if there is none.
    ///
    /// With right clocks, offsets never fall. A period is therefore in doubt if its offset is a peak or a valley, or if it is above
    /// the newest one. An offset to which the clock has returned is more credible than one that it had only once.
    private func rivalOffset(of index: Int) -> Int64? {
        let own = periods[index].offset
        let earlier = periods[..<index].lazy.map(\.offset)
        let later = periods[(index + 1)...].lazy.map(\.offset)
        if let newest = later.last, newest < own { return newest }
        guard let lowest = earlier.min(), let highest = later.max() else { return nil }
        func isCredible(_ rival: Int64) -> Bool { uses[own]?.count == 1 || uses[rival]?.contains(index) == true }
        return later.first { $0 < own && $0 >= lowest && isCredible($0) }
            ?? earlier.last { $0 > own && $0 <= highest && isCredible($0) }
    }

    /// The candidates if a period begins with an unexplained step back, and the old clock has shown the second near that step.
    private func pointsByReplacedClock(_ index: Int) -> [PointInTime] {
        let period = periods[index]
        let old = rows[period.rows.lowerBound - 1]
        let timeOfStep = rows[period.rows.lowerBound].steadyFirst + old.offset
        guard old.offset > period.offset, uses[period.offset]?.lowerBound == index,
            uses[old.offset]?.upperBound == index - 1,
            second > old.last - Self.maxDoubtSeconds,
            second <= timeOfStep + min(old.offset - period.offset, Self.maxDoubtSeconds)
        else { return [] }
        if second <= old.last {
            return periods[..<index].map(\.rows.lowerBound).filter(isSkipped).map(point(before:))
        }
        // Without measurements, the writes after the step may be later than the old clock suggests.
        let atStep = isMeasured ? nil : point(before: period.rows.lowerBound)
        return [atStep, point(in: period, offset: old.offset)].compactMap(\.self)
    }

    // MARK: Reading one clock

    /// Where a clock with this offset has shown the second; nil if that was neither in the period nor in the pauses around it.
    private func point(in period: Period, offset: Int64) -> PointInTime? {
        let steady = second - offset
        let start = period.rows.lowerBound
        let end = period.rows.upperBound
        guard start == 0 ? steady >= rows[0].steadyFirst : steady > rows[start - 1].steadyLast,
            end == rows.count || steady <= rows[end].steadyFirst
        else { return nil }
        guard let index = period.rows.first(where: { rows[$0].steadyLast >= steady }) else { return point(before: end) }
        let row = rows[index]
        if row.steadyFirst >= steady { return point(before: index) }
        return PointInTime(
            revision: row.revision, second: row.steadyFirst + offset, maxRevision: point(before: index + 1).maxRevision,
            offset: row.offset)
    }

    /// Whether the second lies between a row and the one before it.
    private func isSkipped(before index: Int) -> Bool {
        guard index < rows.count, second <= rows[index].first else { return false }
        // Nothing was written before revision 1.
        return index == 0 ? rows[0].revision <= 1 : rows[index - 1].last < second
    }

    private func point(before index: Int) -> PointInTime {
        guard index < rows.count else {
            return PointInTime(revision: current, second: second, maxRevision: .max, offset: rows[index - 1].offset)
        }
        let row = rows[index]
        return PointInTime(revision: row.revision, second: second, maxRevision: row.revision, offset: row.offset)
    }
}
