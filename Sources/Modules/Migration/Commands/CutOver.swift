import Moonraft
import MoonraftBase
import MoonraftCommandKit
import MoonraftStateMachine
import MoonraftText

/// The moment at which clients switch from etcd to the new cluster: etcd rejects writes, the last revisions and the
/// leases arrive, and the new cluster opens.
struct CutOver {
    /// A write to etcd waits at most this long before etcd accepts it again.
    private static let longest = Duration.seconds(5)
    /// How long a call may take meanwhile.
    static let callTimeout = Duration.seconds(2)
    /// The time budget for querying the TTLs of known leases again.
    private static let leaseTime = Duration.milliseconds(300)

    private let from: Session
    private let to: Session
    private let source: EtcdSource
    private let target: ImportTarget
    private let forward: () async throws -> Void
    private let alarm = EtcdSource.newAlarm()

    /// - Parameter forward: sends the changes that have arrived.
    init(
        from: Session, to: Session, _ source: EtcdSource, _ target: ImportTarget,
        forward: @escaping () async throws -> Void
    ) {
        self.from = from
        self.to = to
        self.source = source
        self.target = target
        self.forward = forward
    }

    /// - Parameters:
    ///   - accounts: of the users and roles that the new cluster has.
    ///   - known: the TTLs that have been read, and that no key has referred to since.
    func run(_ accounts: SourceAccounts.Version, _ known: () -> LeaseTTLs) async throws {
        let signals = HeldSignals()
        defer { signals.release() }
        let timeouts = (source.timeout, target.timeout)
        source.timeout = Self.callTimeout
        target.timeout = Self.callTimeout
        defer { (source.timeout, target.timeout) = timeouts }
        let begin = ContinuousClock.now
        let revision: Int64
        let leaseCount: Int
        do {
            // From here on etcd rejects every write, so none can be missed.
            try await source.raise(alarm: alarm)
            (revision, leaseCount) = try await bringRest(accounts, known, until: begin + Self.longest)
        } catch {
            try await reopen(signals, after: error)
            throw error
        }
        try await open(signals)
        let took = (ContinuousClock.now - begin).wholeMilliseconds
        to.line("done: the new cluster accepts writes, from revision \(revision + 1) on. Writes stopped for \(took) ms")
        to.line("etcd rejects writes from now on (alarm CORRUPT). `etcdctl alarm disarm` would open it again")
        if leaseCount > 0 {
            to.line(
                "move the clients now: etcd still acknowledges their keepalives, but only those that reach the new cluster "
                    + "keep a lease alive (\(counted(leaseCount, "lease")))")
        }
        let endpoints = from.options.endpoints.joined(separator: ",")
        to.line(
            await source.canFollow()
                ? "to keep a way back, let etcd follow: moonctl migrate --to \(endpoints)"
                : "this etcd cannot follow as a way back, because that needs etcd 3.5 or later")
        // etcd changes its users and roles whatever its alarms are.
        if let now = try? await source.accountsVersion(), now != accounts {
            to.warn("Warning: users or roles of etcd were changed during the cut-over. Repeat that in the new cluster")
        }
    }

    /// - Returns: etcd's last revision, and the number of its leases.
    private func bringRest(
        _ accounts: SourceAccounts.Version, _ known: () -> LeaseTTLs, until deadline: ContinuousClock.Instant
    ) async throws -> (Int64, Int) {
        let revision = try await source.place().revision
        while target.last.main < revision || !target.isComplete {
            if ContinuousClock.now > deadline { throw CallError(.unavailable, "the cut-over took too long") }
            try await forward()
        }
        let count = try await source.keyCount()
        guard target.keyCount == count else {
            throw LinkStop("etcd has \(count) keys at revision \(revision), but \(target.keyCount) have arrived")
        }
        var version = try await source.accountsVersion()
        // Then only a snapshot shows whether they changed.
        if version == nil {
            let snapshot = try await SourceSnapshot.fetch(from.channel, Pace(bytesPerSecond: nil))
            version = try snapshot.summary().accounts.version
        }
        guard version == accounts else {
            throw SourceChanges.Ended(reason: "users or roles of etcd have just changed", isTemporary: true)
        }
        let leases = try await source.leases(known: known(), deadline: .now + Self.leaseTime)
        try await target.replace(leases: leases)
        return (revision, leases.count)
    }

    /// Opens the new cluster. etcd stays closed whatever happens now, because the new cluster may be open already.
    private func open(_ signals: HeldSignals) async throws {
        let reason = await signals.insist(on: to) { () async throws(CallError) in
            do throws(CallError) {
                try await target.finish()
            } catch {
                // An earlier attempt has succeeded, and its response was lost.
                if error.reason != .notImporting { throw error }
            }
        }
        guard let reason else { return }
        throw LinkStop(
            "everything has arrived, but the new cluster does not respond (\(reason)). etcd rejects writes. "
                + "Run the same command again when the new cluster is back; if it is lost, "
                + "`etcdctl alarm disarm` opens etcd")
    }

    /// Lets etcd accept writes again.
    private func reopen(_ signals: HeldSignals, after cause: any Error) async throws {
        let reason = await signals.insist(on: from) { () async throws(CallError) in
            try await source.clear(alarms: [alarm])
        }
        guard let reason else { return }
        throw LinkStop(
            "the cut-over failed (\(cause)), and etcd may still reject writes (\(reason)): run `etcdctl alarm disarm`")
    }
}
