import Moonraft
import MoonraftCommandKit

/// Keeps a copy equal to etcd in all that a watch does not report: users and roles, compactions and leases. It also compares
/// the two. Whatever can take long runs in the background. One instance serves one attempt of the link.
final class CopyUpkeep {
    /// etcd passes the question for its auth revision through its Raft log, so it is not asked more often.
    private static let interval = Duration.seconds(10)
    private static let leaseListInterval = Duration.seconds(60)
    /// How many snapshots in a row may lack the change of users that etcd has reported. One can come from a member that is behind.
    private static let maxStaleSnapshots = 5

    private let from: Session
    private let source: EtcdSource
    private let target: ImportTarget
    private let status: LinkStatus
    private let comparison: LiveComparison
    private let options: MigrationOptions
    private var nextRound = ContinuousClock.now
    private let firstComparison = ContinuousClock.now + CopyUpkeep.interval

    /// Of the users and roles that the copy has.
    private(set) var accounts: SourceAccounts.Version
    private var fetchedAccounts: BackgroundJob<SourceAccounts>?
    private var staleSnapshots = 0

    private var comparing: BackgroundJob<Int64?>?
    private var measuring: BackgroundJob<Void>?

    /// The leases that the copy has received from this instance.
    private var leases: LeaseTTLs = [:]
    private var missingLeases: Set<Int64> = []
    private var fetchedLeases: BackgroundJob<(leases: LeaseTTLs, isAll: Bool)>?
    private var nextLeaseList = ContinuousClock.now

    init(
        _ from: Session, _ target: ImportTarget, _ status: LinkStatus, _ comparison: LiveComparison,
        _ options: MigrationOptions
    ) {
        self.from = from
        self.target = target
        self.status = status
        self.comparison = comparison
        self.options = options
        source = EtcdSource(from.channel)
        accounts = target.accountsVersion
    }

    /// False while newer users and roles are on their way.
    var hasAccounts: Bool { fetchedAccounts == nil }

    private var pace: Pace { Pace(bytesPerSecond: options.bytesPerSecond) }

    /// Makes the copy complete with a snapshot.
    func load(_ progress: MigrationProgress) async throws {
        let snapshot = try await SourceSnapshot.fetch(from.channel, pace)
        let load = SnapshotLoad(snapshot: snapshot, summary: try snapshot.summary(), target: target, progress: progress)
        try await load.checkHistory()
        if load.isOvertaken {
            status.update { $0.restartCount += 1 }
            progress.announce(
                "etcd has compacted its history up to revision \(load.summary.compactRevision), and the copy ends at "
                    + "\(target.last.main); starting again from a new snapshot")
        }
        try await load.checkQuota()
        try await send(load.summary.accounts)
        try await load.run(pace, comparison)
    }

    /// Checks that a complete copy has the history of this etcd, before anything is added to it.
    func resume(at revision: Int64) async throws {
        try options.noteUsers?(accounts.isEnabled)
        try await followCompaction(upTo: revision)
        if comparison.isDue(isResuming: true) { beginComparison() }
        await comparing?.wait()
        try await endComparison()
        // The users of an earlier run must not see what was written after they had lost their permissions. If etcd reports no
        // version, only a snapshot shows whether they have changed.
        guard try await source.accountsVersion() != accounts else { return }
        fetchAccounts()
        await fetchedAccounts?.wait()
        if let fetched = try fetchedAccounts?.value { try await take(fetched) }
    }

    /// Call it about once a second.
    ///
    /// - Parameters:
    ///   - revision: that of etcd.
    ///   - newLeases: those that the keys have referred to since the last call.
    func look(at revision: Int64, newLeases: Set<Int64>) async throws {
        try await endComparison()
        if let fetched = try fetchedAccounts?.value { try await take(fetched) }
        // Only the backups of a readable copy need them before the cut-over.
        if target.isReadable { try await followLeases(newLeases) }
        let isRound = nextRound <= .now
        if isRound || options.cutsOver, hasAccounts, let version = try await source.accountsVersion(),
            version != accounts
        {
            fetchAccounts()
        }
        guard isRound else { return }
        nextRound = .now + Self.interval
        try await followCompaction(upTo: revision)
        if firstComparison <= .now, comparison.isDue(isResuming: false) { beginComparison() }
        measure()
    }

    // MARK: Users and roles

    private func fetchAccounts() {
        fetchedAccounts = BackgroundJob { [from, pace] in
            try await SourceSnapshot.fetch(from.channel, pace).summary().accounts
        }
    }

    private func take(_ fetched: SourceAccounts) async throws {
        fetchedAccounts = nil
        staleSnapshots = fetched.version == accounts ? staleSnapshots + 1 : 0
        guard staleSnapshots < Self.maxStaleSnapshots else {
            throw LinkStop(
                "the source reports another auth revision than its snapshots have (\(accounts.revision)). Check that "
                    + "--from names healthy members of etcd and no proxy, and run the command again")
        }
        try await send(fetched)
        if staleSnapshots > 0 { nextRound = .now }
    }

    /// Users and roles come before the data, so no client without permission can reach it.
    private func send(_ new: SourceAccounts) async throws {
        guard new.version.isEnabled || !options.requiresUsers else {
            throw LinkStop("etcd has disabled authentication, so anybody could read the copy at its address")
        }
        if !new.version.isEnabled { try options.noteUsers?(false) }
        try await target.replace(new, keepsAuth: accounts.isEnabled && new.version.isEnabled)
        accounts = new.version
        guard new.version.isEnabled else { return }
        try options.noteUsers?(true)
        do throws(CallError) {
            try await target.ask()
        } catch {
            if error.code == .unavailable || error.code == .deadlineExceeded { throw error }
            throw LinkStop(
                "the new cluster has etcd's users now, and rejects this one (\(error.message)). Name one with role root by "
                    + "--user, check that no plugin denies it, and run the command again")
        }
    }

    // MARK: History

    /// Without this the copy would keep everything for as long as it follows, and have other hashes.
    private func followCompaction(upTo revision: Int64) async throws {
        guard let compacted = try await source.compaction(after: target.compactRevision, upTo: revision) else { return }
        try await compact(to: compacted)
    }

    private func compact(to revision: Int64) async throws {
        if target.isComplete, revision > target.compactRevision, revision <= target.last.main {
            try await target.compact(to: revision)
        }
    }

    private func beginComparison() {
        // Without a key, etcd's hash depends on how far its last compaction has come.
        guard comparing == nil, target.isComplete, target.keyCount > 0 || target.compactRevision == 0
        else { return }
        comparing = BackgroundJob { [comparison, revision = target.last.main, compacted = target.compactRevision] in
            let theirs = try await comparison.compare(at: revision, compacted: compacted)
            if let theirs, theirs < compacted {
                throw LinkStop(restored: "etcd no longer knows of its compaction at revision \(compacted)")
            }
            return theirs
        }
    }

    private func endComparison() async throws {
        guard let result = try comparing?.value else { return }
        comparing = nil
        if let compacted = result { try await compact(to: compacted) }
    }

    // MARK: Leases

    private func followLeases(_ referred: Set<Int64>) async throws {
        missingLeases.formUnion(referred)
        if let (fetched, isAll) = try fetchedLeases?.value {
            fetchedLeases = nil
            if isAll {
                if leases.isEmpty || Set(fetched.keys) != Set(leases.keys) { try await target.replace(leases: fetched) }
                leases = fetched
            } else if !fetched.isEmpty {
                try await target.add(leases: fetched)
                leases.merge(fetched) { $1 }
            }
        }
        guard fetchedLeases == nil else { return }
        let missing = exchange(&missingLeases, with: []).filter { leases[$0] == nil }
        let isAll = nextLeaseList <= .now
        if isAll { nextLeaseList = .now + Self.leaseListInterval }
        guard isAll || !missing.isEmpty else { return }
        fetchedLeases = BackgroundJob { [channel = from.channel, leases] in
            let source = EtcdSource(channel)
            if isAll { return (try await source.leases(known: leases), true) }
            return (try await source.leases(withIDs: Array(missing)), false)
        }
    }

    // MARK: Figures

    private func measure() {
        measuring = BackgroundJob { [channel = from.channel, status] in
            let source = EtcdSource(channel)
            source.timeout = .seconds(2)
            let member = try await source.status()
            let memory = await source.metric(after: "\nprocess_resident_memory_bytes ")
            status.update {
                $0.etcdVersion = member.version
                $0.etcdDatabaseBytes = member.dbSize
                $0.etcdDatabaseBytesInUse = member.dbSizeInUse
                $0.etcdMemoryBytes = Int64(clamping: memory ?? 0)
            }
        }
    }

    /// Returns when the status has etcd's size and memory, if etcd tells them.
    func finishMeasuring() async { await measuring?.wait() }
}
