import MoonraftRaftCore

/// A snapshot that this member is installing.
struct Installation {
    enum Stage {
        /// Raft has accepted it. The batch with the marker has not been handed out yet.
        case accepted
        /// The batch with this sequence is making the marker durable.
        case marking(UInt64)
        /// The marker is durable, or the snapshot needs none because it repairs a member that keeps its log.
        case marked
        /// The host is putting the file in the backend's place and reading it.
        case loading
    }

    var metadata: SnapshotMetadata
    var stage = Stage.accepted
}
