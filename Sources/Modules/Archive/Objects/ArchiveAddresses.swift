import CMoonraftSupport
import MoonraftBase

/// Binds an archive to the peer URLs of its cluster, because a copy of a data directory has the ids of its original. Pure.
///
/// Each member records its addresses as empty objects, `moonraft-address-CLUSTER-HASH.txt`.
struct ArchiveAddresses: Sendable {
    /// The peer URLs in this member's settings.
    var own: [String] = []
    /// Those of the other members.
    var others: [String] = []
    /// Whether the cluster has been told that this member is at `own`. A forced member has only told itself.
    var isAgreed = false

    /// The objects that this member has yet to write.
    ///
    /// - Parameter files: the names in the archive.
    /// - Throws: if the archive knows this cluster only at other addresses.
    func unrecorded(in files: Set<String>, cluster: UInt64, allowed: UInt64?) throws(ArchiveError) -> [String] {
        let prefix = "\(BackupName.prefix)address-\(cluster.hexadecimal)-"
        func name(_ url: String) -> String { "\(prefix)\(Self.hash(url).hexadecimal).txt" }
        // The id of the cluster would not do as the permission, because a copy inherits it with the settings.
        guard let permission = own.min().map({ cluster ^ UInt64(Self.hash($0)) }) else { return [] }
        let isKnown = (own + others).contains { files.contains(name($0)) }
        guard isKnown || isAgreed || allowed == permission || !files.contains(where: { $0.hasPrefix(prefix) }) else {
            throw ArchiveError(
                "the archive belongs to this cluster at other peer URLs, so this may be a copy, and it has no backups. Give "
                    + "it its own backup.folder, or set backup.allow-cluster to \(permission.hexadecimal) if the cluster has moved"
            )
        }
        return own.map(name).filter { !files.contains($0) }
    }

    /// Without the scheme, so that switching on TLS is no move.
    private static func hash(_ url: String) -> UInt32 {
        let address = Array(url.drop { $0 != ":" }.utf8)
        return moonraft_crc32c(0, address, address.count)
    }
}
