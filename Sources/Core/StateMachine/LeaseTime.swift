/// A time on this process's lease clock, in milliseconds (Replica/State/LeaseSchedule.swift). It is passed as an
/// argument to everything that depends on time. It is never replicated: members exchange durations, not times.
package struct LeaseTime: Comparable, Hashable, Sendable {
    package var milliseconds: Int64

    package init(milliseconds: Int64) { self.milliseconds = milliseconds }

    /// Later than every other time: the expiry of a lease on a member that is not the leader.
    package static let never = LeaseTime(milliseconds: .max)

    package static func < (left: LeaseTime, right: LeaseTime) -> Bool {
        left.milliseconds < right.milliseconds
    }

    /// The time `milliseconds` later; `never` on overflow.
    package func adding(milliseconds more: Int64) -> LeaseTime {
        let (sum, overflow) = milliseconds.addingReportingOverflow(more)
        return overflow ? .never : LeaseTime(milliseconds: sum)
    }

    /// The time `seconds` later; `never` on overflow.
    package func adding(seconds: Int64) -> LeaseTime {
        let (product, overflow) = seconds.multipliedReportingOverflow(by: 1000)
        return overflow ? .never : adding(milliseconds: product)
    }

    /// Milliseconds from `earlier` to this time; negative when `earlier` is the later one.
    package func milliseconds(since earlier: LeaseTime) -> Int64 {
        let (difference, overflow) = milliseconds.subtractingReportingOverflow(earlier.milliseconds)
        if overflow { return milliseconds > earlier.milliseconds ? .max : .min }
        return difference
    }
}

/// The time at which a lease needs attention, as an entry of a heap. Ties are ordered by id, so the order is the same
/// in every process. Changing a lease does not remove its old entry. The reader of an entry must therefore check
/// that the lease still has this deadline.
struct LeaseDeadline: Comparable {
    var time: LeaseTime
    var id: Int64

    static func < (left: LeaseDeadline, right: LeaseDeadline) -> Bool {
        left.time != right.time ? left.time < right.time : left.id < right.id
    }
}
