import Glibc
import MoonraftDisk

extension BackupOptions {
    /// Throws if these options would add plain text to an encrypted archive. An old file or a restore can bring such options
    /// back on all members at once, so only the archive can tell.
    ///
    /// - Parameter files: the names in the archive.
    func checkEncryption(of files: Set<String>) throws(ArchiveError) {
        guard recipients.isEmpty else { return }
        let bases = files.compactMap { BackupName($0) }
        let newestTime = bases.map(\.time).max()
        guard bases.contains(where: { $0.time == newestTime && $0.recipients != nil }) else { return }
        throw ArchiveError(
            "the archive is encrypted, but backup.recipients is empty. Set it, or choose another backup.folder for "
                + "backups without encryption")
    }

    /// Throws if a cluster could not begin to use the store with these options. It writes no object, and blocks.
    package func tryOut(_ store: any ObjectStore, cluster: UInt64) throws {
        try store.create()
        if store is DirectoryStore, access(store.location, W_OK) != 0 {
            throw DiskError(.open, path: store.location, .system(errno))
        }
        let files = Set(try store.list(BackupName.prefix))
        try ArchiveOwnership.check(files, cluster: cluster, allowed: allowedCluster)
        try checkEncryption(of: files)
    }
}
