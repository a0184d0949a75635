// Decides how many events a plugin gets in one call, and when it gets the next ones.

import MoonraftBase
import MoonraftPluginSinks

/// The result of one call of `on_event`.
package enum FeedOutcome: Sendable, Equatable {
    /// The plugin accepted the batch and used this fraction of its budget.
    case taken(load: Double)
    /// The plugin cannot accept events now, for example because its sink is full.
    case rejected(String)
    /// The hook failed on these events: it raised an error or exceeded a budget.
    case failed(String)

}

/// The pace of one feed. A pure value.
///
/// Batches grow while a call uses less than a quarter of its budget, and shrink when it uses more than half. If the
/// hook fails, the batch is halved until one event is left. After ``attempts`` failures that event is skipped, so a
/// single event cannot stop a feed forever. After ``maxSkipped`` skipped events in a row the plugin itself seems to be
/// broken. The feed then stops and keeps trying.
package struct FeedPacer: Sendable, Equatable {
    package static let maxEvents = 1_000
    /// Bytes of keys and values in one batch. A larger event is delivered alone.
    package static let maxBytes = 512 << 10
    package static let attempts = 6
    package static let maxSkipped = 8
    static let firstEvents = 32
    static let waits = Backoff(first: .milliseconds(100), max: .seconds(30))

    /// What to do after a call.
    package enum Step: Equatable, Sendable {
        /// The batch is done.
        case goOn
        /// Deliver from the same position, not before ``retryAt``.
        case again
        /// Skip the only event of the batch, and record that.
        case skip
    }

    /// The maximum number of events in the next batch.
    package private(set) var events = firstEvents
    /// When to deliver again; `.distantPast`: at once.
    package private(set) var retryAt: Instant = .distantPast
    /// Why the last call did not accept its events, or nil.
    package private(set) var problem: String?
    private var backoff = waits
    private var failures = 0
    private var skipped = 0

    package init() {}

    /// Whether the feed has stopped, because the hook failed for many events in a row.
    package var isStopped: Bool { skipped >= Self.maxSkipped }

    /// - Parameters:
    ///   - count: events in the batch.
    ///   - isRecord: the batch was the notice about a skipped event. Its success says nothing about the next event.
    package mutating func next(
        after outcome: FeedOutcome, of count: Int, isRecord: Bool = false, now: Instant
    ) -> Step {
        switch outcome {
        case .taken(let load):
            retryAt = .distantPast
            backoff.reset()
            failures = 0
            problem = nil
            if isRecord { return .goOn }
            skipped = 0
            if load > 0.5 {
                events = max(1, count / 2)
            } else if load < 0.25 {
                events = min(Self.maxEvents, events * 2)
            }
            return .goOn
        case .rejected(let text):
            problem = text
            // A few events are enough to find out whether the plugin accepts them again. The sink may have written a
            // part of the batch, which is repeated.
            events = min(events, Self.firstEvents)
            rest(now)
            return .again
        case .failed(let text):
            problem = text
            if count > 1 {
                events = count / 2
                retryAt = .distantPast
                return .again
            }
            failures += 1
            if failures < Self.attempts || isStopped {
                rest(now)
                return .again
            }
            skipped += 1
            retryAt = .distantPast
            backoff.reset()
            failures = 0
            return .skip
        }
    }

    /// A read unexpectedly returned nothing. Retry later.
    package mutating func pause(now: Instant) { retryAt = now + Self.waits.first }

    private mutating func rest(_ now: Instant) {
        retryAt = now + backoff.next()
    }
}

// The positions of the feeds, stored next to the sink files.
//
//   moonraft feeds 1 CLUSTER
//   ID REVISION
//   …
//
// CLUSTER is the cluster's id in hexadecimal, ID the id of a binding, and REVISION the first revision that the binding
// has not completely received. The file is replaced atomically.

/// The file of positions below a sink directory.
package struct FeedPositions: Sendable {
    private static let maxBytes = 1 << 20
    private let file: AtomicFile
    private let clusterID: UInt64

    /// - Parameter name: it starts with a dot, so that no sink can have it.
    package init(directory: String, name: String = ".positions", clusterID: UInt64) {
        file = AtomicFile(directory: directory, name: name)
        self.clusterID = clusterID
    }

    /// The first revision that each binding has not received. Nil if there is no file, or if it is from another
    /// cluster, whose revisions mean nothing here.
    ///
    /// - Throws: why the file cannot be read.
    package func read() throws(SinkError) -> [String: Int64]? {
        guard let text = try file.read(maximum: Self.maxBytes) else { return nil }
        var lines = text.split(separator: "\n")[...]
        let header = lines.popFirst()?.split(separator: " ") ?? []
        guard header.count == 4, header.starts(with: ["moonraft", "feeds", "1"]),
            let cluster = UInt64(header[3], radix: 16)
        else { throw SinkError("\(file.path): not a file of positions") }
        guard cluster == clusterID else { return nil }
        var positions: [String: Int64] = [:]
        for line in lines {
            let parts = line.split(separator: " ")
            guard parts.count == 2, let revision = Int64(parts[1]), revision > 0 else {
                throw SinkError("\(file.path): the line \"\(line)\" is not a position")
            }
            positions[String(parts[0])] = revision
        }
        return positions
    }

    /// Replaces the file. After a crash it has these positions or earlier ones.
    package func write(_ positions: [(id: String, revision: Int64)]) throws(SinkError) {
        try file.replace(
            "moonraft feeds 1 \(clusterID.hexadecimal)\n"
                + positions.map { "\($0.id) \($0.revision)\n" }.joined())
    }
}
