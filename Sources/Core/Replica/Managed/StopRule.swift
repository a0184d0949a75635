// When a member that was told to stop may do so (`cluster.stop-wait`).
//
// A member cannot tell a restart from a smaller size, because Kubernetes stops its pod before it delivers the new
// configuration. A release that lowers the size and changes the pods even stops all members at once, and brings back only the
// first ones. The first member is part of every size. So it goes first, and the others wait until it has returned with the new
// configuration. They are then removed, or learn that they are still wanted.

/// Decides for one voter of a cluster with several.
struct StopRule {
    struct Voter {
        var isConnected = true
        /// Whether it has announced its stop. That stays known after it has left.
        var isStopping = false
        /// Whether it is the first of the wanted members.
        var isFirst = false
        /// The size in its configuration.
        var wantedSize = 0
    }

    var others: [Voter]
    /// The place of this member among the wanted ones. Without managed membership it is 0, because no size can leave it out.
    var position: Int
    /// Whether the first member was stopping at some time while this one waited.
    var hasSeenFirstStop = false

    var mayStop: Bool {
        let half = (others.count + 1) / 2
        let connected = others.count(where: \.isConnected)
        let staying = others.count { $0.isConnected && !$0.isStopping }
        if staying > half { return true }
        if let first = others.first(where: \.isFirst) {
            let isLeftOut = first.wantedSize > 0 && position >= first.wantedSize
            if first.isStopping || isLeftOut { return false }
            // Its Hello arrives before it counts as connected.
            if hasSeenFirstStop { return first.isConnected }
        }
        // Of two members, each restart costs the quorum, and no third one can return.
        if position == 0, others.count == 1 { return true }
        // All that run stop too, or the quorum is lost anyway.
        return staying == 0 || connected < half
    }
}
