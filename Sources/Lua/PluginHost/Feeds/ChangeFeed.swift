import MoonraftBase
import MoonraftPluginRuntime
import MoonraftPluginSinks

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
