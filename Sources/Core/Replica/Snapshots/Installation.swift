import MoonraftBase
import MoonraftRaftCore

/// A snapshot that this member is installing. Each step is durable before the next one begins.
struct Installation {
    private enum Stage: Equatable {
        /// Raft has accepted it. The batch with the marker has not been handed out yet.
        case accepted
        /// The batch with this sequence is making the marker durable.
        case marking(UInt64)
        /// The marker is durable, or the snapshot needs none because it repairs a member that keeps its log.
        case marked
        /// The host is putting the file in the backend's place and reading it.
        case loading
    }

    let metadata: SnapshotMetadata
    let sender: MemberID
    private var stage: Stage

    init(_ metadata: SnapshotMetadata, from sender: MemberID, needsMarker: Bool) {
        self.metadata = metadata
        self.sender = sender
        stage = needsMarker ? .accepted : .marked
    }

    var isLoading: Bool { stage == .loading }

    /// Whether the log is durable up to the snapshot.
    func mayLoad(stableIndex: LogIndex) -> Bool { stage == .marked && stableIndex >= metadata.index }

    /// Raft has handed out the batch that carries the marker.
    mutating func markerHandedOut(_ marker: SnapshotMetadata, sequence: UInt64) {
        precondition(
            stage == .accepted && marker == metadata,
            "a marker for \(marker.index); the snapshot at \(metadata.index) is \(stage)")
        stage = .marking(sequence)
    }

    mutating func persisted(through sequence: UInt64) {
        if case .marking(let marker) = stage, marker <= sequence { stage = .marked }
    }

    mutating func beginLoading() {
        precondition(stage == .marked, "the snapshot at \(metadata.index) is loaded while it is \(stage)")
        stage = .loading
    }
}
