// Automatic compaction (etcd server/etcdserver/api/v3compactor).

import DequeModule
import MoonraftBase

/// How the operator wants history to be compacted.
package enum AutoCompaction: Sendable, Equatable {
    case off
    /// Keep the history of this length of time.
    case periodic(Duration)
    /// Keep this many revisions.
    case revision(retention: Int64)
}

/// Decides at which revision to compact. Pure: it takes the time and the current revision, and returns a revision.
///
/// Periodic mode compacts every interval to the newest revision that is known to be one period old; the interval is the period,
/// but at most an hour. The replicated table of times knows that across restarts. It has no ages from before
/// an import, so each member also takes ten samples of the revision per interval. Neither depends on a wall clock.
///
/// Revision mode keeps the last N revisions and compacts every five minutes.
package struct AutoCompactor {
    let mode: AutoCompaction
    private var samples: Deque<(time: Instant, revision: Int64)> = []
    private var nextSample: Instant = .distantPast
    private var nextCompaction: Instant = .distantPast
    private var lastCompacted: Int64 = 0
    private static let revisionInterval = Duration.seconds(5 * 60)
    private static let maxInterval = Duration.seconds(60 * 60)

    package init(_ mode: AutoCompaction, now: Instant) {
        self.mode = mode
        if case .revision = mode { nextCompaction = now + Self.revisionInterval }
    }

    /// Notes the revision if a sample is due. Followers do this too, so a new leader need not wait for a whole period.
    mutating func sample(now: Instant, currentRevision: Int64) {
        guard case .periodic(let period) = mode, now >= nextSample else { return }
        nextSample = now + Swift.min(period, Self.maxInterval) / 10
        samples.append((now, currentRevision))
        // Of the samples that are a period old, only the latest can become a target.
        while samples.count > 1, now - samples[1].time >= period { samples.removeFirst() }
    }

    /// The revision to compact to now; nil when no compaction is due.
    ///
    /// - Parameter revisionOfAge: the newest revision that has an age, according to the table of times.
    package mutating func tick(now: Instant, currentRevision: Int64, revisionOfAge: (Duration) -> Int64? = { _ in nil })
        -> Int64?
    {
        switch mode {
        case .off:
            return nil
        case .revision(let retention):
            guard now >= nextCompaction else { return nil }
            nextCompaction = now + Self.revisionInterval
            return accept(currentRevision - retention)
        case .periodic(let period):
            let interval = Swift.min(period, Self.maxInterval)
            sample(now: now, currentRevision: currentRevision)
            guard now >= nextCompaction else { return nil }
            let sampled = samples.last { now - $0.time >= period }?.revision
            guard let target = [revisionOfAge(period), sampled].compactMap(\.self).max() else { return nil }
            nextCompaction = now + interval
            return accept(target)
        }
    }

    private mutating func accept(_ revision: Int64) -> Int64? {
        guard revision > lastCompacted, revision > 0 else { return nil }
        lastCompacted = revision
        return revision
    }
}

// Compacts history before the quota is used up, if the operator has asked for it.
//
// It is off by default. A program that overwrites keys by mistake often fills the quota, and then the history holds
// the only good values.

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
