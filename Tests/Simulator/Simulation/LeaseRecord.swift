/// What clients were promised about a lease.
struct LeaseRecord {
    var ttlSeconds: Int64 = 0
    /// The lease must not end before this time: the latest acknowledged grant or renewal, counted from its request.
    var promisedUntil: Nanoseconds = 0
    /// When its end was first applied by any member.
    var endedAt: Nanoseconds?
    /// When the revocation that ended it was first written, if the lease expired.
    var expiryProposed: Nanoseconds?
}
