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

/// Decides whether a cluster may write into an archive.
///
/// A recovered cluster and a copy for a test look the same, so only an operator can tell them apart. The permission names
/// the cluster that gets it. A later copy has another id, so it does not inherit the permission with the settings.
enum ArchiveOwnership {
    private static let claimPrefix = BackupName.prefix + "claim-"

    /// The empty object with which a member holds an archive until that has a base backup.
    static func claimName(cluster: UInt64, writer: UInt32) -> String {
        "\(claimPrefix)\(cluster.hexadecimal)-\(writer.hexadecimal).txt"
    }

    /// Throws unless this member may begin the archive. Blocks.
    ///
    /// Each member lists after it has written its claim, so of two that begin at once, at least one sees the other and withdraws.
    /// That needs no conditional write, which many stores lack.
    static func claim(_ store: any ObjectStore, cluster: UInt64, writer: UInt32) throws {
        func checkClaims() throws {
            let files = try store.list(BackupName.prefix)
            let claimants = files.filter { $0.hasPrefix(claimPrefix) }.compactMap { file in
                UInt64(file.dropFirst(claimPrefix.count).prefix { $0 != "-" }, radix: 16)
            }
            try check(Set(files), claimants: claimants, cluster: cluster, allowed: nil)
        }
        let name = claimName(cluster: cluster, writer: writer)
        do {
            try checkClaims()
            try store.write(name, for: []) { try $0([]) }
            try checkClaims()
        } catch {
            try? store.remove(name)
            throw error
        }
    }

    /// Throws if the archive has objects of other clusters, and no base backup of this one.
    ///
    /// - Parameter files: the names in the archive.
    static func check(_ files: Set<String>, claimants: [UInt64] = [], cluster: UInt64, allowed: UInt64?)
        throws(ArchiveError)
    {
        let owners = Set(files.compactMap { BackupName($0)?.cluster })
        if cluster == allowed || owners.contains(cluster) { return }
        let others = owners.union(claimants).union(files.compactMap { ChangesName($0)?.cluster }).subtracting([cluster])
        if others.isEmpty { return }
        let ids = others.sorted().map(\.hexadecimal).joined(separator: " and ")
        throw ArchiveError(
            "the archive belongs to cluster \(ids), so this cluster has no backups. Give it its own backup.folder, or "
                + "set backup.allow-cluster to \(cluster.hexadecimal) if it replaces that cluster")
    }
}
