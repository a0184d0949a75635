import MoonraftBase
import MoonraftRaftCore

/// Faults that are started one at a time. The knobs control loss, delay, duplication and slow disks.
enum FaultKind: CaseIterable {
    case crash, crashLeader, crashMany
    /// The process is paused while its clock continues, as after SIGSTOP.
    case pause, pauseLeader
    /// Two groups cannot reach each other.
    case partition
    /// Messages are lost in one direction only.
    case oneWay
    /// The leader receives nothing, no member receives the leader's messages, or both.
    case isolateLeader
    /// Followers take the running leader for gone, as after the restart of a proxy for all its connections.
    case suspectLeader
    /// Links are blocked one after the other and released in another order.
    case swizzle
    case transferLeadership
    /// Snapshot transfers fail for a while.
    case breakTransfers
    case stopGracefully
    /// The disk fails a later operation, or is full.
    case failDisk
    /// One bit of a log flips while its process is down.
    case flipBit
    /// The leader commits with a bare majority and crashes, and the last write of one of these followers is damaged.
    case damageLastWrite
    /// Records in the database of a running member fail their checksums.
    case damageRecords
    /// A member returns with its log, but without its database.
    case loseDatabase
    /// A member returns with an empty disk.
    case emptyDisk
}

/// The end of a fault.
enum FaultEnd {
    case restart(MemberID)
    case resume(MemberID, run: Int)
    case heal([(from: Address, to: Address)])
    case transfersWork
    /// The scrub reads a member's database.
    case scrub(MemberID)
    /// The second step of `damageLastWrite`.
    case damageLastWrite(of: MemberID, leader: MemberID)
    /// A member crashes again before its log is repaired.
    case crashAgain(MemberID)
}
