import MoonraftBase
import MoonraftRaftCore
import MoonraftStorage

/// What follows from the room on the disks of the members.
///
/// A cluster accepts writes as long as a quorum has room, and one member of that quorum leads. Nothing here is replicated, so
/// there is no alarm to disarm.
struct DiskPressure {
    /// A follower always takes an append of this size. Elections and deletes need no more.
    static let smallAppendBytes = 16 << 10
    /// With less room, the leader paces the commands that need no space in the database.
    private static let pacingRoomBytes: Int64 = 256 << 20
    /// What those commands may add to the log in one round of pacing. Several rounds fit into the smallest segment.
    static let maxPacedBytes = 512 << 10

    private(set) var room = DiskRoom.ample
    /// Whether every quorum needs a member whose disk is full.
    private(set) var rejectsWrites = false
    /// The last entry in the backend; nil once the log has been released up to it.
    private var releasable: WALSnapshot?
    /// The leader's commit index in the last append that was dropped.
    private(set) var missedCommit: LogIndex = 0
    private var backendIndex: LogIndex = 0
    /// The current round of pacing: the end of the log when it began, and the bytes that it has admitted.
    private var round: (start: LogIndex, bytes: Int) = (0, 0)

    /// Whether writes could go on under another leader.
    var shouldHandOver: Bool { room.isFull && !rejectsWrites }

    /// - Returns: what the operator must know.
    mutating func measured(_ next: DiskRoom) -> [NodeLogEvent] {
        exchange(&room, with: next).isFull == next.isFull ? [] : [next.isFull ? .diskFull : .diskHasRoom]
    }

    mutating func committed(_ applied: WALSnapshot) {
        releasable = applied
        backendIndex = applied.index
    }

    /// Whether the leader may now append a command that needs no space in the database, such as a delete.
    ///
    /// A full disk accepts these commands, but they still fill the log. If they outran its release, the log would wait for
    /// space that only it can free.
    mutating func claimLog(bytes: Int) -> Bool {
        guard rejectsWrites || room.bytes < Self.pacingRoomBytes else { return true }
        guard round.bytes < Self.maxPacedBytes else { return false }
        round.bytes += bytes + BackendSchedule.logBytesPerEntry
        return true
    }

    /// Gives up the log before the last commit if the disk needs its space. The log in memory still serves followers.
    mutating func takeRelease() -> LogRelease? {
        guard room.releasesLog, let applied = releasable.take(), applied.index > 0 else { return nil }
        return LogRelease(applied: applied, keepFrom: applied.index, commit: applied.index)
    }

    /// Whether a follower must drop an append until its database has the earlier ones. The log can release only those entries,
    /// so a follower that catches up could otherwise fill its disk with a log that it has no room to apply.
    ///
    /// - Parameter pendingBytes: applied, but not in the database.
    mutating func drops(_ append: Message.AppendRequest, _ raft: RaftCore, pendingBytes: Int) -> Bool {
        guard room.bytes < DiskRoom.maxBytes, append.entries.reduce(0, { $0 + $1.data.count }) > Self.smallAppendBytes
        else { return false }
        // Durable entries that are not applied do not count: their commit may depend on this append.
        let backlog = stride(from: raft.log.stableIndex + 1, through: raft.lastIndex, by: 1)
            .reduce(pendingBytes) { $0 + (raft.log.entry(at: $1)?.data.count ?? 0) }
        guard backlog > Self.smallAppendBytes, backlog > room.bytes / DiskRoom.worstGrowth else { return false }
        missedCommit = append.commit
        return true
    }

    /// Decides again whether the cluster rejects writes. It also begins the next round of pacing, once the backend holds all
    /// entries from before the current one. So at most two rounds are ever in the log but not in the backend.
    mutating func review(_ raft: RaftCore, _ participation: Participation, _ liveness: PeerLiveness) {
        if backendIndex >= min(round.start, raft.lastIndex) { round = (raft.lastIndex, 0) }
        let voters = raft.confState.voters
        let connected = voters.filter { $0 == raft.id || liveness.isConnected($0) }
        let withRoom = connected.filter {
            $0 == raft.id ? !room.isFull : participation.info(of: $0)?.isDiskFull != true
        }
        rejectsWrites = withRoom.count < connected.count && withRoom.count <= voters.count / 2
    }
}
