import MoonraftBase
import MoonraftRaftCore

/// The leader's record of the members that have asked for a repair.
struct RepairRequests {
    /// The members that have asked, and when they last did.
    private var halted: [(id: MemberID, at: Instant)] = []
    /// The members that got a snapshot, and when each may get the next one; `.distantFuture` during the transfer.
    private var nextSnapshot: [MemberID: Instant] = [:]

    var isTransferring: Bool { nextSnapshot.values.contains(.distantFuture) }

    mutating func received(from peer: MemberID, now: Instant) {
        halted.removeAll { $0.id == peer }
        halted.append((peer, now))
    }

    /// Whether a transfer to the member may begin. If so, it counts as begun.
    mutating func beginTransfer(to peer: MemberID, now: Instant) -> Bool {
        guard now >= nextSnapshot[peer] ?? .distantPast else { return false }
        nextSnapshot[peer] = .distantFuture
        return true
    }

    mutating func transferEnded(to peer: MemberID, nextAt: Instant) {
        if nextSnapshot[peer] != nil { nextSnapshot[peer] = nextAt }
    }

    /// Forgets and returns the members that have not asked since `deadline`.
    mutating func takeRepaired(silentSince deadline: Instant) -> [MemberID] {
        let repaired = halted.filter { $0.at < deadline }.map(\.id)
        halted.removeAll { $0.at < deadline }
        return repaired
    }
}
