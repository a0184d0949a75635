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
