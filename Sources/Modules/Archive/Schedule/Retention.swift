import MoonraftBase
import MoonraftDisk
import MoonraftModuleKit

/// Deletes base backups and their changes, but only after a newer backup has been read back. Confined to the thread `backup`.
///
/// Its plans must come from a member that has checked its timeline with `scanForWriting`.
final class Retention {
    /// Locks end in the order of age. After so many refusals, the younger changes are not worth a request each.
    static let maxRefusedChanges = 100

    private let context: ArchiveContext
    private let workers: StoreWorkers
    private let proofs: BaseProofs
    private var dueAt = Instant.distantPast

    private var now: Int64 { context.clock.wallTime().wholeSeconds }

    init(_ context: ArchiveContext, on workers: StoreWorkers, proofs: BaseProofs) {
        self.context = context
        self.workers = workers
        self.proofs = proofs
    }

    /// Deletes what has expired, at most once in an interval, without a new backup.
    func expireIfDue(_ plan: BackupPlan) {
        guard context.clock.now() >= dueAt, let newest = plan.newest(at: now) else { return }
        _ = expire(before: newest, plan)
    }

    /// Returns the number of deleted base backups. A failure is reported here, because it must not cause another backup.
    func expire(before newest: BackupName, _ plan: BackupPlan) -> Int {
        let expired = plan.expired(before: newest)
        do {
            guard try expired.isEmpty || proofs.prove(newest) else { return 0 }
            if !expired.isEmpty { dueAt = context.clock.now() + .seconds(context.options.intervalSeconds) }
            return try remove(expired, plan).count
        } catch {
            context.reportFailure(error)
            return 0
        }
    }

    /// Deletes the fewest old backups that make room for so many bytes, and none if all of them would not.
    ///
    /// - Returns: whether there is room.
    func makeRoom(for bytes: UInt64, _ plan: BackupPlan) throws -> Bool {
        let candidates = plan.dispensable(at: now)
        let chosen = try workers.run { [store = context.store] job -> [BackupName]? in
            do {
                try store.checkSpace(for: bytes)
                return []
            } catch let missing as DiskSpace.Missing {
                return try Self.fewest(of: candidates, freeing: missing.lackingBytes, plan) {
                    try job.proceed()
                    return try store.size(of: $0)
                }
            }
        }
        guard let chosen else { return false }
        if chosen.isEmpty { return true }
        guard let newest = plan.newest(at: now), try proofs.prove(newest) else { return false }
        let removed = try remove(chosen, plan)
        for name in removed {
            let text = "the volume of \(context.store.location) is full, so the backup \(name.text) was deleted early"
            context.member.events.log(.note(.warning, text))
        }
        return removed == chosen
    }

    private static func fewest(
        of candidates: [BackupName], freeing bytes: UInt64, _ plan: BackupPlan, size: (String) throws -> UInt64
    ) rethrows -> [BackupName]? {
        var chosen: [BackupName] = []
        var counted: Set<ChangesName> = []
        var freed: UInt64 = 0
        for base in candidates {
            chosen.append(base)
            freed += try size(base.text)
            for name in plan.obsoleteChanges(without: chosen) where counted.insert(name).inserted {
                freed += try size(name.text)
            }
            if freed >= bytes { return chosen }
        }
        return nil
    }

    /// The base backups go first, so an interruption leaves no gap after one. One that must stay keeps its changes.
    ///
    /// - Returns: the deleted base backups.
    private func remove(_ bases: [BackupName], _ plan: BackupPlan) throws -> [BackupName] {
        if context.isOutdated() || !context.isWriter || context.standing != .agreed { return [] }
        // The window in the status must not begin with a deleted backup.
        defer { if !bases.isEmpty { _ = try? context.scan(on: workers) } }
        let (removed, refusals) = try workers.run { [store = context.store] job in
            var removed: [BackupName] = []
            var refusals: [any Error] = []
            func attempt(_ delete: () throws -> Void) throws {
                try job.proceed()
                do {
                    try delete()
                } catch {
                    if (error as? ArchiveError)?.kind == .unavailable { throw error }
                    refusals.append(error)
                }
            }
            for base in bases {
                try attempt {
                    try store.remove(base: base)
                    removed.append(base)
                }
            }
            let maxRefusals = refusals.count + Self.maxRefusedChanges
            for name in plan.expiredChanges(without: removed) where refusals.count < maxRefusals {
                try attempt { try store.remove(name.text) }
            }
            return (removed, refusals)
        }
        if let error = refusals.first(where: { ($0 as? ArchiveError)?.kind != .locked }) {
            context.reportFailure(error)
        }
        return removed
    }
}
