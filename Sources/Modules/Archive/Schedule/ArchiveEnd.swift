// Decides where a member continues the archive. Pure.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica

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
        self.init(timelineID: timeline.id, index: timeline.bases.first(where: \.hasIndex)?.index ?? 0)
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
        let indexes = bases.filter(\.hasIndex).map(\.index) + changes.map(\.indexes.upperBound)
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
