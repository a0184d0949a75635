import MoonraftBase
import MoonraftModuleKit
import MoonraftRaftCore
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
            member: member.status.id, leader: member.status.leader,
            voters: members.filter { !$0.isLearner }.map(\.id), learners: members.filter(\.isLearner).map(\.id),
            reachable: Set(member.peers.counters.filter { $0[.isActive] != 0 }.map(\.id)),
            peerInfo: member.peers.peerInfo)
        let id = member.status.id
        addresses.own = member.settings.configuration.peers.advertise.map(\.description)
        addresses.others = members.filter { $0.id != id }.flatMap(\.peerURLs)
        let stored = members.filter { $0.id == id }.flatMap(\.peerURLs)
        addresses.isAgreed =
            member.peers.peerInfo.lineage?.identity.cause != .force && addresses.own.contains(where: stored.contains)
    }
}

/// The metrics of a member's archive.
struct BackupStatistics: Sendable {
    /// When the newest good base backup was made, in seconds since 1970; 0 if there is none.
    var lastTime: Int64 = 0
    /// Every write before this second can be restored, from the archive of this or of another member; 0 if none can.
    var restorableTime: Int64 = 0
    /// Every point from this second to `restorableTime` can be restored; 0 if none can.
    var windowStartTime: Int64 = 0
    /// When this or another member last read a base backup back and found it intact; 0 if that is not known.
    var provenTime: Int64 = 0
    /// Whether the store has denied this member to read a base backup back, and no member has read one since.
    var isReadDenied = false
    /// The size of the last base backup that this process made, before its encryption.
    var lastBytes: UInt64 = 0
    var lastDuration: Duration = .zero
    var successes: UInt64 = 0
    var failures: UInt64 = 0
    /// The compressed bytes of changes that this process has archived.
    var changeBytes: UInt64 = 0
    var areBasesFailing = false
    var areChangesFailing = false
    var areChangesUnlisted = false
    /// Whether this member's archive gets no backups from it, or none at all, because the members' settings differ.
    var areSettingsFailing = false

    /// Whether this member's last attempt has failed.
    var isStoreFailing: Bool { areBasesFailing || areChangesFailing || areChangesUnlisted }

    var isFailing: Bool { isStoreFailing || areSettingsFailing }
}

// Derives what a member says about the archive from the report of its writer. Pure.

/// Tells which period can be restored. The period shrinks when objects disappear.
struct RestorablePeriod {
    /// The cluster's last entry at a time, while the archive lacks it.
    private var awaited: (index: LogIndex, at: Instant)?
    /// The cluster had no entry beyond this index at this time. Names cannot show that a cluster has been idle.
    private var complete: (index: LogIndex, at: Instant)?

    /// - Parameters:
    ///   - listed: from this member's last list, which may be minutes old.
    ///   - committed: the cluster's last entry; nil if this member does not know it.
    /// - Returns: seconds since 1970; nil if nothing can be restored.
    mutating func update(
        _ report: ArchiveReport, listed: ArchiveReport, committed: LogIndex?, now: Instant, wallTime: Duration
    ) -> ClosedRange<Int64>? {
        if report.isRestorable, let committed {
            if report.index >= committed { awaited = (committed, now) }
            if let sample = awaited, report.index >= sample.index { complete = awaited.take() }
            if report.index < committed, awaited == nil { awaited = (committed, now) }
        }
        // A writer whose clock is ahead would make a stalled archive look fresh.
        let isAhead = report.windowEnd > wallTime.wholeSeconds + BackupPlan.clockTolerance
        var end = min(isAhead ? listed.windowEnd : report.windowEnd, wallTime.wholeSeconds)
        if let complete, report.isRestorable, complete.index <= report.index {
            end = max(end, (wallTime - (now - complete.at)).wholeSeconds)
        }
        guard end > 0 else { return nil }
        return (report.windowStart > 0 ? min(report.windowStart, end) : end)...end
    }
}

extension ArchiveReport {
    init(_ window: Timeline.Window?, at now: Int64) {
        self.init()
        guard let window else { return }
        // A time from a clock that was ahead would make a stalled archive look fresh.
        let times = ([window.start.time] + window.bases.dropFirst().map(\.time) + [window.end.time])
            .filter { $0 <= now + BackupPlan.clockTolerance }
        timelineID = window.bases[0].timelineID
        windowStart = max(0, times.first ?? 0)
        windowEnd = max(0, times.max() ?? 0)
    }
}
