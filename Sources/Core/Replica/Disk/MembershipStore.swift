// A copy of the membership outside the database: `DATA/member/membership`. A member whose database is lost needs it to
// reach the others and to vote. The content is a protobuf message, {1 index, 2 term, 3 confState, 4 members*}. It is empty
// for a sole voter, which has nobody to ask for a repair.

import MoonraftDisk
import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftStateMachine

/// The membership since a committed entry. The replica saves it again before it applies anything after a change.
package struct SavedMembership: Equatable, Sendable {
    var index: LogIndex = 0
    var term: Term = 0
    var confState = ConfState()
    package internal(set) var members: [Member] = []

    /// Whether both have the same voters, learners and peer URLs.
    func isEquivalent(to other: SavedMembership) -> Bool {
        confState == other.confState
            && members.elementsEqual(other.members) { $0.id == $1.id && $0.peerURLs == $1.peerURLs }
    }
}

/// Reads and writes the file. The host saves it when the replica returns `HandshakeEffect.saveMembership`.
package struct MembershipStore {
    private let file: SmallFile

    /// - Parameter directory: `DATA/member`.
    package init(disk: any Disk, directory: String) {
        file = SmallFile(disk: disk, directory: directory, name: "membership")
    }

    /// Nil for a sole voter, and when the file is missing or damaged. The replica then writes it again.
    package func load() -> SavedMembership? {
        guard let bytes = try? file.read(), !bytes.isEmpty else { return nil }
        return try? bytes.withUnsafeBytes { bytes -> SavedMembership? in
            var saved = SavedMembership()
            var reader = ProtoReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: saved.index = try reader.uint64(tag)
                case 2: saved.term = try reader.uint64(tag)
                case 3:
                    guard let state = ConfState(stored: [UInt8](try reader.slice(tag))) else { return nil }
                    saved.confState = state
                case 4: saved.members.append(try Member(try reader.slice(tag)))
                default: try reader.skip(tag)
                }
            }
            return saved
        }
    }

    /// Returns once the new content is durable.
    package func save(_ membership: SavedMembership?) throws(DiskError) {
        var writer = ByteWriter(capacity: 256)
        if let membership {
            writer.uint64(1, membership.index)
            writer.uint64(2, membership.term)
            writer.message(3, membership.confState.encoded())
            for member in membership.members { writer.nested(4) { member.encode(into: &$0) } }
        }
        try file.replace(with: writer.bytes)
    }
}
