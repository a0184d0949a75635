import Moonraft
import MoonraftBase
import MoonraftCommandKit
import MoonraftStateMachine

/// The link from etcd. It copies everything into an empty Moonraft cluster, and keeps following until the cut-over.
///
/// 1. ``SnapshotLoad`` brings users and roles, then the history with its revisions, and compares the hashes.
/// 2. A watch provides every later revision. Meanwhile ``CopyUpkeep`` follows what a watch does not report.
/// 3. ``CutOver`` ends all writes to etcd and opens the new cluster. Nothing else writes to etcd.
///
/// All steps can be repeated, so after a lost connection ``run()`` begins again and skips what has arrived.
final class Migration {
    /// Each attempt of a cut-over stops the writes of etcd's clients for up to some seconds.
    private static let maxCutOvers = 5
    /// A copy that lacks no more revisions has caught up. So has one that is less than a second behind.
    private static let maxMissingRevisions: Int64 = 100

    private let from: Session
    private let to: Session
    private let status: LinkStatus
    private let options: MigrationOptions
    private let progress: MigrationProgress
    private let comparison: LiveComparison
    private var cutOverCount = 0
    private var hasComparedLimits = false
    /// Runs once, when the copy has caught up for the first time.
    var caughtUp: (() -> Void)?
    /// Whether another process fills the cluster now.
    private(set) var isSuperseded = false

    init(from: Session, to: Session, _ status: LinkStatus, _ options: MigrationOptions) {
        self.from = from
        self.to = to
        self.status = status
        self.options = options
        progress = MigrationProgress(to)
        comparison = LiveComparison(etcd: from, Pace(bytesPerSecond: options.bytesPerSecond), copy: to.channel, status)
    }

    /// Returns after the cut-over.
    func run() async throws {
        defer { progress.erase() }
        do {
            try status.check()
            try await attempt()
        } catch {
            let call = error as? CallError
            if call?.reason == .importTakenOver, await isStillTheLink() {
                throw Link.Wait("a request of an earlier attempt has arrived late")
            }
            isSuperseded = (try? status.check()) == nil || [.importTakenOver, .notImporting].contains(call?.reason)
            guard let call, let endpoint = call.endpoint, from.endpoints.contains(endpoint),
                call.code == .permissionDenied || call.message == ApplyError.userNameEmpty.message
            else { throw error }
            throw LinkStop(
                "etcd at \(endpoint): \(call.clientText). The link needs a user with the role root, because etcd lets "
                    + "nobody else read a snapshot or a hash. Name one with --from-user, or with the certificate of --from-cert"
            )
        }
    }

    /// Another process takes over the import, and directly afterwards the link.
    private func isStillTheLink() async -> Bool {
        try? await Task.sleep(for: LinkStatus.interval)
        _ = try? await status.send()
        return (try? status.check()) != nil
    }

    private func attempt() async throws {
        let source = EtcdSource(from.channel)
        let cluster = try await source.place().cluster
        if let objection = try await source.objection(to: EtcdSource(to.channel)) { throw LinkStop(objection) }
        let target = ImportTarget(to.channel, source: cluster)
        guard try await begin(source, target) else { return }
        try await status.begin(etcdCluster: cluster)
        guard cutOverCount < Self.maxCutOvers else {
            throw LinkStop(
                "the cut-over has failed \(cutOverCount) times, and etcd accepts writes. Remove the cause, and run the "
                    + "command again; it continues with the data that has arrived")
        }
        try await compareLimits(source)
        let revision = try await currentRevision(source, target)
        let upkeep = CopyUpkeep(from, target, status, comparison, options)
        var changes: SourceChanges
        if target.isComplete, try await !source.isCompacted(target.last.main) {
            changes = SourceChanges(from, from: target.last.main)
            try await upkeep.resume(at: revision)
        } else {
            // Begins first, because etcd accepts fewer writes while it reads changes from its disk.
            changes = SourceChanges(from, from: revision)
            try await upkeep.load(progress)
            if changes.first > target.last.main { changes = SourceChanges(from, from: target.last.main) }
        }
        changes.skip(through: target.last.main)
        status.update { $0.problem = "" }
        try await follow(changes, source, target, upkeep)
    }

    /// Supersedes earlier runs.
    ///
    /// - Returns: false if the cut-over is over.
    private func begin(_ source: EtcdSource, _ target: ImportTarget) async throws -> Bool {
        let isFollower = try await source.isFollower()
        if isFollower {
            // Only the cluster that it follows may go on, to learn that its own migration is over.
            try await target.ask()
            guard target.currentSource == 0, try await EtcdSource(to.channel).status().header.revision > 1 else {
                throw LinkStop(
                    "this etcd follows a Moonraft cluster (it has the role \(FollowerFence.role)), so it is no source. "
                        + "Switch back to it first, with `moonctl migrate --to ... --cut-over`")
            }
        }
        do throws(CallError) {
            try await target.begin(isReadable: options.isReadable)
        } catch {
            if error.reason == .importing { throw LinkStop("data of another etcd cluster is already being imported") }
            if error.message == ApplyError.notEmpty.message {
                throw LinkStop(
                    "data can only be imported into an empty cluster. Users count as data, so start a cluster from "
                        + "`moonraft init` with cluster.await-migration the first time")
            }
            guard error.reason == .importOver else { throw error }
            progress.announce(
                "the data of this etcd cluster has already been imported, and the new cluster accepts writes")
            if !isFollower, try await !source.rejectsWrites() {
                progress.warn("etcd accepts writes again, and they do not reach the new cluster")
            }
            return false
        }
        // From here on nothing that an earlier run has sent can open the new cluster.
        let alarms = try await source.alarms()
        guard !alarms.isEmpty else { return true }
        if options.cutsOver || !target.isReadable {
            // Otherwise they might be those of a later run.
            try await target.confirm()
            try await source.clear(alarms: alarms)
            progress.announce("an earlier run was interrupted in its cut-over; etcd accepts writes again")
        } else {
            progress.warn(
                "etcd rejects writes, because of a cut-over. If that was interrupted, repeat it with --cut-over, or run "
                    + "`etcdctl alarm disarm`")
        }
        return true
    }

    private func compareLimits(_ source: EtcdSource) async throws {
        if hasComparedLimits { return }
        let limit = Int(clamping: try await LinkStatus.call(to.channel, .init()).maxRequestBytes)
        hasComparedLimits = true
        guard limit > 0, await source.acceptsRequests(above: limit) else { return }
        progress.warn(
            "etcd accepts larger requests than the new cluster, whose limit is \(limit) bytes. A larger value would end the link, "
                + "so set limits.max-request-bytes on the new members to etcd's --max-request-bytes")
    }

    private func currentRevision(_ source: EtcdSource, _ target: ImportTarget) async throws -> Int64 {
        let revision = try await source.place().revision
        status.note(etcd: revision, moonraft: target.last.main)
        progress.expect(revision)
        guard revision >= target.last.main else {
            throw LinkStop(restored: "etcd is at revision \(revision), but the copy already has \(target.last.main)")
        }
        return revision
    }

    // MARK: Changes

    private func follow(_ changes: SourceChanges, _ source: EtcdSource, _ target: ImportTarget, _ upkeep: CopyUpkeep)
        async throws
    {
        var batch = RecordBatch()
        func forward(timeout: Duration) async throws {
            try await changes.collect(into: &batch, timeout: timeout)
            for step in batch.takeSteps(includingLastRevision: changes.isLastRevisionWhole) {
                try await target.add(step.records, isComplete: step.endsRevision)
                status.note(moonraft: target.last.main)
                progress.note(target.last.main, addedRecords: step.count)
            }
        }
        var nextLook = ContinuousClock.now
        var earlierRevision = Int64.max
        var leases: LeaseTTLs?
        /// The id of a lease that a key refers to may have been reused with another TTL.
        func takeReferredLeases() -> Set<Int64> {
            let referred = changes.takeLeases()
            for id in referred { leases?[id] = nil }
            return referred
        }
        while true {
            try Task.checkCancellation()
            try await forward(timeout: .milliseconds(50))
            if ContinuousClock.now < nextLook { continue }
            nextLook = .now + LinkStatus.interval
            try status.check()
            let revision = try await currentRevision(source, target)
            defer { earlierRevision = revision }
            progress.report(target.last.main)
            try await upkeep.look(at: revision, newLeases: takeReferredLeases())
            guard target.last.main >= min(revision - Self.maxMissingRevisions, earlierRevision), upkeep.hasAccounts
            else { continue }
            await reportLevel(upkeep)
            guard options.cutsOver else { continue }
            // The first time, this can take seconds if there are many. Changes that arrive meanwhile come first.
            let isFirst = leases == nil
            leases = try await source.leases(known: leases ?? [:])
            if isFirst { continue }
            cutOverCount += 1
            let cutOver = CutOver(from: from, to: to, source, target) { try await forward(timeout: .milliseconds(1)) }
            try await cutOver.run(upkeep.accounts) {
                _ = takeReferredLeases()
                return leases ?? [:]
            }
            status.note(etcd: status.state.moonraftRevision)
            return await status.end()
        }
    }

    private func reportLevel(_ upkeep: CopyUpkeep) async {
        if progress.isLevel { return }
        progress.reachLevel()
        guard !options.cutsOver else { return }
        await upkeep.finishMeasuring()
        _ = try? await status.send()
        guard let caughtUp else {
            return progress.announce("following every change. To switch over, run the same command with --cut-over")
        }
        caughtUp()
    }
}
