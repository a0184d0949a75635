import MoonraftBase
import MoonraftDisk

/// `DATA/member/term`: what a member must still know when a part of its log cannot be read.
///
/// The content of this `SmallFile` is five integers of 8 bytes, little-endian: cluster id, member id and salt of the
/// log, the term ceiling, and the lost term.
package final class WALTermFile {
    /// How far the ceiling is raised above the term. Most elections therefore do not wait for this file.
    private static let termsAhead: UInt64 = 16

    private struct Content: Equatable {
        var metadata: WALMetadata
        /// No vote and no entry of a later term has been acknowledged.
        var ceiling: UInt64
        var lostTerm: UInt64 = 0
    }

    private let file: SmallFile
    private var content: Content?
    /// Whether the file exists but cannot be read. It may have recorded a loss.
    package private(set) var isDamaged = false

    /// The log that the file belongs to; nil when the file is missing or damaged.
    package var metadata: WALMetadata? { content?.metadata }
    /// The log may have lost votes and entries of all terms up to this one; 0 when it never lost anything.
    package var lostTerm: UInt64 { content?.lostTerm ?? 0 }
    package var path: String { file.path }

    /// - Parameter directory: `DATA/member`.
    package init(disk: any Disk, directory: String) throws(DiskError) {
        file = SmallFile(disk: disk, directory: directory, name: "term")
        do throws(DiskError) {
            guard let bytes = try file.read() else { return }
            content = Self.decode(bytes)
        } catch {
            guard error.reason == .wrongChecksum || error.reason == .unexpectedEnd else { throw error }
        }
        isDamaged = content == nil
    }

    /// Makes sure that the durable ceiling is not below `term`.
    package func cover(term: UInt64, of metadata: WALMetadata) throws(DiskError) {
        try store(covering(term, metadata))
    }

    /// Durably records that the log may have lost anything that it ever acknowledged.
    ///
    /// - Parameter term: the highest term that is still readable.
    package func recordLoss(term: UInt64, of metadata: WALMetadata) throws(DiskError) {
        var next = covering(term, metadata)
        next.lostTerm = next.ceiling
        try store(next)
    }

    private func covering(_ term: UInt64, _ metadata: WALMetadata) -> Content {
        let raised = min(term, .max - Self.termsAhead) + Self.termsAhead
        guard var next = content, next.metadata == metadata else { return Content(metadata: metadata, ceiling: raised) }
        if term > next.ceiling { next.ceiling = raised }
        return next
    }

    private func store(_ next: Content) throws(DiskError) {
        guard next != content else { return }
        let words = [
            next.metadata.clusterID, next.metadata.memberID.rawValue, next.metadata.salt, next.ceiling, next.lostTerm,
        ]
        try file.replace(with: words.map(\.littleEndian).withUnsafeBytes { [UInt8]($0) })
        content = next
        isDamaged = false
    }

    private static func decode(_ bytes: [UInt8]) -> Content? {
        guard bytes.count >= 40 else { return nil }
        let words = bytes.withUnsafeBytes { raw in
            (0..<5).map { UInt64(littleEndian: raw.loadUnaligned(fromByteOffset: $0 * 8, as: UInt64.self)) }
        }
        return Content(
            metadata: WALMetadata(clusterID: words[0], memberID: MemberID(words[1]), salt: words[2]), ceiling: words[3],
            lostTerm: words[4])
    }
}
