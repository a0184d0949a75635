// Records which data directory belongs to each member id.
//
// A member's votes and acknowledgements bind it forever. A member that has lost its disk has forgotten them and could
// help to elect a leader that lacks writes it once acknowledged. Every data directory therefore has a random number,
// its incarnation, and every member stores the incarnations of the others on its disk. Members exchange these tables at
// the handshake, and a peer is in the table before its first message reaches Raft. An incarnation never changes: a
// member that has lost its disk gets a new id.

import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftStateMachine

/// The known incarnations, by member.
package struct IncarnationTable: Equatable, Sendable {
    package struct Entry: Equatable, Sendable {
        package var id: NodeID
        package var incarnation: UInt64
        /// The newest command that the member supported at its last handshake.
        package var newestCommand = Command.Kind.newestKnownToAll
    }

    /// The maximum number of entries; far more than a cluster has members. Removed members are dropped. A longer table
    /// is malformed.
    static let maxEntries = 256

    /// Ascending by id.
    package private(set) var entries: [Entry] = []

    package init() {}

    package subscript(id: NodeID) -> UInt64? { entries.first { $0.id == id }?.incarnation }

    /// Adds a member that is not in the table yet.
    mutating func add(_ id: NodeID, _ incarnation: UInt64) {
        precondition(self[id] == nil, "member \(id) is already in the incarnation table")
        let position = entries.firstIndex { $0.id > id } ?? entries.endIndex
        entries.insert(Entry(id: id, incarnation: incarnation), at: position)
    }

    /// Records the newest command that a member in the table supports.
    mutating func note(_ id: NodeID, newestCommand: UInt8) {
        guard let position = entries.firstIndex(where: { $0.id == id }) else { return }
        entries[position].newestCommand = newestCommand
    }

    /// Removes members. Their ids are never used again.
    mutating func remove(where isGone: (NodeID) -> Bool) { entries.removeAll { isGone($0.id) } }

    /// A member for which the two tables have different incarnations; nil when they agree.
    package func conflict(with other: IncarnationTable) -> NodeID? {
        entries.first { entry in other[entry.id].map { $0 != entry.incarnation } ?? false }?.id
    }
}

extension IncarnationTable {
    /// Writes the table as repeated field `field`: {1 member id, 2 incarnation, 3 newest command}. Field 3 is absent
    /// while it has its default value.
    package func encode(into writer: inout ByteWriter, field: UInt32) {
        for entry in entries {
            writer.nested(field) {
                $0.uint64(1, entry.id)
                $0.uint64(2, entry.incarnation)
                if entry.newestCommand != Command.Kind.newestKnownToAll { $0.uint64(3, UInt64(entry.newestCommand)) }
            }
        }
    }

    /// Reads one such field.
    ///
    /// - Returns: false when the entry is malformed or a duplicate, or when there are too many.
    package mutating func take(_ bytes: UnsafeRawBufferPointer) throws(DecodeError) -> Bool {
        var reader = ProtoReader(bytes)
        var entry = Entry(id: 0, incarnation: 0)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: entry.id = try reader.uint64(tag)
            case 2: entry.incarnation = try reader.uint64(tag)
            case 3: entry.newestCommand = UInt8(clamping: try reader.uint64(tag))
            default: try reader.skip(tag)
            }
        }
        guard entry.id != 0, entry.incarnation != 0, entries.count < Self.maxEntries, self[entry.id] == nil
        else { return false }
        add(entry.id, entry.incarnation)
        note(entry.id, newestCommand: entry.newestCommand)
        return true
    }
}
