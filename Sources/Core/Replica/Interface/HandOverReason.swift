import MoonraftBase

/// Why a leader hands over. The description completes "because" in the log.
package enum HandOverReason: Sendable, Equatable, CustomStringConvertible {
    case requested
    case stopping
    case damaged
    case logStalled
    case backendStalled
    case diskFull
    case snapshotsFail
    case unwanted
    /// Only a new term lets the leader forget the runs of other members (`ForwardedRequests`).
    case tooManyRuns
    case lowerPriority
    case slowDisk(syncTime: Duration, successor: Duration)
    case slowCommits(commitTime: Duration, successor: Duration)

    /// Whether the leader serves nobody, so a transfer that fails costs nothing.
    var isUrgent: Bool { [.stopping, .damaged, .logStalled, .backendStalled].contains(self) }

    package var description: String {
        switch self {
        case .requested: "a client asked for it"
        case .stopping: "this member stops"
        case .damaged: "this member's database is damaged"
        case .logStalled: "this member's disk does not complete a write to the log"
        case .backendStalled: "this member's disk does not complete a commit of the database"
        case .diskFull: "this member's disk is full"
        case .snapshotsFail: "the quorum waits for snapshots that keep failing"
        case .unwanted: "this member is not among the wanted members"
        case .tooManyRuns: "other members have restarted too often during this term"
        case .lowerPriority: "that member has a higher cluster.leader-priority"
        case .slowDisk(let own, let successor):
            "a sync takes \(own.wholeMilliseconds) ms here and \(successor.wholeMilliseconds) ms there"
        case .slowCommits(let own, let successor):
            "a round trip to a quorum and a sync take \(own.wholeMilliseconds) ms here and "
                + "\(successor.wholeMilliseconds) ms there"
        }
    }
}
