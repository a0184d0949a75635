// Decides which member archives the changes, and where it continues. Pure.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica

/// Tells since when an index has been behind this member's own.
struct LagMeter {
    private var sample: (index: LogIndex, at: Instant)?

    /// The last time at which this member had applied nothing beyond `index`, as far as the calls show; nil if there was none.
    private(set) var caughtUpAt: Instant?

    /// Returns how long the oldest entry that `index` is known to lack has been applied.
    @discardableResult
    mutating func note(_ index: LogIndex, applied: LogIndex, now: Instant) -> Duration {
        if index >= applied {
            sample = nil
            caughtUpAt = now
            return .zero
        }
        if let sample, index < sample.index { return now - sample.at }
        caughtUpAt = sample?.at ?? caughtUpAt
        sample = (applied, now)
        return .zero
    }
}

/// Whether it is this member's turn. The first in rank always archives. Each other member stands in when none before it has
/// archived an entry in time, and until one of them does again.
struct ShippingTurn {
    /// How long a member waits for each member ranked before it, beyond the interval.
    private static let patience = Duration.seconds(2)

    private var lag = LagMeter()
    /// The last result of `isMine`.
    private(set) var wasMine = false

    mutating func isMine(_ view: BackupView, applied: LogIndex, options: BackupOptions, now: Instant) -> Bool {
        // Without a leader, the last entries are worth all the more.
        guard let predecessors = options.everyMember ? [] : view.predecessors else { return wasMine }
        let archived = predecessors.compactMap { view.archived[$0]?.index }.max() ?? 0
        let waited = lag.note(archived, applied: applied, now: now)
        wasMine = predecessors.isEmpty || waited > options.changeInterval + Self.patience * predecessors.count
        return wasMine
    }

    /// How long another member may need to stand in for the entries after `index`, which `log` lacks. Zero if waiting cannot help:
    /// what this member has dropped, the others have dropped too.
    static func standInTime(after index: LogIndex, _ log: AppliedLog, _ view: BackupView, options: BackupOptions)
        -> Duration
    {
        let others = view.voters.count { $0 != view.member && view.reachable.contains($0) }
        if options.everyMember || others == 0 || log.compactedIndex > index { return .zero }
        return options.changeInterval + patience * (others + 1)
    }
}

/// The end of a timeline in the archive.
struct ArchiveEnd: Equatable {
    var timelineID: UInt32
    /// The last entry; 0 if there is none.
    var index: LogIndex
    /// Since this entry there is no gap.
    var runStart: LogIndex

    /// Whether an object of changes ends here.
    var hasChanges: Bool { index >= runStart }

    init(timelineID: UInt32, index: LogIndex) {
        self.timelineID = timelineID
        self.index = index
        runStart = index + 1
    }

    init(of timeline: Timeline) {
        self.init(timelineID: timeline.id, index: timeline.bases.compactMap(\.index).min() ?? 0)
        guard let (first, last) = timeline.runs.last, last.indexes.upperBound > index else { return }
        index = last.indexes.upperBound
        runStart = first
    }
}

extension AppliedLog {
    /// The time in the name of its object. If the clock has gone back since the last write, it is the time of that write, because an
    /// earlier one would look like a rollback (``Timeline/isLeft(by:)``).
    var newestSecond: Int64? { times.newestSecond.map { max($0, times.seconds(of: revision)?.lowerBound ?? 0) } }
}

extension Timeline {
    /// Whether a log cannot be the continuation of these objects: the cluster has gone back to an older state, or a member has been
    /// forced to continue alone.
    ///
    /// - Parameter log: from the last archived entry on, of a member that has caught up since the archive was listed.
    func isLeft(by log: AppliedLog) -> Bool {
        let indexes = bases.compactMap(\.index) + changes.map(\.indexes.upperBound)
        return indexes.contains { $0 > log.index || $0 <= log.forkIndex } || newest.revision > log.revision
            || endsWithAnotherEntry(than: log) || hasRevision(writtenAgainIn: log)
    }

    /// Exact, but possible only while the member has that entry in memory.
    private func endsWithAnotherEntry(than log: AppliedLog) -> Bool {
        guard let last = runs.last?.last, let own = log.entries.first, own.index == last.indexes.upperBound else {
            return false
        }
        return ChangesName.checksum(of: own) != last.checksum
    }

    /// Whether an archived revision existed before the cluster wrote it. Both times come from the replicated table, in
    /// which a revision's earliest second never rises, so wrong clocks cannot feign a rollback.
    private func hasRevision(writtenAgainIn log: AppliedLog) -> Bool {
        let points =
            bases.compactMap { base in base.revisionTime.map { Point(time: $0, revision: base.revision) } }
            + changes.map { Point(time: $0.time, revision: $0.revision) }
        // The newest is not enough: if the volume was mounted late, that one is already from after the rollback.
        return points.contains { point in
            log.times.seconds(of: point.revision).map { $0.lowerBound > point.time } == true
        }
    }
}
