import MoonraftBase
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftThreads
import Synchronization

/// Statistics of one feed, for metrics and `/readyz`.
package struct FeedStatistics: Sendable {
    package let id: String
    let isCritical: Bool
    /// Revisions that the plugin has not received yet.
    package var behind: Int64 = 0
    /// For how many seconds the feed has been behind.
    var secondsBehind = 0.0
    var skipped: UInt64 = 0
    var gaps: UInt64 = 0
    var retries: UInt64 = 0
    /// Why the feed is stuck; nil if it is not. Anybody can read it, so it has no text of a plugin or a receiver.
    package var problem: String?

    /// The feed's line in `/readyz?verbose`.
    package var line: String {
        let lag = behind == 0 ? "up to date" : "\(behind) revisions and \(Int(secondsBehind)) s behind"
        return "    feed \(id): \(lag)\(problem.map { ": \($0)" } ?? "")\n"
    }
}

/// The delivery state of one `on_event` hook. See ``EventDeliveries``.
struct ChangeFeed {
    let index: Int
    var statistics: FeedStatistics
    var position: FeedPosition
    /// The saved revision, from which a restart continues.
    var durable: Int64
    /// Sinks whose lines go to other systems. While one is full, the feed waits.
    var remotes: [SinkDelivery]
    /// Whether only the leader delivers.
    let isShared: Bool
    /// A revision that becomes durable when other systems have received the lines for all earlier revisions.
    var underway: (revision: Int64, ticket: SinkTicket)?
    /// The number of the next event without a revision.
    var clusterEvent: UInt64
    /// Events without a revision that were dropped before the plugin got them, and of which it has yet to hear.
    var droppedEvents: UInt64 = 0
    /// A notice about events that the plugin will not get. It is delivered before anything else.
    var record: HookEvent?
    var pace = FeedPacer()
    var behindSince: Instant?
    var isStopLogged = false
    var isWaitLogged = false

    /// The first revision that a restart must deliver again.
    var unfinished: Int64 { record.map { min($0.revision, position.revision) } ?? position.revision }
    var isHeldUp: Bool { remotes.contains { $0.state.isFull } }

    /// Redelivers events that may not have arrived.
    mutating func rewind() {
        position = FeedPosition(revision: durable)
        record = nil
        underway = nil
    }
}

/// The positions of the feeds that only the leader delivers.
///
/// The leader reports them to its peers once a second. The peers advance their own positions to match, so the next
/// leader repeats a second of events but skips none. A report only describes past deliveries, so a lost or late one
/// does no harm.
package final class SharedFeeds: GossipTopic {
    /// What one member has reported.
    private struct Report {
        var term: UInt64 = 0
        var positions: [String: Int64] = [:]
    }

    private let reports = Mutex([MemberID: Report]())
    private let sender = Callback<[String]>()
    private let reported = Mutex([String]())

    package init() {}

    package var topicName: String { "feeds" }

    package func send(with send: @escaping @Sendable ([String]) -> Void) { sender.set(send) }

    /// Takes the lines of another member: `TERM ID REVISION`.
    package func received(_ lines: [String], from member: MemberID, named name: String = "") {
        var report = Report()
        for line in lines {
            let parts = line.split(separator: " ")
            guard parts.count == 3, let term = UInt64(parts[0]), let revision = Int64(parts[2]), revision > 0 else {
                continue
            }
            report.term = term
            report.positions[String(parts[1])] = revision
        }
        reports.withLock { $0[member] = report }
    }

    /// The first revisions that the leader has not delivered, by the id of the binding.
    func positions(of leader: MemberID, term: UInt64) -> [String: Int64] {
        reports.withLock { reports in
            guard let report = reports[leader], report.term == term else { return [:] }
            return report.positions
        }
    }

    /// Reports the positions to the other members if they have changed.
    func share(_ positions: [(id: String, revision: Int64)], term: UInt64) {
        let lines = positions.map { "\(term) \($0.id) \($0.revision)" }
        let isNew = reported.withLock { reported in
            defer { reported = lines }
            return reported != lines
        }
        if isNew { sender(lines) }
    }
}
