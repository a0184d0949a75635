import DequeModule
import MoonraftBase
import MoonraftRaftCore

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
