import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica

/// What a member knows about its cluster when it decides whether it must make a backup.
package struct BackupView: Sendable {
    package var member: MemberID
    /// 0 when none is known.
    package var leader: MemberID
    package var voters: [MemberID]
    /// The members to which this one has a connection.
    package var reachable: Set<MemberID>
    /// The number of this member's data directory.
    package var writer: UInt32
    /// The numbers of the data directories of all members that this one has had a handshake with, and its own.
    package var writers: Set<UInt32>
    /// The number of the first timeline in the archive. All members of a cluster find the same one.
    var firstTimelineID: UInt32
    /// The newest backups that the other members know.
    package var reported: [BackupAnnouncement]
    /// The last entries that the other members have archived.
    package var archived: [MemberID: ChangesAnnouncement]
    /// How many seconds this member's clock is ahead of the median of the members' clocks. Of two, the earlier one counts.
    let clockLead: Int64

    /// - Parameter clockOffsets: how many seconds the clock of each reachable member is ahead of this one's.
    package init(
        member: MemberID, leader: MemberID, voters: [MemberID], reachable: Set<MemberID>, peerInfo: PeerInfo,
        reported: [BackupAnnouncement] = [], archived: [MemberID: ChangesAnnouncement] = [:],
        clockOffsets: [Int64] = []
    ) {
        self.member = member
        self.leader = leader
        self.voters = voters
        self.reachable = reachable
        self.reported = reported
        self.archived = archived
        clockLead = max(0, -(clockOffsets + [0]).sorted()[clockOffsets.count / 2])
        writer = Self.number(peerInfo.incarnation)
        // A cluster below feature level 0.6 has no id for its lineage.
        let id = peerInfo.lineage?.identity.id ?? 0
        firstTimelineID = Self.number(id == 0 ? peerInfo.incarnation : id)
        writers = Set(peerInfo.incarnations.entries.map { Self.number($0.incarnation) }).union([writer])
    }

    /// Half of the incarnation of a data directory. It keeps names short and still distinguishes directories.
    private static func number(_ incarnation: UInt64) -> UInt32 { UInt32(truncatingIfNeeded: incarnation) }

    /// How many members come before this one when a backup is due. Nil if this one never makes it.
    ///
    /// The voter after the leader in the order of ids comes first, and the leader last. A copy keeps the disk busy, and
    /// a slow follower delays no client, because the others are a majority. Members that cannot be reached do not
    /// count.
    package var place: Int? { predecessors?.count }

    /// The members that come before this one.
    var predecessors: [MemberID]? {
        guard leader != 0, voters.contains(member) else { return nil }
        let line = voters.filter { $0 > leader }.sorted() + voters.filter { $0 <= leader }.sorted()
        return line.prefix { $0 != member }.filter(reachable.contains)
    }
}
