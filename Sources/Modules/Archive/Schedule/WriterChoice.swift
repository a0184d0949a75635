// The only member of a cluster writes, and with `every-member` each one does. Otherwise the named record
// `archive-writer` names the writer (`WriterRecord`). The leader sets it by compare-and-swap. It takes the reachable
// followers in the order of their ids, and itself last. It names the next one if the writer
//
// - is not reachable, has been removed, or is excluded by its settings (`ArchiveVotes`);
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
import MoonraftModuleKit
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftWire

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
        let line = followers + view.voters.filter { $0 == view.member }
        if line.isEmpty { return nil }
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

/// Keeps the records up to date: each member votes, the leader names the writer, and the writer reports. Confined to the thread `archive`.
struct WriterDuty {
    /// Each report is an entry of the log.
    static let reportPause = Duration.seconds(2)

    private let context: ArchiveContext
    private let swap: (NamedRecord, [UInt8]) -> Void
    private var choice = WriterChoice()
    private var reportAt = Instant.distantPast

    /// - Parameter propose: puts a command into the log, and waits a moment for it. The next step repeats one that is lost.
    init(_ context: ArchiveContext, swap: ((NamedRecord, [UInt8]) -> Void)?) {
        self.context = context
        // The uploads of committed entries must go on without a quorum.
        self.swap = swap ?? { context.member.records.compareAndSwap($0, to: $1, waitingAtMost: .seconds(1)) }
    }

    func vote() {
        guard context.isFit, context.member.status.hasLeader,
            let change = context.storedVotes.change(for: context.ownVote, members: context.view().members)
        else { return }
        swap(change.current, change.value)
    }

    mutating func nameWriter() {
        change { [context] record, applied, duty in
            duty.choice.next(
                after: record, context.viewOfCandidates, applied: applied, context.options, now: context.clock.now())
        }
    }

    /// - Parameter isLast: the member stops, so the report cannot wait.
    mutating func report(_ state: Format_ArchiveWriter.State, isLast: Bool = false) {
        change { [context] record, applied, duty in
            let now = context.clock.now()
            guard record.member == context.view().member, isLast || state != record.state || now >= duty.reportAt,
                let next = record.reporting(context.ownReport, state, applied: applied)
            else { return nil }
            duty.reportAt = now + Self.reportPause
            return next
        }
    }

    private mutating func change(_ decide: (WriterRecord, _ applied: LogIndex, inout WriterDuty) -> WriterRecord?) {
        guard context.isShared, context.isFit, context.member.status.hasLeader else { return }
        let stored = context.storedRecord
        let record = WriterRecord(stored, lineage: context.view().firstTimelineID)
        guard let next = decide(record, context.member.status.appliedIndex, &self) else {
            return
        }
        swap(stored, next.proto.encoded)
    }
}

/// What a member knows about the archive that it writes. Times are in seconds since 1970, and 0 stands for none.
struct ArchiveReport: Equatable {
    var timelineID: UInt32?
    /// The last archived entry.
    var index: LogIndex = 0
    /// Whether the store lists a base backup and all changes from it to `index`.
    var isRestorable = false
    var windowStart: Int64 = 0
    var windowEnd: Int64 = 0
    var baseTime: Int64 = 0
    /// When any member last read a base backup back.
    var provenTime: Int64 = 0
}

/// The replicated record that names the writer of a shared archive. The leader sets the member, and that member adds its reports.
struct WriterRecord: Equatable {
    static let name = "archive-writer"

    /// See ``BackupView/firstTimelineID``.
    var lineage: UInt32
    /// 0 until one is named.
    var member: MemberID = 0
    var state = Format_ArchiveWriter.State.named
    /// Whether the previous writer was running, but did not archive.
    var replacesFailed = false
    /// The members that have lacked the entries after the archive's end.
    var declined: [MemberID] = []
    /// The changes of this record after `report.index`. They are entries too, and an idle cluster must come to rest.
    var ownEntries: UInt64 = 0
    var report = ArchiveReport()

    /// Whether a log that ends at this index has other entries after the reported ones than those of this record.
    func lacksEntries(upTo index: LogIndex) -> Bool { index > report.index &+ ownEntries }

    /// Whether a writer that lacks entries should leave them to another voter. If it is named again, all others have had their turn.
    func awaitsOtherWriter(_ view: BackupView) -> Bool {
        (state == .lacksEntries || !declined.contains(member))
            && view.voters.contains { $0 != member && view.reachable.contains($0) && !declined.contains($0) }
    }

    /// The record with another writer. The report stays, because the archive still holds those objects.
    func naming(_ next: MemberID, replacesFailed: Bool) -> WriterRecord {
        var record = self
        record.member = next
        record.state = .named
        record.replacesFailed = replacesFailed
        record.ownEntries &+= 1
        return record
    }

    /// The record with the writer's report; nil if that has no news.
    func reporting(_ new: ArchiveReport, _ state: Format_ArchiveWriter.State, applied: LogIndex) -> WriterRecord? {
        var record = self
        record.state = state
        if state == .lacksEntries {
            if !declined.contains(member) { record.declined.append(member) }
        } else if new.index > 0 {
            record.declined = []
        }
        // A member that has not found the archive's end knows less than the last report.
        if state == .working || state == .failing && new.index > 0 { record.report = new }
        var unmoved = record
        if record.report.index > report.index, !lacksEntries(upTo: applied) {
            unmoved.report.index = report.index
            unmoved.report.windowEnd = report.windowEnd
        }
        if unmoved == self { return nil }
        record.ownEntries = record.report.index == report.index ? ownEntries &+ 1 : 1
        return record
    }
}

extension WriterRecord {
    /// A value of another lineage, or one that cannot be read, names nobody.
    init(_ stored: NamedRecord, lineage: UInt32) {
        self.init(lineage: lineage)
        guard let proto = try? Format_ArchiveWriter(serializedBytes: stored.value), proto.lineage == lineage else {
            return
        }
        member = MemberID(proto.member)
        state = proto.state
        replacesFailed = proto.replacesFailed
        declined = proto.declined.map { MemberID($0) }
        ownEntries = proto.ownEntries
        report = ArchiveReport(
            timelineID: proto.hasTimeline ? proto.timeline : nil, index: proto.index, isRestorable: proto.isRestorable,
            windowStart: proto.windowStart, windowEnd: proto.windowEnd, baseTime: proto.baseTime,
            provenTime: proto.provenTime)
    }

    var proto: Format_ArchiveWriter {
        .with {
            $0.lineage = lineage
            $0.member = member.rawValue
            $0.state = state
            $0.replacesFailed = replacesFailed
            $0.declined = declined.map(\.rawValue)
            $0.ownEntries = ownEntries
            if let timelineID = report.timelineID { $0.timeline = timelineID }
            $0.index = report.index
            $0.isRestorable = report.isRestorable
            $0.windowStart = report.windowStart
            $0.windowEnd = report.windowEnd
            $0.baseTime = report.baseTime
            $0.provenTime = report.provenTime
        }
    }
}
