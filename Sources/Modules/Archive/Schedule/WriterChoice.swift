// The only member of a cluster writes, and with `every-member` each one does. Otherwise the named record
// `archive-writer` names the writer (`WriterRecord`). The leader sets it by compare-and-swap. It takes the reachable
// followers in the order of their ids, and itself last. It names the next one if the writer
//
// - is not reachable, or has been removed;
// - reports a failure, or that it lacks the next entries;
// - has not reported new entries for `change-interval` and ten seconds, or anything for two intervals and ten minutes.
//
// If the store fails for all, each writer gets more time, up to a minute. A leader whose file has no shared archive
// names nobody, so a follower names itself after three times as long. Without a quorum the writer stays.
//
// The writer adds its report to the same record, at most every two seconds: the last archived entry, the newest window
// and the last proof. These entries are archived too, but cause no further report, so an idle cluster comes to rest.
//
// A member takes the entries from its Raft log in memory. Every member keeps them until the writer has reported them,
// within the log's usual bound. A writer that lacks the next entries after a restart or a snapshot leaves a gap only
// after each reachable voter has been named. Before a base backup, a read index proves that the member has every
// acknowledged write and is still the writer.
//
// A former writer may finish its upload, so objects can overlap. They agree, because they hold only committed entries.
// It deletes no backup once it has learned of its successor, and before that only what has expired.

import MoonraftBase
import MoonraftRaftCore

/// Decides when the leader names another writer for a shared archive, and which. Pure.
struct WriterChoice {
    /// How long a writer may be silent about new entries, beyond their interval. It covers an upload, a list and a report.
    static let maxDelay = Duration.seconds(10)
    /// If the store fails for all members, each writer gets more time than the one before, up to this limit.
    static let maxGrace = Duration.seconds(60)
    /// A leader whose file has no shared archive names nobody. A follower then steps in, after this multiple of the time.
    static let followerFactor = 3
    /// How long a base backup may take, beyond twice the interval.
    private static let maxBaseDelay = Duration.seconds(600)

    private var seen: (record: WriterRecord, at: Instant)?
    /// Since when the present writer has been named, or has had unreported entries.
    private var waitingSince: Instant?
    private var namedAt = Instant.distantPast
    private var grace = Duration.zero

    /// The record that this member should propose; nil if the writer stays.
    mutating func next(
        after record: WriterRecord, _ view: BackupView, applied: LogIndex, _ options: BackupOptions, now: Instant
    )
        -> WriterRecord?
    {
        let silence = observe(record, now: now)
        let isAwaited =
            record.state != .working || (options.changeInterval > .zero && record.lacksEntries(upTo: applied))
        waitingSince = isAwaited && view.leader != 0 ? waitingSince ?? now : nil
        let waited = waitingSince.map { now - $0 } ?? .zero
        let limit = options.changeInterval + Self.maxDelay + grace
        let isSilent = silence > .seconds(options.intervalSeconds) * 2 + Self.maxBaseDelay

        guard view.member == view.leader else {
            guard view.voters.contains(view.member), record.member != view.member,
                waited > limit * Self.followerFactor || (isSilent && view.leader != 0)
            else { return nil }
            return record.naming(view.member, replacesFailed: true)
        }
        // A copy keeps the disk busy, and a slow follower delays no client. So the leader comes last.
        let followers = view.voters.filter { $0 != view.member && view.reachable.contains($0) }.sorted()
        let line = followers + [view.member]
        guard let place = line.firstIndex(of: record.member) else {
            return record.naming(line[0], replacesFailed: false)
        }
        if line.count == 1 { return nil }
        if record.state == .lacksEntries || (record.state == .failing && now - namedAt >= grace) || waited > limit
            || isSilent
        {
            return record.naming(line[(place + 1) % line.count], replacesFailed: true)
        }
        return record.member == view.member && !record.replacesFailed
            ? record.naming(line[0], replacesFailed: false) : nil
    }

    /// Returns how long the record has been the same.
    private mutating func observe(_ record: WriterRecord, now: Instant) -> Duration {
        if record.state == .working, now > namedAt + Self.maxGrace * 2 { grace = .zero }
        if let seen, seen.record == record { return now - seen.at }
        if record.member != seen?.record.member {
            namedAt = now
            if record.replacesFailed, seen?.record.state != .lacksEntries {
                grace = min(max(grace * 2, Self.maxDelay / 2), Self.maxGrace)
            }
        }
        if record.member != seen?.record.member || record.report.index != seen?.record.report.index {
            waitingSince = nil
        }
        seen = (record, now)
        return .zero
    }
}
