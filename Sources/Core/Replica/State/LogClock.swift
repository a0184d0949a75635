import DequeModule
import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// Relates this member's clocks to the times in the log (`RevisionTimes`).
package struct LogClock {
    /// Both clocks at one moment.
    private struct Reading {
        let second: Int64
        let instant: Instant
    }

    /// Rounding can put the table's steady time up to a second ahead of real time. A clock that runs fast goes beyond this.
    private static let maxLead = Duration.seconds(2)

    private var reading: Reading?
    /// The last time that this member has put into the log, and how far steady time has gained on real time in that term.
    private var stamped: (reading: Reading, term: Term, lead: Duration)?
    /// The newest row of the table, with the time and the revision at which this member first saw it.
    private var observed: (row: RevisionTimes.Row, at: Instant, revision: Int64)?

    /// The host calls this before each turn. Without it entries get no times.
    ///
    /// - Parameter second: the wall clock at `now`, in seconds since 1970.
    @inline(__always) package mutating func set(second: Int64, now: Instant) {
        reading = Reading(second: second, instant: now)
    }

    /// Runs at each tick of every member.
    mutating func observe(_ times: RevisionTimes, revision: Int64, now: Instant) {
        if times.newestRow != observed?.row { observed = times.newestRow.map { ($0, now, revision) } }
    }

    /// The newest revision that the table proves to have this age; nil if there is none.
    func revision(olderThan age: Duration, in times: RevisionTimes, now: Instant) -> Int64? {
        guard let observed, observed.row == times.newestRow else { return nil }
        return times.revision(olderBy: (age - (now - observed.at)).wholeSeconds, current: observed.revision)
    }

    // MARK: The leader

    /// Whether the clock has gone back since this leader's last entry. The log must learn that even if no client writes, because
    /// it puts the earlier times in doubt.
    func hasSteppedBack(term: Term) -> Bool {
        guard let reading, let stamped, stamped.term == term else { return false }
        let time = EntryTime(second: reading.second, elapsed: Self.rounded(reading.instant - stamped.reading.instant))
        return time.step(after: stamped.reading.second) < 0
    }

    /// Whether the next command would get the time.
    func needsStamp(term: Term) -> Bool { reading.map { needsStamp(at: $0, term: term) } ?? false }

    /// Appends commands to the leader's log. The first one of each second and of each term gets the time.
    @inline(__always)
    mutating func propose(_ entries: consuming [[UInt8]], to raft: inout RaftCore, _ machine: StateMachine)
        throws(ProposalError) -> Range<LogIndex>
    {
        guard let reading, needsStamp(at: reading, term: raft.term),
            let first = entries.first, first.count + Command.timeSize <= raft.configuration.maxEntryBytes,
            let (elapsed, lead) = measure(reading, raft, machine)
        else { return try raft.propose(entries) }
        Command.stamp(&entries[0], second: reading.second, elapsed: elapsed)
        let range = try raft.propose(entries)
        stamped = (reading, raft.term, lead)
        return range
    }

    @inline(__always) private func needsStamp(at reading: Reading, term: Term) -> Bool {
        guard let stamped, stamped.term == term, stamped.reading.second == reading.second else { return true }
        // A clock that was set back can show the same second again.
        return reading.instant.nanoseconds > stamped.reading.instant.nanoseconds &+ 1_000_000_000
    }

    /// The ``EntryTime/elapsed`` of the next time, and the lead after it.
    ///
    /// - Returns: nil if the wall clock runs fast, but the table would take its gain for rounding. A later entry shows a step.
    private func measure(_ reading: Reading, _ raft: borrowing RaftCore, _ machine: StateMachine) -> (Int64, Duration)?
    {
        guard let stamped, stamped.term == raft.term else {
            return (elapsedSinceEarlierTerm(until: reading.instant, raft, machine), .zero)
        }
        let real = reading.instant - stamped.reading.instant
        let time = EntryTime(second: reading.second, elapsed: Self.rounded(real))
        let isStep = time.step(after: stamped.reading.second) != 0
        let counted = isStep ? time.elapsed : reading.second - stamped.reading.second
        let lead = stamped.lead + .seconds(counted) - real
        if lead <= Self.maxLead { return (time.elapsed, max(lead, .zero - Self.maxLead)) }
        // Reporting less than has passed gives the lead back.
        let shorter = EntryTime(second: reading.second, elapsed: (real - stamped.lead).wholeSeconds)
        guard shorter.step(after: stamped.reading.second) != 0 else { return nil }
        return (shorter.elapsed, stamped.lead + .seconds(shorter.elapsed) - real)
    }

    private func elapsedSinceEarlierTerm(until now: Instant, _ raft: borrowing RaftCore, _ machine: StateMachine)
        -> Int64
    {
        guard let observed, observed.row == machine.times.newestRow else { return 0 }
        for index in stride(from: machine.appliedIndex + 1, through: raft.log.lastIndex, by: 1) {
            guard let entry = raft.log.entry(at: index), Command.time(of: entry.data) == nil else { return 0 }
        }
        return Self.rounded(now - observed.at)
    }

    private static func rounded(_ time: Duration) -> Int64 { (time + .milliseconds(500)).wholeSeconds }
}

/// The length of the log at past ticks. It gives the age of an entry to within about one tick.
struct LogAges {
    private var marks: Deque<(index: LogIndex, at: Instant)> = []
    /// The maximum number of marks kept. At this limit every second mark is dropped: a member that is far behind needs
    /// old marks, but not exact ones.
    static let maxMarks = 128

    mutating func note(_ index: LogIndex, at now: Instant) {
        if let last = marks.last, last.index >= index { return }
        if marks.count == Self.maxMarks {
            marks = Deque(marks.enumerated().filter { !$0.offset.isMultiple(of: 2) }.map(\.element))
        }
        marks.append((index, now))
    }

    /// When the entry at `index` was first seen in the log.
    func time(of index: LogIndex) -> Instant? { marks.first { $0.index >= index }?.at }

    /// Forgets marks up to `index`, which every member holds.
    mutating func forget(through index: LogIndex) {
        while let first = marks.first, first.index <= index { marks.removeFirst() }
    }
}
