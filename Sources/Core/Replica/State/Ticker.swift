import MoonraftBase

/// Counts the ticks of a member, and measures how long its log has been waiting for the disk.
///
/// A pause (SIGSTOP, suspend, a stalled disk under the thread) counts as a single tick. Time in which this process did not
/// run must neither trigger an election nor count against the disk.
struct Ticker {
    private let interval: Duration
    private let electionTimeout: Duration
    private(set) var lastTick: Instant
    private(set) var nextTick: Instant
    /// Whether a tick has passed since the invariants were checked.
    private(set) var isCheckDue = false
    /// Batches that the host has not reported as durable, ascending, with the time when each was handed out.
    private var persisting: [(sequence: UInt64, since: Instant)] = []

    init(_ configuration: ReplicaConfiguration, now: Instant) {
        interval = configuration.tickInterval
        electionTimeout = configuration.electionTimeout
        lastTick = now
        nextTick = now + interval
    }

    /// Counts a tick if one is due.
    ///
    /// - Returns: the time since the previous tick; nil if none is due.
    mutating func tick(now: Instant) -> Duration? {
        guard now >= nextTick else { return nil }
        let pause = now - lastTick
        lastTick = now
        nextTick = now + interval
        isCheckDue = true
        // A long apply has kept these batches from the disk.
        if pause > electionTimeout / 2 { persisting = persisting.map { ($0.sequence, min(now, $0.since + pause)) } }
        return pause
    }

    mutating func invariantsChecked() { isCheckDue = false }

    /// Since when the oldest batch has been waiting for the disk; nil if all are durable.
    var persistingSince: Instant? { persisting.first?.since }

    mutating func beginPersisting(_ sequence: UInt64, now: Instant) {
        assert(persisting.last.map { $0.sequence < sequence } ?? true, "batch \(sequence) follows \(persisting)")
        persisting.append((sequence, now))
    }

    mutating func persisted(through sequence: UInt64) { persisting.removeAll { $0.sequence <= sequence } }
}
