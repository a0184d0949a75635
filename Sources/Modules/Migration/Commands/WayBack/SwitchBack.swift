import Moonraft
import MoonraftBase
import MoonraftCommandKit
import MoonraftMigrationMessages
import MoonraftText

/// The moment at which clients return to etcd: Moonraft rejects writes, the rest arrives, and etcd opens.
///
/// A role in etcd records the decision. Before it exists, a failure opens Moonraft again; afterwards, only etcd is opened. A
/// process that wants to revert another's switch first supersedes the other there and then looks for the role, and the other first adds the
/// role and then checks that it has not been superseded. So they cannot both go on.
final class SwitchBack {
    enum Goal {
        case follow
        case switchBack
        /// Also if Moonraft cannot be reached.
        case force
    }

    /// The hashes are compared while writes wait only if that takes less than this.
    static let maxHashTime = Duration.milliseconds(300)
    /// Writes wait this long at most for the last revisions.
    private static let maxPause = Duration.seconds(5)
    /// Each attempt stops the writes of Moonraft's clients for up to some seconds.
    private static let maxAttempts = 5
    /// How long Moonraft may be unreachable, for example during an election, before it counts as lost.
    private static let maxOutage = Duration.seconds(10)
    private static let lastResort = "If etcd is lost, `moonctl migrate --abandon --force` lets Moonraft accept writes"

    let goal: Goal
    private let link: Link
    private let status: LinkStatus
    private let fence: FollowerFence
    private let leases: FollowerLeases
    private var attemptCount = 0

    private var session: Session { link.moonraft }

    init(_ link: Link, _ status: LinkStatus, _ fence: FollowerFence, _ leases: FollowerLeases, goal: Goal) {
        self.link = link
        self.status = status
        self.fence = fence
        self.leases = leases
        self.goal = goal
    }

    // MARK: A planned switch

    /// - Parameters:
    ///   - prepare: does all that is possible before the pause, and returns etcd's leader if it has found it.
    ///   - sendRest: makes etcd equal to Moonraft before a deadline.
    func run(
        prepare: () async throws -> ClusterChannel?,
        sendRest: (ContinuousClock.Instant) async throws -> Moonraftpb_LinkResponse
    ) async throws {
        guard attemptCount < Self.maxAttempts else {
            throw LinkStop(
                "the switch has failed \(attemptCount) times, and Moonraft accepts writes. Remove the cause, and run the command again"
            )
        }
        attemptCount += 1
        let leader = try await prepare()
        let target = ImportTarget(session.channel, source: status.state.etcdCluster)
        target.timeout = CutOver.callTimeout
        try await status.confirm()
        let signals = HeldSignals()
        defer { signals.release() }
        let begin = ContinuousClock.now
        let cluster: Moonraftpb_LinkResponse
        do {
            try await target.freeze(during: status.state.run)
            cluster = try await sendRest(begin + Self.maxPause)
        } catch {
            if let reason = await signals.insist(on: session, { try await reopen(target) }) {
                throw LinkStop(
                    "the switch failed (\(Link.text(error))), and Moonraft may still reject writes (\(reason)). Run the command again"
                )
            }
            throw error
        }
        try await decide(target, signals)
        let opening = try await open(signals, leader: leader)
        let took = (opening.time - begin).wholeMilliseconds
        // Only with the same compaction do the two sides keep the same hash.
        if opening.compacted > 0 { try? await target.compact(to: opening.compacted) }
        try await finish(signals, isForced: false)
        session.line(
            "done: etcd accepts writes, from revision \(cluster.header.revision + 1) on. Writes stopped for \(took) ms")
        session.line("Moonraft rejects writes from now on. Point your clients to etcd")
        listLosses(plugins: cluster.plugins)
    }

    private func decide(_ target: ImportTarget, _ signals: HeldSignals) async throws {
        try await insist(signals, fence.decideToOpen)
        var isSuperseded = false
        let reason = await signals.insist(on: session) {
            do throws(CallError) {
                try await target.confirm()
            } catch {
                if error.isTransient { throw error }
                isSuperseded = true
            }
        }
        if let reason { throw unfinished(reason) }
        guard isSuperseded else { return }
        try await fence.revokeDecision()
        throw LinkStop("another moonctl has taken over the link, so etcd stays closed")
    }

    /// Undoes the freeze of `target`. It needs no response from etcd, whose failure is the usual reason to be here.
    private func reopen(_ target: ImportTarget) async throws {
        // This process may have been stopped for so long that another one has opened etcd. And a freeze that has failed may
        // still be on its way.
        try await status.renew()
        do throws(CallError) {
            try await target.finish()
        } catch {
            // The freeze has failed, or the response to an earlier attempt was lost.
            if error.reason != .notImporting { throw error }
        }
    }

    /// - Parameter leader: other members forward each renewal of a lease to it, which takes several times as long.
    /// - Returns: since when etcd's clients can write, and up to which revision it is compacted.
    @discardableResult
    private func open(_ signals: HeldSignals, leader: ClusterChannel? = nil) async throws -> (
        time: ContinuousClock.Instant, compacted: Int64
    ) {
        var leader = leader
        var compacted: Int64?
        var time = ContinuousClock.now
        try await insist(signals) {
            let etcd = fence.administrator
            let source = EtcdSource(etcd)
            try await fence.dismissWriters()
            try await source.clear(alarms: source.alarms())
            if compacted == nil { compacted = try await HistoryPin.oldest(in: etcd).release(in: etcd) }
            // A client counts on its lease for a full TTL after its last renewal, which Moonraft has acknowledged. This comes
            // first, so that no lock gets a second holder if the process dies as soon as etcd is open.
            try await FollowerLeases(in: leader.take() ?? etcd, of: session.channel).requireRenewals()
            time = try await fence.open()
        }
        return (time, compacted ?? 0)
    }

    private func finish(_ signals: HeldSignals, isForced: Bool) async throws {
        try await insist(signals) {
            _ = try await fence.logIn()
            try await fence.cleanUp(isForced: isForced)
        }
        if !isForced { await status.end() }
    }

    private func insist(_ signals: HeldSignals, _ call: () async throws -> Void) async throws {
        if let reason = await signals.insist(on: link.etcd, call) { throw unfinished(reason) }
    }

    private func unfinished(_ reason: String) -> LinkStop {
        LinkStop(
            "the switch is not finished (\(reason)). Moonraft rejects writes. Run the command again with --cut-over. "
                + Self.lastResort)
    }

    private func listLosses(plugins: [String]) {
        let names = plugins.isEmpty ? "" : " (\(plugins.joined(separator: ", ")))"
        session.line("These end with the return, because etcd runs no plugins\(names):")
        session.line("  policies   nothing checks writes or logins but etcd's users and roles")
        session.line("  indexes    their keys stay, but nothing updates them or keeps values unique")
        session.line("  the audit  and with it change feeds, the metrics of plugins and continuous backups")
    }

    // MARK: Earlier switches, and a lost Moonraft

    /// Completes or reverts a switch that another process has left behind, and handles a Moonraft that cannot be reached.
    ///
    /// - Parameter mayReopen: whether this process has taken over the link.
    /// - Returns: whether etcd is to follow.
    func settleEarlierSwitch(_ state: FollowerFence.State, _ etcd: EtcdSource.Place, mayReopen: Bool) async throws
        -> Bool
    {
        let target = ImportTarget(session.channel, source: etcd.cluster)
        target.timeout = CutOver.callTimeout
        if let outage = try await outage(of: target) {
            try await switchWithoutMoonraft(state, at: etcd.revision, because: "Moonraft cannot be reached (\(outage))")
            return false
        }
        guard target.currentSource == 0 || target.currentSource == etcd.cluster else {
            throw LinkStop(
                "this Moonraft cluster is a copy of another etcd, so nothing can follow it. \(Self.lastResort)")
        }
        switch (state, isFrozen: target.currentSource != 0) {
        case (.open, isFrozen: false), (.closed, isFrozen: false):
            return true
        case (.closed, isFrozen: true):
            guard mayReopen else { return true }
            try await status.confirm()
            try await target.freeze(during: status.state.run)
            guard try await fence.state() == .closed else { throw unfinished("another moonctl is opening etcd") }
            try await reopen(target)
            session.line("an earlier switch was interrupted; Moonraft accepts writes again")
            return true
        case (.opening, isFrozen: false) where goal == .force:
            try await switchWithoutMoonraft(state, at: etcd.revision, because: "a forced switch was interrupted")
        case (.opening, isFrozen: false), (.forcedOpen, isFrozen: false):
            throw LinkStop(
                "etcd was opened with --force, and Moonraft accepts writes too. Stop one of them. If that is etcd: "
                    + "\(FollowerComparison.advice). If Moonraft has the role \(FollowerFence.switchRole), delete it first"
            )
        case (_, isFrozen: true):
            try await complete(state, etcd, frozenAt: target.last.main)
        }
        return false
    }

    private func complete(_ state: FollowerFence.State, _ etcd: EtcdSource.Place, frozenAt revision: Int64) async throws
    {
        // An etcd that was restored from an old snapshot can have the same id.
        guard try await EtcdSource(fence.administrator).place().revision >= revision else {
            throw LinkStop(
                "Moonraft rejects writes, but this etcd lacks its revision \(revision). \(Self.lastResort)")
        }
        if state == .open, try await EtcdSource(fence.administrator).rejectsWrites() {
            throw LinkStop(
                "the cut-over from etcd is not finished. Run `moonctl migrate --from … --cut-over` again")
        }
        guard goal != .follow else {
            let advice = state == .opening ? ". Finish the switch with --cut-over" : ""
            throw LinkStop("Moonraft is a read-only copy of this etcd, so etcd cannot follow it\(advice)")
        }
        let signals = HeldSignals()
        defer { signals.release() }
        let earlier = try await LinkStatus.call(session.channel, .init())
        if earlier.state.direction == .toEtcd { try await status.begin(etcdCluster: etcd.cluster) }
        if state == .open {
            try await fence.cleanUp(isForced: false)
            await status.end()
        } else {
            try await open(signals)
            try await finish(signals, isForced: false)
        }
        session.line("done: etcd accepts writes, and Moonraft rejects them. An earlier run has switched")
        listLosses(plugins: earlier.plugins)
    }

    /// - Returns: why Moonraft has not responded; nil if it has. A link that only follows keeps trying instead.
    private func outage(of target: ImportTarget) async throws -> String? {
        let deadline = ContinuousClock.now + Self.maxOutage
        while true {
            do throws(CallError) {
                try await target.ask()
                return nil
            } catch {
                guard goal != .follow, Link.isTemporary(error) else { throw error }
                if ContinuousClock.now > deadline { return error.clientText }
            }
            session.channel.leaveMember()
            try await Task.sleep(for: .milliseconds(200))
        }
    }

    private func switchWithoutMoonraft(_ state: FollowerFence.State, at revision: Int64, because reason: String)
        async throws
    {
        guard state != .open else {
            throw LinkStop("\(reason), and this etcd does not follow it. Nothing was changed")
        }
        guard goal == .force else {
            throw LinkStop(
                "\(reason). etcd is current up to revision \(revision), and lacks any later write. To open it all the same, make "
                    + "sure that no client can reach Moonraft, and add --force")
        }
        let signals = HeldSignals()
        defer { signals.release() }
        try await insist(signals, fence.decideToOpen)
        try await open(signals)
        try await finish(signals, isForced: true)
        session.line(
            "done: etcd accepts writes, from revision \(revision + 1) on. Later writes to Moonraft are not in it")
        session.warn("Warning: Moonraft has not been fenced. Keep it stopped, or both sides accept writes")
        listLosses(plugins: [])
    }
}
