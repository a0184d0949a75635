// Records which data directory belongs to each member id.
//
// A member's votes and acknowledgements bind it forever. A member that has lost its disk has forgotten them and could
// help to elect a leader that lacks writes it once acknowledged. Every data directory therefore has a random number,
// its incarnation, and every member stores the incarnations of the others on its disk. Members exchange these tables at
// the handshake, and a peer is in the table before its first message reaches Raft. An incarnation never changes: a
// member that has lost its disk gets a new id.

import MoonraftBase
import MoonraftFormats
import MoonraftRaftCore

/// The known incarnations, by member.
package struct IncarnationTable: Equatable, Sendable {
    package struct Entry: Equatable, Sendable {
        package var id: MemberID
        package var incarnation: UInt64

    }

    /// The maximum number of entries; far more than a cluster has members. Removed members are dropped. A longer table
    /// is malformed.
    static let maxEntries = 256

    /// Ascending by id.
    package private(set) var entries: [Entry] = []

    package init() {}

    package subscript(id: MemberID) -> UInt64? { entries.first { $0.id == id }?.incarnation }

    /// Adds a member that is not in the table yet.
    mutating func add(_ id: MemberID, _ incarnation: UInt64) {
        precondition(self[id] == nil, "member \(id) is already in the incarnation table")
        let position = entries.firstIndex { $0.id > id } ?? entries.endIndex
        entries.insert(Entry(id: id, incarnation: incarnation), at: position)
    }

    /// Removes members. Their ids are never used again.
    mutating func remove(where isGone: (MemberID) -> Bool) { entries.removeAll { isGone($0.id) } }

    /// A member for which the two tables have different incarnations; nil when they agree.
    package func conflict(with other: IncarnationTable) -> MemberID? {
        entries.first { entry in other[entry.id].map { $0 != entry.incarnation } ?? false }?.id
    }
}

extension IncarnationTable {
    /// Nil when an entry is malformed or a duplicate, or when there are too many.
    package init?(_ protos: [Format_Incarnation]) {
        guard protos.count <= Self.maxEntries else { return nil }
        for entry in protos {
            guard entry.member != 0, entry.incarnation != 0, self[MemberID(entry.member)] == nil else { return nil }
            add(MemberID(entry.member), entry.incarnation)
        }
    }

    package var protos: [Format_Incarnation] {
        entries.map { entry in
            .with {
                $0.member = entry.id.rawValue
                $0.incarnation = entry.incarnation
            }
        }
    }
}
