// The incarnation table on disk: `DATA/member/incarnations`, with the same field 1 as in the handshake.

import MoonraftDisk
import MoonraftKVCodec

/// Reads and writes the incarnation table. The host saves it when the replica returns `HandshakeEffect.record`.
package struct IncarnationStore {
    private let file: SmallFile

    /// - Parameter directory: `DATA/member`.
    package init(disk: any Disk, directory: String) {
        file = SmallFile(disk: disk, directory: directory, name: "roster")
    }

    package func load() throws -> IncarnationTable {
        var incarnations = IncarnationTable()
        let content: [UInt8]?
        do throws(DiskError) { content = try file.read() } catch {
            if case .system = error.reason { throw error }
            throw RecoveryError(
                description: "\(error); see \"Other damaged files\" in docs/operating/disaster-recovery.md")
        }
        guard let bytes = content else { return incarnations }
        let isSound = try bytes.withUnsafeBytes { bytes in
            var reader = ProtoReader(bytes)
            while let tag = try reader.next() {
                guard tag.field == 1 else {
                    try reader.skip(tag)
                    continue
                }
                if try !incarnations.take(try reader.slice(tag)) { return false }
            }
            return true
        }
        guard isSound else { throw RecoveryError(description: "\"\(file.path)\" cannot be read") }
        return incarnations
    }

    /// Replaces the stored table. Returns once the new one is durable.
    package func save(_ incarnations: IncarnationTable) throws(DiskError) {
        var writer = ByteWriter(capacity: 128)
        incarnations.encode(into: &writer, field: 1)
        try file.replace(with: writer.bytes)
    }
}
