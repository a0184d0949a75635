// Writes log events to the log. Any thread reports; one thread writes, so a log that blocks (a full pipe, a stalled
// disk) never blocks the replica or a client's event loop.

import Glibc
import MoonraftBase
import MoonraftReplica
import MoonraftThreads
import Synchronization

/// Turns log events into log lines and limits their number.
package final class EventLogger: Sendable {
    private enum Item: Sendable {
        case event(NodeLogEvent)
        /// An event was omitted, so the thread must wake up later to write its summary.
        case leftOut
        case stop
    }

    /// The maximum number of events waiting to be written. Beyond this limit events are omitted and counted in their
    /// topic's summary.
    private static let queueLength = 1_024

    private let queue = Mailbox<Item>(capacity: queueLength)
    private let budget = Mutex(LogEventBudget())
    /// This member's id; 0 until `started`.
    private let member = Atomic<UInt64>(0)
    private let isWritten = Atomic<Bool>(false)
    private let write: @Sendable (LogEventLine, UInt64) -> Void

    /// - Parameter write: writes one line with the id of this member (0 until `started`). Called on the log thread.
    package init(write: @escaping @Sendable (LogEventLine, UInt64) -> Void) {
        self.write = write
        OwnedThread(name: "log") { [self] in run() }.detach()
    }

    /// Reports an event. Any thread; never blocks.
    package func report(_ event: NodeLogEvent) {
        if event.isPartOfStart, member.load(ordering: .relaxed) == 0 { return }
        let now = Instant.now
        var decision = budget.withLock { $0.decide(event, now: now) }
        if case .report = decision, !queue.offer(.event(event)) {
            decision = budget.withLock { $0.decide(event, now: now, hasCapacity: false) }
        }
        if case .leaveOut(isFirst: true) = decision { queue.post(.leftOut) }
    }

    /// Call this just before the log line that sums up the start. Events that every start produces are reported only
    /// afterwards.
    package func started(as member: MemberID) { self.member.store(member.rawValue, ordering: .relaxed) }

    /// Writes the queued events and the summaries of omitted ones, then ends the thread.
    ///
    /// - Parameter milliseconds: longest wait, because the log itself may block.
    package func finish(atMost milliseconds: Int) {
        queue.post(.stop)
        for _ in 0..<milliseconds where !isWritten.load(ordering: .acquiring) { usleep(1_000) }
    }

    private func run() {
        var items: [Item] = []
        var isStopping = false
        while !isStopping {
            let next = budget.withLock { $0.nextEnd }
            queue.take(into: &items, deadline: next ?? .distantFuture)
            for item in items {
                switch item {
                case .event(let event): write(LogEventLine(event), member.load(ordering: .relaxed))
                case .leftOut: break
                case .stop: isStopping = true
                }
            }
            items.removeAll(keepingCapacity: true)
            let now = Instant.now
            for summary in budget.withLock({ $0.endPeriods(now: now, all: isStopping) }) {
                write(
                    LogEventLine(summary.event).speaking(forOthers: summary.others, age: summary.age),
                    member.load(ordering: .relaxed))
            }
        }
        isWritten.store(true, ordering: .releasing)
    }
}

extension NodeLogEvent {
    /// Whether every clean start produces this event. The line "ready" sums these up.
    fileprivate var isPartOfStart: Bool {
        switch self {
        case .leaderElected, .leaderLost, .stoodStill, .peerLost, .peerBack: true
        default: false
        }
    }
}

// Limits how many log lines one kind of problem may fill. Pure: it takes times and returns decisions.

/// Allows a burst of events on one topic. After that it allows one line a minute: the newest event, with the number of
/// events it stands for. After a minute without events the topic may burst again.
struct LogEventBudget {
    /// Lines on one topic in a period.
    static let linesPerPeriod = 10
    static let period = Duration.seconds(60)
    /// The maximum number of topics counted separately. Further ones share one count for their kind.
    static let maxTopics = 1_000

    /// The newest of several omitted events.
    struct Summary {
        var event: NodeLogEvent
        /// How many other events were omitted.
        var others: Int
        var age: Duration
    }

    private struct Usage {
        var lines: RateBucket
        var leftOut = 0
        var newest: (event: NodeLogEvent, at: Instant)?

        init(now: Instant, startsEmpty: Bool = false) {
            lines = RateBucket(burst: linesPerPeriod, every: period, startsEmpty: startsEmpty, now: now)
        }

        var periodEnd: Instant { lines.nextRefill }

        /// Whether the period has ended and no event was omitted in it.
        func isOver(at now: Instant) -> Bool { newest == nil && periodEnd <= now }
    }

    private var topics: [NodeLogEvent.Topic: Usage] = [:]

    enum Decision {
        case report
        /// The event is omitted. `isFirst`: it is the first one omitted on its topic in this period, so `endPeriods`
        /// now has work to do.
        case leaveOut(isFirst: Bool)
    }

    /// Decides whether to write an event. An omitted event is kept as the newest of its topic.
    ///
    /// - Parameter hasCapacity: false omits the event in any case.
    mutating func decide(_ event: NodeLogEvent, now: Instant, hasCapacity: Bool = true) -> Decision {
        var topic = event.topic
        if topics.count >= Self.maxTopics, topics[topic] == nil {
            topics = topics.filter { !$0.value.isOver(at: now) }
            if topics.count >= Self.maxTopics { topic.subject = 0 }
        }
        var usage = topics[topic] ?? Usage(now: now)
        defer { topics[topic] = usage }
        // The summary of omitted events must come before the lines of the next period.
        if usage.newest == nil { usage.lines.refill(now: now) }
        if hasCapacity, usage.lines.takeWithoutRefill() { return .report }
        let isFirst = usage.newest == nil
        usage.leftOut += 1
        usage.newest = (event, now)
        return .leaveOut(isFirst: isFirst)
    }

    /// When `endPeriods` must be called next; nil when no event was omitted.
    var nextEnd: Instant? { topics.values.compactMap { $0.newest == nil ? nil : $0.periodEnd }.min() }

    /// Ends the periods that are over and returns their summaries. If a period had omitted events, the next one omits
    /// all of its events.
    ///
    /// - Parameter all: also ends periods that are not over; used when the process ends.
    mutating func endPeriods(now: Instant, all: Bool = false) -> [Summary] {
        var summaries: [Summary] = []
        for (topic, usage) in topics where all || usage.periodEnd <= now {
            guard let newest = usage.newest else {
                topics[topic] = nil
                continue
            }
            summaries.append(
                Summary(event: newest.event, others: usage.leftOut - 1, age: now - newest.at))
            topics[topic] = Usage(now: now, startsEmpty: true)
        }
        return summaries.sorted { $0.age > $1.age }
    }
}
