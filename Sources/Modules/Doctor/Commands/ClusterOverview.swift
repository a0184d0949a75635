import MoonraftAdminWire

/// What `top` shows: the statistics of a cluster, from its diagnosis.
struct ClusterOverview: Sendable {
    enum Role: String, Sendable {
        case leader, follower, learner
        /// Runs, but does not report its state.
        case up
        /// Does not respond.
        case down
    }

    struct Member: Sendable {
        var id: UInt64 = 0
        var name = ""
        var role = Role.down
        var version = ""
        /// Why it does not respond.
        var failure = ""
        var fileBytes: UInt64 = 0
        var usedBytes: UInt64 = 0
        /// 0: unlimited or unknown.
        var quotaBytes: UInt64 = 0
        /// Entries of the leader's log that it does not have yet, and the age of the oldest one.
        var lagEntries: UInt64?
        var lagSeconds: Double?
        var requestsPerSecond: Double?
        var connections: UInt64?
        var watchers: UInt64?
        /// Watchers that have not caught up, and the events that wait for them.
        var slowWatchers: UInt64?
        var pendingEvents: UInt64?
        /// 1 is one core.
        var processor: Double?
        var memoryBytes: UInt64?
        /// The 99th percentile of the syncs of its log.
        var syncSeconds: Double?
        var isNearQuota = false
        var isBehind = false
    }

    /// The archive of backups, as all members together know it.
    struct Backups: Sendable, Equatable {
        /// Of the newest restorable point; nil if there is none.
        var ageSeconds: Double?
        /// Of the oldest point from which the archive has no gap.
        var windowStartAgeSeconds: Double?
        /// Since a base backup was last read back.
        var proofAgeSeconds: Double?
        var isLate: Bool
        /// The members whose last attempt has failed.
        var failing: [String]
    }

    /// A kind of call, on all members together.
    struct Work: Sendable {
        let name: String
        let perSecond: Double
        let meanSeconds: Double
        /// A bound on the 99th percentile.
        let slowSeconds: Double
        let failuresPerSecond: Double
        /// Seconds of work in each second: what to look at first.
        var load: Double { perSecond * meanSeconds }
    }

    let clusterID: UInt64
    let revision: Int64
    let term: UInt64
    let keys: UInt64
    let members: [Member]
    /// The one that takes most time first.
    let calls: [Work]
    let alarms: [String]
    let isReadOnly: Bool
    /// Nil if no member makes backups.
    let backups: Backups?

    init(_ diagnosis: Moonraftpb_DiagnoseResponse) {
        let states = diagnosis.members.filter(\.hasState).map(\.state)
        let newest =
            states.max { ($0.header.raftTerm, $0.commitIndex) < ($1.header.raftTerm, $1.commitIndex) } ?? .init()
        let leader = states.first { $0.leader == $0.header.memberID && $0.header.raftTerm == newest.header.raftTerm }
        clusterID = diagnosis.header.clusterID
        revision = newest.header.revision
        term = newest.header.raftTerm
        keys = UInt64(clamping: newest.keys)
        isReadOnly = newest.readOnly
        alarms = newest.alarms.map { "memberID:\($0.memberID) alarm:" + "\($0.alarm)".uppercased() }
        members = diagnosis.members.map { Self.member($0, leader, diagnosis.findings.withEffects) }
        calls = Self.calls(states)
        backups = Self.backups(diagnosis.members.filter { $0.state.figures["backup_failing"] != nil })
    }

    private static func backups(_ members: [Moonraftpb_MemberDiagnosis]) -> Backups? {
        if members.isEmpty { return nil }
        let all = members.map(\.state.figures)
        func least(_ name: String) -> Double? { all.compactMap { $0[name] }.min().map { Double($0) } }
        return Backups(
            ageSeconds: least("backup_age_seconds"), windowStartAgeSeconds: least("backup_window_start_age_seconds"),
            proofAgeSeconds: least("backup_proof_age_seconds"),
            isLate: all.allSatisfy { $0["backup_late"] == 1 || $0["backup_age_seconds"] == nil },
            failing: members.filter { $0.state.figures["backup_failing"] == 1 }.map(\.name))
    }

    private static func member(
        _ report: Moonraftpb_MemberDiagnosis, _ leader: Moonraftpb_MemberStatistics?,
        _ findings: [Moonraftpb_Finding]
    ) -> Member {
        var member = Member(id: report.id, name: report.name, version: report.version, failure: report.problem)
        if let peer = leader?.peers.first(where: { $0.id == report.id }) {
            member.lagEntries = peer.lag
            member.lagSeconds = Double(peer.lagSeconds)
        }
        guard report.hasState else {
            member.role = report.responds ? .up : .down
            return member
        }
        let state = report.state
        let figures = report.figures
        member.role = report.isLearner ? .learner : leader?.leader == report.id ? .leader : .follower
        member.fileBytes = UInt64(clamping: state.dbSize)
        member.usedBytes = UInt64(clamping: state.dbSizeInUse)
        member.quotaBytes = UInt64(clamping: state.dbSizeQuota)
        member.requestsPerSecond = Double(figures.requestsPerSecond)
        member.connections = state.connections
        member.watchers = state.watchers
        member.slowWatchers = state.slowWatchers
        member.pendingEvents = state.waitingRevisions
        member.processor = Double(figures.cpuCores)
        member.memoryBytes = UInt64(exactly: figures.memoryBytes.rounded())
        member.syncSeconds = figures.hasSyncSeconds ? Double(figures.syncSeconds) : nil
        member.isNearQuota = report.resources.contains { $0.name == "database" && $0.nearLimit }
        member.isBehind = findings.contains { $0.check == "follower-behind" && $0.members.contains(report.name) }
        return member
    }

    private static func calls(_ states: [Moonraftpb_MemberStatistics]) -> [Work] {
        let each = states.filter { $0.milliseconds > 0 }.flatMap { state -> [Work] in
            let seconds = Double(state.milliseconds) / 1000
            return state.calls.filter { $0.count > 0 }.map { calls in
                Work(
                    name: calls.method, perSecond: Double(calls.count) / seconds,
                    meanSeconds: Double(calls.meanMicroseconds) / 1e6,
                    slowSeconds: calls.p99Milliseconds == 0 ? .infinity : Double(calls.p99Milliseconds) / 1000,
                    failuresPerSecond: Double(calls.failed) / seconds)
            }
        }
        return Dictionary(grouping: each, by: \.name).map { name, parts -> Work in
            let rate = parts.map(\.perSecond).reduce(0, +)
            return Work(
                name: name, perSecond: rate, meanSeconds: parts.map(\.load).reduce(0, +) / rate,
                slowSeconds: parts.map(\.slowSeconds).max() ?? 0,
                failuresPerSecond: parts.map(\.failuresPerSecond).reduce(0, +))
        }.sorted { ($0.load, $1.name) > ($1.load, $0.name) }
    }
}
