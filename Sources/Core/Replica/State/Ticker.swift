import MoonraftBase
import MoonraftRaftCore

/// Counts the ticks of a member, and measures how long its log has been waiting for the disk.
///
/// A pause (SIGSTOP, suspend, a stalled disk under the thread) counts as a single tick. Time in which this process did not
/// run must neither trigger an election nor count against the disk.
struct Ticker {
    private struct Batch {
        let sequence: UInt64
        /// Its last entry; nil if it has none, or if this member does not lead.
        let lastIndex: LogIndex?
        /// When it was handed out.
        var since: Instant
        /// How long the other members have needed to commit its entries; nil until they have.
        var commitTime: Duration?
    }

    /// How many times longer than the others a disk must take to count as worse. Equal disks can differ by a factor of two,
    /// because a batch may wait for the sync before its own.
    private static let slowDiskFactor = 4

    private let interval: Duration
    private let electionTimeout: Duration
    private(set) var lastTick: Instant
    private(set) var nextTick: Instant
    /// Whether a tick has passed since the invariants were checked.
    private(set) var isCheckDue = false
    /// Batches that the host has not reported as durable, ascending.
    private var persisting: [Batch] = []
    /// Since when the disk has had work and completed none of it; nil if all batches are durable.
    private(set) var diskSilentSince: Instant?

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
        if pause > electionTimeout / 2 {
            diskSilentSince = diskSilentSince.map { min(now, $0 + pause) }
            for position in persisting.indices {
                persisting[position].since = min(now, persisting[position].since + pause)
            }
        }
        return pause
    }

    mutating func invariantsChecked() { isCheckDue = false }

    /// Since when the oldest batch has been waiting for the disk; nil if all are durable.
    var persistingSince: Instant? { persisting.first?.since }

    /// Whether a batch has waited for more than an election timeout, and far longer than the others needed to commit it.
    var isDiskSlowerThanQuorum: Bool {
        persisting.contains { batch in
            guard let commitTime = batch.commitTime else { return false }
            return lastTick > batch.since + max(electionTimeout, commitTime * Self.slowDiskFactor)
        }
    }

    /// Notes the batches that can be committed without this member's disk. A leader calls it after each tick.
    mutating func othersReached(_ index: LogIndex) {
        for (position, batch) in persisting.enumerated() where batch.commitTime == nil {
            guard let lastIndex = batch.lastIndex, lastIndex <= index else { continue }
            persisting[position].commitTime = max(lastTick, batch.since) - batch.since
        }
    }

    mutating func beginPersisting(_ sequence: UInt64, lastIndex: LogIndex?, now: Instant) {
        assert(persisting.last.map { $0.sequence < sequence } ?? true, "batch \(sequence) follows \(persisting)")
        persisting.append(Batch(sequence: sequence, lastIndex: lastIndex, since: now))
        if diskSilentSince == nil { diskSilentSince = now }
    }

    mutating func persisted(through sequence: UInt64) {
        persisting.removeAll { $0.sequence <= sequence }
        diskSilentSince = persisting.isEmpty ? nil : lastTick
    }
}
