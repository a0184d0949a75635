import MoonraftBase

extension RaftConfiguration {
    /// The last entry that the limits on the number of retained entries let `RaftCore.compactLog` delete.
    ///
    /// - Parameter followers: nil if this member does not know how far the others are.
    func compactionTarget(upTo limit: LogIndex, keepingFrom wanted: LogIndex?, followers: [Progress]?) -> LogIndex {
        func back(_ count: Int) -> LogIndex { limit - min(limit, UInt64(count)) }
        var target = back(maxRetainedEntries)
        if let followers {
            var slowest = LogIndex.max
            var slowestActive = LogIndex.max
            for peer in followers where peer.id != id {
                slowest = min(slowest, peer.match)
                if peer.isRecentlyActive { slowestActive = min(slowestActive, peer.reach) }
            }
            target = min(target, max(slowestActive, back(maxCatchUpEntries)))
            // Entries that every member has are no longer needed.
            target = max(target, min(limit, slowest))
        }
        if let wanted {
            // Tiny entries take much more memory than their bytes.
            let maxWanted = maxRetainedBytes / (4 * MemoryLayout<Entry>.stride)
            target = min(target, max(wanted - min(wanted, 1), back(maxWanted)))
        }
        return target
    }
}
