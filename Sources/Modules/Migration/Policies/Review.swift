import FoundationEssentials
import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftMigrationMessages
import MoonraftModuleKit
import MoonraftPluginRuntime
import MoonraftThreads
import MoonraftWire
import Synchronization

/// Shows one set of policies the keys that a copy has at the start, and then each later revision. It reads the store's history
/// at its own pace, so the copy never waits for it. Confined to one thread.
final class Review {
    private static let maxKeysInStep = 100
    private static let maxBytesInStep = 1 << 20
    /// A member that stops waits for the step.
    private static let maxStepTime = Duration.milliseconds(100)
    private static let maxRecordedKeyBytes = 4 << 10
    /// A larger revision is counted as missed.
    private static let revisionLimit = BatchLimit(maxEvents: 100_000, maxBytes: 64 << 20, countsPreviousValues: false)

    let set: PluginSet
    private(set) var findings: Findings
    private let store: MVCCStore
    private let reader: any RecordReader
    private let judge: Judge
    /// The keys that the policies are bound to.
    private let intervals: [KeyInterval]
    /// Where the scan of the stored keys continues; nil after it. Keys before `findings.nextKey` are only read to derive others.
    private var scanPosition: [UInt8]?

    /// - Parameter earlier: is continued if it belongs to the same policies.
    init(_ set: PluginSet, _ store: MVCCStore, reader: any RecordReader, continuing earlier: Findings?, now: Int64) {
        let plugins = Judge.plugins(of: set)
        self.set = set
        self.store = store
        self.reader = reader
        judge = Judge(set, PastStore(store, reader: reader, plugins: plugins))
        intervals = plugins.filter { !$0.hooks.isDisjoint(with: [.admitMutate, .admitValidate]) }
            .flatMap { $0.prefixes.isEmpty ? [[]] : $0.prefixes }.map(KeyInterval.init(prefix:))
            .sorted { $0.from.lexicographicallyPrecedes($1.from) }
        if let earlier, !earlier.isEnded, earlier.fingerprint == Findings.fingerprint(of: plugins) {
            findings = earlier
        } else {
            findings = Findings(of: plugins, revision: store.currentRevision, time: now)
        }
        jump(to: findings.lastRevision)
    }

    /// Does a little work.
    ///
    /// - Returns: false if there is none, or if the store cannot be read now.
    func step(through last: Int64) -> Bool {
        if findings.lastRevision < store.compactRevision { jump(to: store.compactRevision) }
        judge.store.hasFailed = false
        let deadline = Instant.now + Self.maxStepTime
        if let scanPosition { return scan(from: scanPosition, until: deadline) }
        guard findings.lastRevision < last, !judge.plugins.isEmpty else { return false }
        var batches: [EventBatch] = []
        let first = findings.lastRevision + 1
        guard
            let next = try? store.history(
                from: first, through: last, maxEvents: Self.maxKeysInStep, maxBytes: Self.maxBytesInStep,
                revisionLimit: Self.revisionLimit, reader: reader, { batches.append($0) })
        else { return false }
        if next == first { jump(to: first) }
        for change in batches.map(Change.init) {
            judge.store.advance(to: change.revision - 1, by: [])
            guard count(change, isCounted: true) else { return false }
            judge.store.advance(to: change.revision, by: change.writes)
            findings.lastRevision = change.revision
            if Instant.now > deadline { return true }
        }
        findings.lastRevision = max(findings.lastRevision, next - 1)
        return true
    }

    /// Continues at a revision without having seen those before it.
    private func jump(to revision: Int64) {
        findings.missedRevisions += revision - findings.lastRevision
        findings.lastRevision = revision
        judge.store.jump(to: revision)
        let unjudged = findings.nextKey.isEmpty ? nil : Array(findings.nextKey)
        scanPosition = judge.store.derived.prefixes.isEmpty ? unjudged : [0]
    }

    private func scan(from start: [UInt8], until deadline: Instant) -> Bool {
        guard let interval = intervals.lazy.compactMap(KeyInterval(start, [0]).intersection).first else {
            scanPosition = nil
            findings.nextKey = Data()
            return true
        }
        var pairs: [PluginKeyValue] = []
        var bytes = 0
        var isAtEnd = true
        judge.store.forEachPair(in: interval, at: findings.lastRevision, keysOnly: false) { pair in
            pairs.append(pair)
            bytes += pair.total.bytes
            isAtEnd = pairs.count < Self.maxKeysInStep && bytes < Self.maxBytesInStep
            return isAtEnd
        }
        guard !judge.store.hasFailed else { return false }
        defer { judge.store.hidden = nil }
        for pair in pairs {
            let isNew = !findings.nextKey.isEmpty && !pair.key.lexicographicallyPrecedes(findings.nextKey)
            judge.store.hidden = pair
            guard count(Change(creating: pair), isCounted: isNew) else { return false }
            scanPosition = pair.key + [0]
            // A long key would not fit into the record.
            if isNew, pair.key.count < Self.maxRecordedKeyBytes { findings.nextKey = Data(pair.key + [0]) }
            if Instant.now > deadline { return true }
        }
        if isAtEnd { scanPosition = interval.to }
        if scanPosition == nil { findings.nextKey = Data() }
        return true
    }

    /// - Returns: false if the store could not be read. Nothing has been counted then.
    private func count(_ change: Change, isCounted: Bool) -> Bool {
        let (verdicts, derivations) = judge.verdicts(on: change)
        guard !judge.store.hasFailed, store.compactRevision <= judge.store.revision else { return false }
        for (plugin, verdicts) in verdicts where isCounted {
            findings.count(verdicts, of: plugin, on: change, isStoredKey: judge.store.hidden != nil) {
                judge.key(causing: $0, of: plugin, in: change)
            }
        }
        judge.derive(derivations, from: change)
        if judge.store.hasFailed { judge.store.derived.lose() }
        return true
    }
}

/// Runs the ``Review`` on the leader of a read-only copy of etcd. It stores the findings together with the revision that they
/// cover, so after a restart or a change of leader each revision is still counted once.
final class ReviewThread: Sendable {
    private static let storeInterval = Duration.seconds(5)
    private static let activePause = Duration.milliseconds(50)
    private static let idlePause = Duration.seconds(5)

    private let member: MemberHandle
    private let wakeUps = Mailbox<Void>(capacity: 1)
    private let isStopped = Atomic(false)
    private let thread = Mutex<OwnedThread?>(nil)
    /// Newer than the record, while this member runs the review.
    private let own = Mutex<Findings?>(nil)

    init(_ member: MemberHandle) { self.member = member }

    var findings: Findings? { own.withLock { $0 } ?? Findings(member.records[Findings.recordName]) }

    /// Whether revisions arrive from etcd, and can be read.
    var isCopy: Bool { member.status.serving == .readOnly && followsEtcd }

    private var followsEtcd: Bool { Moonraftpb_LinkState(member).direction == .fromEtcd }
    private var isLeader: Bool { member.status.isLeader }

    func start() {
        member.subscribe(as: "review-events") { [wakeUps] _ in _ = wakeUps.offer(()) }
        let started = OwnedThread(name: "policy-review", nice: OwnedThread.bulkNice) { [self] in
            while !isStopped.load(ordering: .relaxed) {
                if isLeader, isCopy { review() }
                if isLeader, member.status.serving == .yes, var ended = findings, !ended.isEnded {
                    ended.isEnded = true
                    store(ended)
                }
                pause(isLeader && followsEtcd ? Self.activePause : Self.idlePause)
            }
        }
        thread.withLock { $0 = started }
    }

    /// Waits for the thread, because it reads the store.
    func stop() {
        isStopped.store(true, ordering: .relaxed)
        _ = wakeUps.offer(())
        thread.withLock { $0.take() }?.join()
    }

    /// Returns when this member no longer leads, when the policies have changed, or when the last revision of etcd is judged.
    private func review() {
        guard let holder = member.plugins?.holder, let reader = try? member.store.makeReader() else { return }
        let review = Review(
            holder.current, member.store.keys, reader: reader, continuing: findings, now: secondsSince1970())
        var imported = review.findings.lastRevision
        var nextStore = Instant.now
        defer { own.withLock { $0 = nil } }
        while !isStopped.load(ordering: .relaxed), isLeader, holder.current === review.set {
            // In this order, because the revisions after a cut-over are not etcd's.
            let revision = member.store.keys.currentRevision
            let serving = member.status.serving
            if serving == .readOnly { imported = revision }
            let isBusy = (serving == .readOnly || serving == .yes) && review.step(through: imported)
            var findings = review.findings
            findings.isEnded = !isBusy && serving == .yes
            own.withLock { $0 = findings }
            if findings.isEnded || Instant.now >= nextStore {
                store(findings)
                nextStore = .now + Self.storeInterval
            }
            if !isBusy { pause(Self.activePause) }
            if findings.isEnded { return }
        }
    }

    /// If that fails, the next attempt follows with newer findings.
    private func store(_ findings: Findings) {
        let record = member.records[Findings.recordName]
        if Findings(record) != findings { member.records.compareAndSwap(record, to: findings.encoded) }
    }

    private func pause(_ time: Duration) {
        var taken: [Void] = []
        wakeUps.take(into: &taken, deadline: .now + time)
    }
}
