import MoonraftRPC
import NIOCore

/// Who has last granted or renewed each lease on one event loop. The replicated state has no addresses.
struct LeaseUses: Sendable {
    struct Use: Sendable {
        let peer: PeerAddress
        let user: String?
        let time: NIODeadline
    }

    /// A full generation replaces the one before it, so ended leases are forgotten without a search.
    private static let maxLeasesPerGeneration = 12_000

    private var recent: [Int64: Use] = [:]
    private var earlier: [Int64: Use] = [:]

    subscript(lease: Int64) -> Use? { recent[lease] ?? earlier[lease] }

    mutating func note(_ lease: Int64, by call: ServerCall) {
        if recent.count >= Self.maxLeasesPerGeneration { earlier = exchange(&recent, with: [:]) }
        recent[lease] = Use(peer: call.peer, user: call.client.user, time: call.loop.now)
    }
}
