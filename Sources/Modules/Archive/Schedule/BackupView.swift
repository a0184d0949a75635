import MoonraftBase
import MoonraftModuleKit
import MoonraftReplica
import MoonraftSettings
import MoonraftStateMachine
import MoonraftText

/// What a member knows about its cluster.
struct BackupView: Sendable {
    var member: MemberID
    /// 0 when none is known.
    var leader: MemberID
    var voters: [MemberID]
    /// The voters and the learners.
    var members: [MemberID]
    /// The members to which this one has a connection.
    var reachable: Set<MemberID>
    /// The number of this member's data directory.
    var writer: UInt32
    /// The numbers of the data directories of all members that this one has had a handshake with, and its own.
    var writers: Set<UInt32>
    /// The number of the first timeline in the archive. All members of a cluster find the same one.
    var firstTimelineID: UInt32
    var addresses = ArchiveAddresses()

    init(
        member: MemberID, leader: MemberID, voters: [MemberID], learners: [MemberID] = [], reachable: Set<MemberID>,
        peerInfo: PeerInfo
    ) {
        self.member = member
        self.leader = leader
        self.voters = voters
        members = voters + learners
        self.reachable = reachable
        writer = Self.number(peerInfo.incarnation)
        // A new cluster has no id for its lineage yet.
        let id = peerInfo.lineage?.identity.id ?? 0
        firstTimelineID = Self.number(id == 0 ? peerInfo.incarnation : id)
        writers = Set(peerInfo.incarnations.entries.map { Self.number($0.incarnation) }).union([writer])
    }

    /// Half of the incarnation of a data directory. It keeps names short and still distinguishes directories.
    private static func number(_ incarnation: UInt64) -> UInt32 { UInt32(truncatingIfNeeded: incarnation) }
}

extension BackupView {
    init(_ member: MemberHandle) {
        let members = member.peers.members
        self.init(
            member: member.node.memberID, leader: MemberID(member.node.status.leader.load(ordering: .relaxed)),
            voters: members.filter { !$0.isLearner }.map(\.id), learners: members.filter(\.isLearner).map(\.id),
            reachable: Set(member.peers.counters.filter { $0[.isActive] != 0 }.map(\.id)),
            peerInfo: member.peers.peerInfo)
        let id = member.node.memberID
        addresses.own = member.settings.configuration.peers.advertise.map(\.description)
        addresses.others = members.filter { $0.id != id }.flatMap(\.peerURLs)
        let stored = members.filter { $0.id == id }.flatMap(\.peerURLs)
        addresses.isAgreed =
            member.peers.peerInfo.lineage?.identity.cause != .force && addresses.own.contains(where: stored.contains)
    }
}
