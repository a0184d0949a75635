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
// A client that asks for an old revision gets the "compacted" error and reads again. The term is raised too.

import CMoonraftSupport
import Glibc
import MoonraftBase
import MoonraftBolt
import MoonraftDisk
import MoonraftNode
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads

/// One restore, with its settings.
package struct SnapshotRestore {
    /// How far a restore raises the revision. Everything below the result is marked as compacted.
    package enum RevisionBump: Equatable, Sendable {
        /// Above every revision that the cluster or an earlier restore has used (`RestoredRevision`).
        case clock
        /// 0 keeps the revisions and the history.
        case amount(UInt64)
    }

    /// A temporary database file whose pages and records this process has checked or written.
    package struct CheckedDatabase {
        package let path: String
        let report: SnapshotReport

        package init(path: String, report: SnapshotReport) {
            self.path = path
            self.report = report
        }
    }

    /// A backup, or a data directory of etcd.
    package var snapshot: String
    /// Set if `snapshot` is such a file. It is then moved, and not read again.
    package var checked: CheckedDatabase?
    /// Must be empty or not exist.
    package var dataDirectory: String
    package var name: String
    /// All members of the new cluster by name, including this one.
    package var members: [(name: String, peerURLs: [String])]
    package var clusterToken: String
    /// Nil: `clock` for our own backups, and none for a file from etcd. A migrated cluster keeps its revisions, as with
    /// etcdutl.
    package var revisionBump: RevisionBump?
    package var skipsDigest = false
    /// etcd's data must fit into this quota; zero or less for none.
    package var quotaBytes: Int64 = 0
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
        package let memberID: MemberID
        package let revision: Int64
        package let totalKeys: Int
        /// Whether the revision was raised, and everything below it is compacted.
        package let isCompacted: Bool
        /// Whether the first leader raises the revision further.
        package let isRaisedLater: Bool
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
        try Self.checkTarget(dataDirectory)
        let etcdDirectory = EtcdDataDirectory(snapshot)
        if etcdDirectory == nil, (try? PosixDisk().list(snapshot)) != nil {
            throw SnapshotError("\"\(snapshot)\" is neither a snapshot nor a data directory of etcd")
        }
        let lock = try etcdDirectory?.lock(LOCK_SH)
        defer { if let lock { close(lock) } }
        let file = try BackupFile(etcdDirectory?.database ?? snapshot, progress: progress)
        // The database in a data directory has no digest.
        if !skipsDigest, checked == nil, etcdDirectory == nil { try file.checkDigest() }
        let report = if let checked { checked.report } else { try file.inspect() }
        let commands = try Self.laterCommands(etcdDirectory, file, report)
        if etcdDirectory != nil, let revisionBump, revisionBump != .amount(0) {
            throw SnapshotError(
                "--bump-revision is for snapshots. A data directory lacks no revision, so none is skipped")
        }
        let bump = revisionBump ?? (report.isFromEtcd || etcdDirectory != nil ? .amount(0) : .clock)
        let meta = try bootstrapMeta(report.meta, bump: bump)

        var clusterID = Identity.clusterID(memberIDs: voters.map(\.id))
        if etcdDirectory != nil, voters.count > 1 {
            // The directories of an etcd cluster differ in their last entries. Members made from different ones would not be
            // equal, so they get different clusters, and reject each other.
            clusterID ^= UInt64(Self.checksum(commands, report.hash)) << 16
        }
        var member = NewMember(clusterID: clusterID, memberID: own.id, meta: meta, members: voters)
        member.lineage = meta.lineage.restored(at: max(1, report.meta.appliedIndex))
        // All members get the same entries, so they count as committed.
        member.entries = commands.map { (meta.appliedTerm, $0) }
        member.hardState = WALHardState(
            term: RestoredTerm.after(report.meta.appliedTerm, at: UInt64(clamping: timeSince1970().wholeMicroseconds)),
            commit: member.lastIndex)
        try ImportCapacity(report, member)?.check(quota: quotaBytes, in: dataDirectory, wal)
        // Reading the backup may have taken long, and only what this restore has written may be removed.
        try Self.checkTarget(dataDirectory)
        Leftovers.add(dataDirectory + "/member")
        defer { Leftovers.forget(dataDirectory + "/member") }
        do {
            try member.write(
                to: dataDirectory, from: file, bytes: report.totalBytes, wal, backend, takesFile: checked != nil)
        } catch {
            throw SnapshotError(
                "\(error)\n\"\(dataDirectory)\" is incomplete and no node will start from it; remove it and "
                    + "restore again")
        }
        return Outcome(
            clusterID: clusterID, memberID: own.id, revision: meta.currentRevision,
            totalKeys: report.totalKeys, isCompacted: bump != .amount(0), isRaisedLater: meta.lineage.needsRevisionBump,
            isFromEtcd: report.isFromEtcd, laterEntries: commands.count)
    }

    private static func laterCommands(
        _ directory: EtcdDataDirectory?, _ file: BackupFile, _ report: SnapshotReport
    ) throws(SnapshotError) -> [[UInt8]] {
        do {
            return try directory?.commands(after: report, in: file) ?? []
        } catch {
            throw (error as? SnapshotError) ?? SnapshotError("\(error)")
        }
    }

    private static func checksum(_ commands: [[UInt8]], _ hash: UInt32) -> UInt32 {
        commands.reduce(hash) { moonraft_crc32c($0, $1, $1.count) }
    }

    /// - Throws: etcd's message when the directory is not empty.
    package static func checkTarget(_ dataDirectory: String) throws(SnapshotError) {
        do throws(DiskError) {
            if try PosixDisk().list(dataDirectory).isEmpty { return }
        } catch {
            if error.reason == .system(ENOENT) { return }
        }
        throw SnapshotError("data-dir \"\(dataDirectory)\" not empty or could not be read")
    }

    /// The `meta` of a member that has applied only the bootstrap entry.
    private func bootstrapMeta(_ old: StoredMeta, bump: RevisionBump) throws(SnapshotError) -> StoredMeta {
        var meta = old
        meta.appliedIndex = RaftLog.bootstrap.snapshotIndex
        meta.appliedTerm = RaftLog.bootstrap.snapshotTerm
        meta.lineage.needsRevisionBump = false
        switch bump {
        case .amount(0): return meta
        case .amount(let amount):
            meta.currentRevision = old.currentRevision.addingReportingOverflow(Int64(clamping: amount)).partialValue
        case .clock:
            meta.raiseRevisionByClock(
                memberCount: members.count, time: UInt64(clamping: timeSince1970().wholeMicroseconds))
        }
        guard meta.currentRevision > old.currentRevision, meta.currentRevision < RestoredRevision.limit else {
            throw SnapshotError(
                "a higher revision on top of revision \(old.currentRevision) leaves no room for new revisions below 2^53; "
                    + "choose a smaller --bump-revision")
        }
        meta.scheduledCompactRevision = meta.currentRevision
        return meta
    }
}

/// Everything in a restored or imported data directory that does not come from the database file.
package struct NewMember {
    package let clusterID: UInt64
    package let memberID: MemberID
    /// `confState` follows from `members`.
    package let meta: StoredMeta
    package let members: [Member]
    package var removedIDs: [MemberID] = []
    package var alarms: [Alarm] = []
    /// The log after the applied entry. An empty command changes nothing.
    package var entries: [(term: UInt64, command: [UInt8])] = []
    package var hardState = WALHardState()
    /// The lineage that begins here. The first leader assigns its id.
    package var lineage = Lineage(.etcdImport)

    package var lastIndex: UInt64 { meta.appliedIndex &+ UInt64(entries.count) }
    package var lastTerm: UInt64 { entries.last?.term ?? meta.appliedTerm }

    package init(clusterID: UInt64, memberID: MemberID, meta: StoredMeta, members: [Member]) {
        self.clusterID = clusterID
        self.memberID = memberID
        self.meta = meta
        self.members = members
    }

    /// Makes the data directory. A node refuses to start from it until it is complete.
    ///
    /// - Parameters:
    ///   - bytes: the size of the database in `file`.
    ///   - takesFile: the file is a checked, temporary database. It is moved if it is on the same file system.
    package func write(
        to root: String, from file: BackupFile, bytes: UInt64, _ wal: WALConfiguration, _ backend: BackendConfiguration,
        takesFile: Bool = false
    ) throws {
        let disk = PosixDisk()
        let directory = try DataDirectory(root: root, disk: disk)
        try directory.beginRestore()
        try disk.createDirectory(directory.database)
        // The map must hold the whole file whatever the setting says. LMDB can need more pages than bbolt.
        var configuration = backend
        configuration.mapBytes = max(configuration.mapBytes, 2 * bytes + (64 << 20))
        let isMoved = takesFile && (try? disk.rename(file.path, to: BackendFiles.data(directory.database))) != nil
        if !isMoved {
            try file.install(in: directory.database, configuration)
        }
        try writeState(to: Backend(path: directory.database, configuration: configuration, checksRecords: !takesFile))
        let log = try WAL.create(
            disk: disk, directory: directory.wal, configuration: wal,
            metadata: WALMetadata(clusterID: clusterID, memberID: memberID, salt: .random(in: .min ... .max)),
            base: WALSnapshot(index: meta.appliedIndex, term: meta.appliedTerm))
        try appendEntries(to: log)
        try log.close()
        try disk.synchronizeDirectory(directory.database)
        try directory.endRestore()
        try directory.close()
    }

    private func writeState(to backend: Backend) throws(BackendError) {
        var meta = meta
        meta.begin(lineage, members: members)
        let changes =
            members.map(StoredState.member) + removedIDs.map { StoredState.removedMember($0, isRemoved: true) }
            + alarms.map(StoredState.alarm) + meta.changes
        try backend.update { transaction throws(BackendError) in
            for bucket in [BackendBucket.members, .membersRemoved, .alarm] { try transaction.clear(bucket) }
            for change in changes { try transaction.write(change) }
            try Self.markRecordsAsRestored(in: transaction)
        }
    }

    private static func markRecordsAsRestored(in transaction: BackendTransaction) throws(BackendError) {
        let stored = try Array(StateKey.records.utf8).withRawBytes { key throws(BackendError) in
            // The start rejects a malformed value.
            try transaction.get(.meta, key: key).flatMap { try? NamedRecords($0) }
        }
        guard let stored else { return }
        var marked = stored
        marked.markAsRestored()
        for change in marked.changes(since: stored) { try transaction.write(change) }
    }

    private func appendEntries(to log: WAL) throws(WALError) {
        if hardState == WALHardState() { return }
        var index = meta.appliedIndex
        try log.append(hardState: hardState) { () throws(WALError) in
            for (term, command) in entries {
                index += 1
                try command.withRawBytes { payload throws(WALError) in
                    try log.append(
                        WALEntry(index: index, term: term, kind: EntryKind.normal.rawValue, payload: payload))
                }
            }
        }
    }
}
