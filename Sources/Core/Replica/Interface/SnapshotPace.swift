import MoonraftBase
import MoonraftRaftCore

/// How fast a leader sends its snapshots.
package struct SnapshotPace: Equatable, Sendable {
    /// The rate of each transfer that clients tolerate; nil if no client is active.
    package var bytesPerSecond: Int?
    /// Members that the quorum waits for. No limit applies to them.
    package var awaited: [MemberID]
    /// Members whose snapshot the log is about to be compacted past. No limit applies to them either, or they might
    /// never catch up.
    package var pressed: [MemberID]

    package init(bytesPerSecond: Int? = nil, awaited: [MemberID] = [], pressed: [MemberID] = []) {
        self.bytesPerSecond = bytesPerSecond
        self.awaited = awaited
        self.pressed = pressed
    }
}

/// How a snapshot transfer ended.
package enum SnapshotOutcome: Equatable, Sendable {
    /// The file is durable on the receiver.
    case delivered
    /// The connection broke, and the receiver keeps what it has for the next transfer. `reusedBytes`: how much this
    /// transfer took over from earlier ones.
    case interrupted(reusedBytes: UInt64)
    case failed
}
