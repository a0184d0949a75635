// The incarnation table on disk: `DATA/member/roster`.

import MoonraftDisk
import MoonraftFormats
import MoonraftWire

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
