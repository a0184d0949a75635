// Writes the archive of backups (`backup.folder`): a base backup now and then, and the committed changes every second. Each has
// a thread of its own, so the changes go on during a long copy. WriterChoice.swift says which member writes.

import MoonraftBase
import MoonraftNode
import MoonraftThreads
import Synchronization

/// This member's part in the archive of its cluster.
final class Archiver: Sendable {
    /// How long a stop waits for the last changes.
    private static let stopTime = Duration.seconds(2)

    private let context: ArchiveContext
    private let baseSignals = Mailbox<Void>(capacity: 1)
    private let changeSignals = Mailbox<Void>(capacity: 1)
    private let changeThread = Mutex<OwnedThread?>(nil)

    /// - Parameters:
    ///   - view: what this member knows about its cluster now. Any thread.
    ///   - isOutdated: whether the member has other settings by now. From then on nothing is added or deleted. Any thread.
    init(
        _ options: BackupOptions, store: any ObjectStore, node: Node,
        view: @escaping @Sendable () -> BackupView, isOutdated: @escaping @Sendable () -> Bool = { false }
    ) {
        context = ArchiveContext(options, store: store, node: node, view: view, isOutdated: isOutdated)
    }

    var options: BackupOptions { context.options }

    var statistics: BackupStatistics { context.statistics.withLock { $0 } }

    func start() {
        let thread = OwnedThread(name: "archive") { [self] in
            context.removeUnfinished()
            let changes = ChangeShipper(context, wakeBases: { [baseSignals] in _ = baseSignals.offer(()) })
            // The first step may find that a new timeline has begun, which the first base backup must know.
            var next = changes.step()
            startBases()
            while wait(until: next, changeSignals) { next = changes.step() }
            changes.finish()
        }
        changeThread.withLock { $0 = thread }
    }

    /// A stop does not wait for a copy: it leaves the unfinished file behind, and the next run removes it.
    private func startBases() {
        OwnedThread(name: "backup", nice: OwnedThread.bulkNice) { [self] in
            let bases = BaseBackups(context)
            var next = Instant.distantPast
            while wait(until: next, baseSignals) { next = bases.step() }
        }.detach()
    }

    /// Archives the last changes, or logs a warning if that fails or is slow. Call it while the node still runs.
    func stop() {
        context.isStopping.store(true, ordering: .relaxed)
        for signals in [baseSignals, changeSignals] { signals.post(()) }
        let deadline = Instant.now + Self.stopTime
        guard let thread = changeThread.withLock({ $0.take() }) else { return }
        if thread.join(until: { Instant.now > deadline }) { return }
        context.warnOfUnarchivedChanges(
            because: "it has waited \(Self.stopTime.wholeSeconds) s for \(context.store.location) or for a leader")
    }

    /// Waits for the time or a signal. Returns false when the thread must end.
    private func wait(until deadline: Instant, _ signals: Mailbox<Void>) -> Bool {
        var taken: [Void] = []
        while taken.isEmpty, Instant.now < deadline { signals.take(into: &taken, deadline: deadline) }
        return !context.isStopping.load(ordering: .relaxed)
    }
}
