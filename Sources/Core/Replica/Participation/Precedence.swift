// Which side goes on when two lineages meet. Both sides evaluate the same function, so at most one of them serves.

/// How strong one member's side is. Every Hello carries it.
package struct Precedence: Equatable, Sendable {
    /// Whether a side has stopped serving in favour of another. The numbers are part of the peer protocol.
    package enum Concession: UInt8, Sendable {
        case none
        /// This member has met the other lineage.
        case direct
        /// A peer of this member has. It is not passed on, so it ends together with the direct one.
        case relayed
    }

    package var concession = Concession.none
    /// Whether the cluster has never held any data.
    package var isUnused = false
    /// The voters that this member is in contact with, itself included; 0 without a leader.
    package var activeVoters = 0

    package init() {}

    package var hasLeader: Bool { activeVoters > 0 }
    var hasConceded: Bool { concession != .none }

    /// Whether this side must stop serving in favour of `other`.
    ///
    /// - Parameter isOtherOlder: breaks a tie. It must not be true on both sides.
    func loses(to other: Precedence, isOtherOlder: Bool) -> Bool {
        // A concession stands while both sides run. Otherwise each restart of a member could move the clients to the other
        // lineage. If both have conceded, they saw each other at different moments.
        if hasConceded || other.hasConceded { return hasConceded && (!other.hasConceded || isOtherOlder) }
        if isUnused != other.isUnused { return isUnused }
        // A side without a leader acknowledges nothing. It is compared when it has elected one.
        guard hasLeader, other.hasLeader else { return false }
        return activeVoters == other.activeVoters ? isOtherOlder : activeVoters < other.activeVoters
    }
}
