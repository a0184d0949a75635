import CMoonraftSupport
import Glibc
import MoonraftBase
import MoonraftCryptography
import MoonraftDisk

/// The settings of the archive.
struct BackupOptions: Equatable, Sendable {
    var intervalSeconds: Int64 = 3600
    /// How many backups of the same data stay in the directory; at least 1.
    var keep = 24
    /// Every member makes backups, not only one.
    var everyMember = false
    /// The cluster that may begin to write although the archive belongs to another one.
    var allowedCluster: UInt64?
    /// Zero: there are only base backups.
    var changeInterval = Duration.seconds(1)
    /// Zero: what `keep` and the interval give.
    var retentionSeconds: Int64 = 0
    var recipients: [AgeRecipient] = []
    /// The longest `keptSeconds` of the other members.
    var leastKeptSeconds: Int64 = 0

    init() {}

    /// How long each point stays restorable.
    var keptSeconds: Int64 {
        max(leastKeptSeconds, retentionSeconds > 0 ? retentionSeconds : Int64(keep - 1) * intervalSeconds)
    }

    /// See ``BackupName/recipients``.
    var recipientsHash: UInt32? {
        let keys = Set(recipients).map(\.bytes).sorted { $0.lexicographicallyPrecedes($1) }.flatMap(\.self)
        return keys.isEmpty ? nil : moonraft_crc32c(0, keys, keys.count)
    }

    /// Throws if a cluster could not begin to use the store with these options. It writes no object, and blocks.
    func tryOut(_ store: any ObjectStore, cluster: UInt64) throws {
        try store.create()
        if store is DirectoryStore, access(store.location, W_OK) != 0 {
            throw DiskError(.open, path: store.location, .system(errno))
        }
        let files = Set(try store.list(BackupName.prefix))
        try ArchiveOwnership.check(files, cluster: cluster, allowed: allowedCluster)
        // All members are about to get these options, so their recorded ones do not count.
        _ = try RecordedSettings(files, cluster: cluster, member: 0, members: [], self)
            .recipients(inUse: nil, everyMember: everyMember)
    }
}
