import MoonraftBase
import MoonraftRaftCore

/// Which peers the transport can reach, how distant they are, and when each was last heard from. A cluster is small, so arrays
/// are faster than dictionaries here.
struct PeerLiveness {
    /// How many round trips to each peer are kept. The transport measures about one in a second.
    static let roundTripSamples = 8

    private(set) var unreachable: [MemberID] = []
    private var heard: [(peer: MemberID, at: Instant)] = []
    private var roundTrips: [(peer: MemberID, recent: [Duration])] = []

    /// A peer counts as connected until the transport reports a failure.
    func isConnected(_ peer: MemberID) -> Bool { !unreachable.contains(peer) }

    /// Nil if nothing has arrived from the peer since its connection last failed.
    func lastHeard(from peer: MemberID) -> Instant? { heard.first { $0.peer == peer }?.at }

    func hasHeard(from peer: MemberID, within limit: Duration, now: Instant) -> Bool {
        lastHeard(from: peer).map { now - $0 < limit } ?? false
    }

    /// - Parameter isMember: only members are recorded, so unknown senders cannot fill the table.
    mutating func received(from peer: MemberID, isMember: @autoclosure () -> Bool, now: Instant) {
        if let position = heard.firstIndex(where: { $0.peer == peer }) {
            heard[position].at = now
        } else if isMember() {
            heard.append((peer, now))
        }
    }

    /// The shortest of the recent round trips, because load and pauses only ever add to the time that the network needs.
    /// Nil until a ping has returned on the current connection.
    func roundTrip(to peer: MemberID) -> Duration? { roundTrips.first { $0.peer == peer }?.recent.min() }

    func latestRoundTrip(to peer: MemberID) -> Duration? { roundTrips.first { $0.peer == peer }?.recent.last }

    mutating func measured(roundTrip: Duration, to peer: MemberID) {
        if let position = roundTrips.firstIndex(where: { $0.peer == peer }) {
            roundTrips[position].recent = roundTrips[position].recent.suffix(Self.roundTripSamples - 1) + [roundTrip]
        } else if isConnected(peer) {
            roundTrips.append((peer, [roundTrip]))
        }
    }

    mutating func forgetLastHeard(from peer: MemberID) { heard.removeAll { $0.peer == peer } }

    mutating func connected(_ peer: MemberID) { unreachable.removeAll { $0 == peer } }

    mutating func disconnected(_ peer: MemberID) {
        if isConnected(peer) { unreachable.append(peer) }
        // For membership changes, this peer no longer belongs to the working quorum.
        forgetLastHeard(from: peer)
        roundTrips.removeAll { $0.peer == peer }
    }
}
