import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// The members that a cluster with managed membership should have, in the order in which it grows.
package struct WantedMembers: Equatable, Sendable {
    package struct Entry: Equatable, Sendable {
        package var name: String
        /// Sorted.
        package var peerURLs: [String]

        package init(name: String, peerURLs: [String]) {
            self.name = name
            self.peerURLs = peerURLs
        }
    }

    /// What a member tells its peers about its list, so they can see whether their configurations agree.
    package struct Summary: Equatable, Sendable {
        /// 0 if the member's configuration does not ask for managed membership.
        package var size = 0
        package var digest: UInt64 = 0

        package init() {}
    }

    package let entries: [Entry]
    /// Members that a larger size would have. If the size has just shrunk, they may be the only ones with data.
    package let spares: [Entry]

    package init(_ entries: [Entry], spares: [Entry] = []) {
        self.entries = entries
        self.spares = spares
    }

    /// The peer URLs of the entries and the spares.
    package var allURLs: [String] { (entries + spares).flatMap(\.peerURLs) }

    /// Whether one of the two lists is the other with a larger size.
    package func differsOnlyInSize(from other: WantedMembers) -> Bool {
        zip(entries, other.entries).allSatisfy(==)
    }

    /// Whether a peer's list may be this one with another size. A list that goes beyond the spares cannot be checked.
    func mayBeResized(to other: Summary) -> Bool {
        other.size > size + spares.count || other == WantedMembers(entries + spares).summary(ofFirst: other.size)
    }

    package var size: Int { entries.count }

    package var summary: Summary { summary(ofFirst: size) }

    /// The summary of the same configuration with a smaller size. The digest is FNV-1a of the peer URLs.
    func summary(ofFirst size: Int) -> Summary {
        var summary = Summary()
        summary.size = size
        summary.digest = entries.prefix(size).flatMap(\.peerURLs).joined(separator: ",").utf8
            .reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01B3 }
        return summary
    }

    /// The place of a member among the entries and spares. A member that has moved is recognized by its name.
    func position(of member: Member) -> Int? {
        let all = entries + spares
        return all.firstIndex { $0.peerURLs.contains(where: member.peerURLs.contains) }
            ?? all.firstIndex { $0.name == member.name }
    }
}

/// A process without data that asks to become a member. The transport has checked its certificate for these URLs.
package struct JoinRequest: Equatable, Sendable {
    /// A random number of the process. It becomes the member's id, so no id ever belongs to two data directories.
    package var id: MemberID
    package var peerURLs: [String]

    package init(id: MemberID, peerURLs: [String]) {
        self.id = id
        self.peerURLs = peerURLs
    }
}

/// What happens to the old data of a process that joins its cluster again. That data may be the last copy of some writes.
package enum SetAside: Equatable, Sendable {
    /// The directory never received any data.
    case discard
    /// The directory has every entry of the copy that was set aside before, and takes its place.
    case replaceEarlier
    /// Nothing proves that one has all that the other has.
    case keepBoth

    /// - Parameters:
    ///   - present: the lineage of the data directory; nil if it is damaged or unknown.
    ///   - earlier: the same for the copy that was set aside before; also nil if it is of another cluster.
    package init(present: LineageSummary?, earlier: LineageSummary?) {
        if present?.appliedIndex == 0 {
            self = .discard
        } else if let present, let earlier, present.contains(earlier) {
            self = .replaceEarlier
        } else {
            self = .keepBoth
        }
    }
}
