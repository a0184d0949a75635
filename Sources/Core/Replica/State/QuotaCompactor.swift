// Compacts history before the quota is used up, if the operator has asked for it.
//
// It is off by default. A program that overwrites keys by mistake often fills the quota, and then the history holds
// the only good values.

import MoonraftBase

/// When to compact because of the quota.
package struct QuotaCompaction: Sendable, Equatable {
    /// Compact when this percentage of the quota is in use; 0: never.
    package var percent = 0
    /// Revisions to keep.
    package var retention: Int64 = 10_000

    package init(percent: Int = 0, retention: Int64 = 10_000) {
        self.percent = percent
        self.retention = retention
    }
}

/// Decides whether to compact. Pure, like `AutoCompactor`.
package struct QuotaCompactor {
    let mode: QuotaCompaction
    /// The earliest time of the next compaction. It takes some seconds until a
    /// compaction shows in the used space.
    private var next = Instant.distantPast
    private static let pause = Duration.seconds(10)

    package init(_ mode: QuotaCompaction) { self.mode = mode }

    /// The revision to compact to now; nil when no compaction is due.
    ///
    /// - Parameters:
    ///   - usedBytes: how much of the quota is in use.
    ///   - quotaBytes: the quota; nil when there is none.
    package mutating func tick(
        now: Instant, usedBytes: Int64, quotaBytes: Int64?, currentRevision: Int64, compactRevision: Int64
    ) -> Int64? {
        guard now >= next, let quotaBytes, Double(usedBytes) * 100 >= Double(quotaBytes) * Double(mode.percent),
            let target = target(currentRevision: currentRevision, compactRevision: compactRevision)
        else { return nil }
        next = now + Self.pause
        return target
    }

    /// The revision to compact to once the quota is nearly used up; nil if there would be no compaction.
    func target(currentRevision: Int64, compactRevision: Int64) -> Int64? {
        let target = currentRevision - mode.retention
        // Every compaction visits all keys. If the keys themselves fill the quota, compact only when enough revisions
        // can be deleted.
        guard mode.percent > 0, target > 0, target - max(0, compactRevision) > mode.retention / 10 else { return nil }
        return target
    }
}
