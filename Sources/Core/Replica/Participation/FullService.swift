import MoonraftBase
import MoonraftStateMachine

/// The latest periods in which this cluster had a leader and all voters.
///
/// A lineage that began in one of them has taken over no member and rescues nothing: it was forced from a copy of a volume, or
/// restored beside the cluster. Its writes therefore do not outweigh the cluster, even if that has had none since.
///
/// A member that restarts learns the periods from its peers. A cluster whose members were all down at once has none, like the
/// cluster that a real recovery has replaced.
package struct FullService {
    /// Microseconds since 1970.
    package typealias Period = ClosedRange<UInt64>

    package static let maxPeriods = 16
    /// An election or a quick restart interrupts nothing. A longer gap may be an outage, or a pause of the whole cluster.
    private static let maxGapTimeouts = 3

    /// Ascending, with more than `maxGap` between them.
    private(set) var periods: [Period] = []
    private(set) var isComplete = false
    private let maxGap: UInt64

    init(electionTimeout: Duration) {
        maxGap = UInt64(clamping: (electionTimeout * Self.maxGapTimeouts).wholeMicroseconds)
    }

    /// - Parameter time: since 1970.
    mutating func observe(isComplete: Bool, at time: Duration) {
        self.isComplete = isComplete
        let now = UInt64(clamping: time.wholeMicroseconds)
        if isComplete { add(now...now) }
    }

    mutating func add(_ new: Period) {
        var merged = new
        for period in periods where !isGap(after: period, before: new) && !isGap(after: new, before: period) {
            merged = min(merged.lowerBound, period.lowerBound)...max(merged.upperBound, period.upperBound)
        }
        periods.removeAll(where: merged.overlaps)
        periods.insert(merged, at: periods.count { $0.upperBound < merged.lowerBound })
        if periods.count > Self.maxPeriods { periods.removeFirst() }
    }

    func includesBeginning(of lineage: Lineage) -> Bool {
        guard lineage.id != 0 else { return false }
        // A voter that is missing now may be the forced one, and its loss was noticed only after a while.
        let margin = isComplete ? 0 : maxGap
        return periods.contains { $0.contains(lineage.beganAt) && $0.upperBound - lineage.beganAt >= margin }
    }

    private func isGap(after first: Period, before second: Period) -> Bool {
        second.lowerBound > first.upperBound && second.lowerBound - first.upperBound > maxGap
    }
}
