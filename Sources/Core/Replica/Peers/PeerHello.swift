// What members tell each other in a handshake, and what the replica makes of it.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// What a member reports to its peers about its data in each handshake.
package struct PeerInfo: Equatable, Sendable {
    /// The incarnation of its data directory.
    package var incarnation: UInt64 = 0
    /// Whether the member is new, has no data, and waits for the other members' Hello messages before it participates.
    package var isWaiting = false
    package var incarnations = IncarnationTable()
    /// The highest level that its release supports.
    package var supportedFeatureLevel = FeatureLevel.oldest
    /// The level at which its operator holds the cluster; nil for none.
    package var maxFeatureLevel: FeatureLevel?
    /// The log index up to which the member knows the membership; 0 before it has received the log.
    package var membershipIndex: LogIndex = 0
    /// The members that its configuration asks for.
    package var wanted = WantedMembers.Summary()
    /// Whether it will stop as soon as the quorum can do without it.
    package var isStopping = false
    /// While it waits for that: the voters that have announced their stop, and have left. A member that has restarted since
    /// would take them for crashed.
    package var stoppedVoters: [MemberID] = []
    /// Nil while the member has no state.
    package var lineage: LineageSummary?
    package var precedence = Precedence()
    /// What it knew when it last missed a voter.
    package var fullService: [FullService.Period] = []
    /// Whether its database is damaged.
    package var isDamaged = false
    /// The members that a CORRUPT alarm names. One that waits for a snapshot cannot learn that from the log.
    package var disputedMembers: [MemberID] = []
    /// Whether its disk has no room for writes that add data.
    package var isDiskFull = false
    package var candidacy = Candidacy()
    /// The last term whose leader a client of this member has chosen; 0 for none.
    package var manualMoveTerm: Term = 0

    package init() {}

    /// The highest level to which this member lets the cluster rise.
    var permittedFeatureLevel: FeatureLevel { min(supportedFeatureLevel, maxFeatureLevel ?? supportedFeatureLevel) }

    /// Whether this membership is later than that of `other`. It may then have members that `other` does not know yet.
    package func knowsLaterMembership(than other: PeerInfo) -> Bool { membershipIndex > other.membershipIndex }

    /// The incarnation of a data directory. It is derived from the random number in the log, so it is lost with the
    /// log. That number protects the log and cannot be derived from the incarnation.
    static func incarnation(ofLog salt: UInt64) -> UInt64 {
        var mixed = salt &+ 0x9E37_79B9_7F4A_7C15
        mixed = (mixed ^ mixed >> 30) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ mixed >> 27) &* 0x94D0_49BB_1331_11EB
        return max(1, mixed ^ mixed >> 31 ^ salt)
    }
}

/// A peer's Hello, or its response to this member's Hello.
package struct PeerHello: Equatable, Sendable {
    package var peer: MemberID
    package var peerInfo: PeerInfo
    /// Identifies the handshake that waits for a response; nil when this is a response to this member's own Hello.
    package var handshake: UInt64?
    /// Whether the process has another cluster id.
    package var isOfOtherCluster = false
    /// For a process of another cluster: whether its settings have another cluster token.
    package var hasOtherToken = false
    /// The id that the process has itself. For another cluster, `peer` is the member at whose address it has responded.
    let senderID: MemberID
    /// Why the peer has rejected this member's Hello, if that concerns this member's data.
    package var rejection: HandshakeRejection.Reason?
    /// For messages, and to recognize the members of other clusters.
    package var peerURLs: [String] = []

    package init(peer: MemberID, peerInfo: PeerInfo, handshake: UInt64?) {
        self.peer = peer
        senderID = peer
        self.peerInfo = peerInfo
        self.handshake = handshake
    }

    func isOfSameDirectory(as other: PeerHello) -> Bool {
        peer == other.peer && peerInfo.incarnation == other.peerInfo.incarnation
    }
}

/// Why two members must not exchange messages.
package struct HandshakeRejection: Equatable, Sendable {
    package enum Reason: Sendable {
        /// One of them has a different data directory from the one that participated under its id.
        case otherDirectory
        /// They belong to different lineages of the cluster.
        case otherLineage
        /// One of them is no longer a member, as far as the other knows.
        case removed
        /// The peer's release does not support the cluster's feature level.
        case oldRelease
        /// One of them does not participate yet. This is normal.
        case waiting
    }

    package var reason: Reason
    package var message: String

    package init(reason: Reason, message: String) {
        self.reason = reason
        self.message = message
    }
}

/// What the host must do for handshakes. It does this in order, before all other effects of the turn.
package enum HandshakeEffect: Sendable {
    /// Make this table durable before anything else.
    case record(IncarnationTable)
    /// Make this membership durable (`MembershipStore`) before anything else.
    case saveMembership(SavedMembership?)
    /// Send this peer information in every Hello from now on.
    case sendHelloAs(PeerInfo)
    /// Respond to a Hello. Unless it is rejected, the peer may send messages.
    case response(handshake: UInt64, HandshakeRejection?)
    /// Close the connection on which this peer sends its messages.
    case disconnect(MemberID)
    /// This member must never take part with this data directory again. The text says why.
    case leave(String)
}

/// How well a member would lead, as it says in its Hello.
package struct Candidacy: Equatable, Sendable {
    /// The operator's preference (`cluster.leader-priority`). Higher is better.
    package var priority = 0
    /// The usual time of a sync of its log; nil until it has had enough of them.
    package var syncTime: Duration?
    /// The round trip within which it reaches a quorum; nil if it reaches none.
    package var quorumRoundTrip: Duration?
    /// How many other voters respond to its pings.
    package var reachedVoters = 0

    package init() {}
}
