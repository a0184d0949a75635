import MoonraftRaftCore

/// The leader's record of the members that have asked for a repair.
struct RepairRequests {
    /// The members that have asked, and when they last did.
    private var halted: [(id: NodeID, at: UInt64)] = []
    /// The members that got a snapshot, and when each may get the next one; `.max` during the transfer.
    private var nextSnapshot: [NodeID: UInt64] = [:]

    var isTransferring: Bool { nextSnapshot.values.contains(.max) }

    mutating func received(from peer: NodeID, now: UInt64) {
        halted.removeAll { $0.id == peer }
        halted.append((peer, now))
    }

    /// Whether a transfer to the member may begin. If so, it counts as begun.
    mutating func beginTransfer(to peer: NodeID, now: UInt64) -> Bool {
        guard now >= nextSnapshot[peer] ?? 0 else { return false }
        nextSnapshot[peer] = .max
        return true
    }

    mutating func transferEnded(to peer: NodeID, nextAt: UInt64) {
        if nextSnapshot[peer] != nil { nextSnapshot[peer] = nextAt }
    }

    /// Forgets and returns the members that have not asked since `deadline`.
    mutating func takeRepaired(silentSince deadline: UInt64) -> [NodeID] {
        let repaired = halted.filter { $0.at < deadline }.map(\.id)
        halted.removeAll { $0.at < deadline }
        return repaired
    }
}
