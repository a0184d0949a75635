// Restores a backup into the data directory of one member of a new cluster. A backup can also be a snapshot of etcd, or
// the data directory of a stopped etcd.
//
// Every member of the new cluster is restored from the same file. The flags are the same except for the name, so all
// members start equal. The new cluster gets its own ids, so no member of the old cluster can connect to it. Its members
// start at the bootstrap entry, like those of any new cluster. Leases are kept; alarms are not.
//
// Clients may have seen revisions that the backup does not contain. If the new cluster used these numbers again, a
// watcher that resumes would miss events, and a cache would mistake old values for new ones (etcd issue 16028). The
// restore therefore raises the revision far above every number that was issued and marks everything below as compacted.
// A client that asks for an old revision gets the "compacted" error and reads again.

import CMoonraftSupport
import Glibc
import MoonraftBolt
import MoonraftNode
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage

/// One restore, with its settings.
package struct SnapshotRestore {
    /// More revisions than a busy cluster writes in years. Leaves room for nine billion restores.
    package static let defaultRevisionBump: UInt64 = 1_000_000_000

    /// A backup, or a data directory of etcd.
    package var snapshot: String
    /// Must be empty or not exist.
    package var dataDirectory: String
    package var name: String
    /// All members of the new cluster by name, including this one.
    package var members: [(name: String, peerURLs: [String])]
    package var clusterToken: String
    /// Added to the revision; the result is marked as compacted. 0 changes neither. Nil: the default for our own
    /// backups, and 0 for a file from etcd. A migrated cluster keeps its revisions, as with etcdutl.
    package var revisionBump: UInt64?
    package var skipsDigest = false
    package var wal = WALConfiguration()
    package var backend = BackendConfiguration()
    package var progress: BackupFile.Progress?

    package init(
        snapshot: String, dataDirectory: String, name: String,
        members: [(name: String, peerURLs: [String])], clusterToken: String
    ) {
        self.snapshot = snapshot
        self.dataDirectory = dataDirectory
        self.name = name
        self.members = members
        self.clusterToken = clusterToken
    }

    /// The result of a restore.
    package struct Outcome: Equatable, Sendable {
        package let clusterID: UInt64
        package let memberID: UInt64
        package let revision: Int64
        package let totalKeys: Int
        package let revisionBump: UInt64
        package let isFromEtcd: Bool
        /// Entries of etcd's log that are not in its database. The first start applies them.
        package let laterEntries: Int
    }

    /// Checks the backup, then makes the data directory. A node refuses to start from the directory until it is
    /// complete.
    package func run() throws(SnapshotError) -> Outcome {
        let voters = members.map { member in
            Member(
                id: Identity.memberID(peerURLs: member.peerURLs, token: clusterToken),
                name: member.name, peerURLs: member.peerURLs, clientURLs: [])
        }
        guard let own = voters.first(where: { $0.name == name }) else {
            throw SnapshotError("couldn't find local name \"\(name)\" in the initial cluster configuration")
        }
        guard Set(voters.map(\.id)).count == voters.count else {
            throw SnapshotError("two members of the initial cluster have the same peer URLs")
        }
        try checkTarget()
        let etcdDirectory = EtcdDataDirectory(snapshot)
        if etcdDirectory?.isInUse == true {
            throw SnapshotError(
                "etcd is running on \"\(snapshot)\". Stop it first, or save a snapshot with etcdctl and restore that")
        }
        let file = try BackupFile(etcdDirectory?.database ?? snapshot, progress: progress)
        // The database in a data directory has no digest.
        if !skipsDigest, etcdDirectory == nil { try file.checkDigest() }
        let report = try file.inspect()
        let commands = try Self.laterCommands(etcdDirectory, report)
        if etcdDirectory != nil, let revisionBump, revisionBump > 0 {
            throw SnapshotError(
                "--bump-revision is for snapshots. A data directory lacks no revision, so none is skipped")
        }
        let bump = revisionBump ?? (report.isFromEtcd ? 0 : Self.defaultRevisionBump)
        let meta = try bootstrapMeta(report.meta, voters: voters.map(\.id), revisionBump: bump)

        var clusterID = Identity.clusterID(memberIDs: voters.map(\.id))
        if etcdDirectory != nil, voters.count > 1 {
            // The directories of an etcd cluster differ in their last entries. Members made from different ones would not be
            // equal, so they get different clusters, and reject each other.
            clusterID ^= UInt64(Self.checksum(commands, report.hash)) << 16
        }
        do {
            let disk = PosixDisk()
            let directory = try DataDirectory(root: dataDirectory, disk: disk)
            try directory.beginRestore()
            try disk.createDirectory(directory.database)
            // The map must hold the whole file whatever the setting says. LMDB can need more pages than bbolt.
            var configuration = backend
            configuration.mapBytes = max(configuration.mapBytes, 2 * report.totalBytes + (64 << 20))
            try file.install(in: directory.database, configuration)
            try rewrite(directory.database, configuration, meta, voters)
            let log = try WAL.create(
                disk: disk, directory: directory.wal, configuration: wal,
                metadata: WALMetadata(
                    clusterID: clusterID, memberID: own.id,
                    salt: UInt64.random(in: .min ... .max)),
                base: WALSnapshot(index: meta.appliedIndex, term: meta.appliedTerm))
            try Self.append(commands, to: log, after: meta)
            try log.close()
            try disk.synchronizeDirectory(directory.database)
            try directory.endRestore()
            try directory.close()
        } catch {
            throw SnapshotError(
                "\(error)\n\"\(dataDirectory)\" is incomplete and no node will start from it; remove it and "
                    + "restore again")
        }
        return Outcome(
            clusterID: clusterID, memberID: own.id, revision: meta.currentRevision,
            totalKeys: report.totalKeys, revisionBump: bump, isFromEtcd: report.isFromEtcd, laterEntries: commands.count
        )
    }

    private static func laterCommands(
        _ directory: EtcdDataDirectory?, _ report: SnapshotReport
    ) throws(SnapshotError) -> [[UInt8]] {
        do {
            return try directory?.commands(after: report.meta, alarms: report.alarms) ?? []
        } catch {
            throw (error as? SnapshotError) ?? SnapshotError("\(error)")
        }
    }

    private static func checksum(_ commands: [[UInt8]], _ hash: UInt32) -> UInt32 {
        commands.reduce(hash) { moonraft_crc32c($0, $1, $1.count) }
    }

    /// All members get the same entries, so they count as committed.
    private static func append(_ commands: [[UInt8]], to log: WAL, after meta: StoredMeta) throws(WALError) {
        if commands.isEmpty { return }
        var index = meta.appliedIndex
        let state = WALHardState(term: meta.appliedTerm, commit: index + UInt64(commands.count))
        try log.append(hardState: state) { () throws(WALError) in
            for command in commands {
                index += 1
                try command.withRawBytes { payload throws(WALError) in
                    try log.append(
                        WALEntry(
                            index: index, term: meta.appliedTerm, kind: EntryKind.normal.rawValue, payload: payload))
                }
            }
        }
    }

    /// - Throws: etcd's message when the directory is not empty.
    private func checkTarget() throws(SnapshotError) {
        do throws(DiskError) {
            if try PosixDisk().list(dataDirectory).isEmpty { return }
        } catch {
            if error.reason == .system(ENOENT) { return }
        }
        throw SnapshotError("data-dir \"\(dataDirectory)\" not empty or could not be read")
    }

    /// The `meta` of a member that has applied only the bootstrap entry.
    private func bootstrapMeta(
        _ old: StoredMeta, voters: [NodeID], revisionBump: UInt64
    ) throws(SnapshotError) -> StoredMeta {
        var meta = old
        meta.appliedIndex = RaftLog.bootstrap.snapshotIndex
        meta.appliedTerm = RaftLog.bootstrap.snapshotTerm
        meta.confState = ConfState(voters: voters).encoded()
        meta.forcedMembershipIndex = 0
        if revisionBump > 0 {
            let bump = Int64(exactly: revisionBump)
            let (sum, overflow) = old.currentRevision.addingReportingOverflow(bump ?? .max)
            guard bump != nil, !overflow, sum <= Int64.max / 2 else {
                throw SnapshotError(
                    "--bump-revision \(revisionBump) on top of revision \(old.currentRevision) leaves no "
                        + "room for new revisions")
            }
            meta.currentRevision = sum
            meta.scheduledCompactRevision = sum
        }
        return meta
    }

    private func rewrite(
        _ path: String, _ configuration: BackendConfiguration, _ meta: StoredMeta, _ voters: [Member]
    ) throws(BackendError) {
        let backend = try Backend(path: path, configuration: configuration)
        try backend.update { transaction throws(BackendError) in
            for bucket in [BackendBucket.members, .membersRemoved, .alarm] {
                try transaction.clear(bucket)
            }
            for member in voters { try transaction.write(StoredState.member(member)) }
            for change in meta.changes { try transaction.write(change) }
        }
    }
}
