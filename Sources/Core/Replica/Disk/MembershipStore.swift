// A copy of the membership outside the database: `DATA/member/membership`. A member whose database is lost needs it to
// reach the others and to vote. It is empty for a sole
// voter, which has nobody to ask for a repair.

import MoonraftDisk
import MoonraftFormats
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftWire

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

extension SavedMembership: ProtobufRepresentable {
    package init(proto: Format_SavedMembership) throws(ApplyError) {
        index = proto.index
        term = proto.term
        confState = try ConfState(proto: proto.confState)
        members = try proto.members.map(Member.init(proto:))
    }

    package var proto: Format_SavedMembership {
        .with {
            $0.index = index
            $0.term = term
            $0.confState = confState.proto
            $0.members = members.map(\.proto)
        }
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
        return bytes.withUnsafeBytes { try? SavedMembership($0) }
    }

    /// Returns once the new content is durable.
    package func save(_ membership: SavedMembership?) throws(DiskError) {
        try file.replace(with: membership?.encoded ?? [])
    }
}

// The incarnation table on disk: `DATA/member/roster`.

/// Reads and writes the incarnation table. The host saves it when the replica returns `HandshakeEffect.record`.
package struct IncarnationStore {
    private let file: SmallFile

    /// - Parameter directory: `DATA/member`.
    package init(disk: any Disk, directory: String) {
        file = SmallFile(disk: disk, directory: directory, name: "roster")
    }

    package func load() throws -> IncarnationTable {
        let content: [UInt8]?
        do throws(DiskError) { content = try file.read() } catch {
            if case .system = error.reason { throw error }
            throw RecoveryError(
                description: "\(error); see \"Other damaged files\" in docs/operating/recovery.md")
        }
        guard let stored = try? Format_Incarnations(serializedBytes: content ?? []),
            let incarnations = IncarnationTable(stored.entries)
        else { throw RecoveryError(description: "\"\(file.path)\" cannot be read") }
        return incarnations
    }

    /// Replaces the stored table. Returns once the new one is durable.
    package func save(_ incarnations: IncarnationTable) throws(DiskError) {
        try file.replace(with: Format_Incarnations.with { $0.entries = incarnations.protos }.encoded)
    }
}
