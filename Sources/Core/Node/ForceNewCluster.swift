// `--force-new-cluster`: one member continues alone with its own data after the others are lost permanently (etcd
// server/etcdserver/bootstrap.go).
//
// The member keeps its data, its id and the cluster's id, but begins a new lineage. It becomes the only voter. The
// other members count as removed, so none of them can rejoin. One backend transaction makes this change in the closed
// data directory, before the node is opened; after a crash it is therefore done completely or not at all.
//
// Log entries above the applied index stay. The old leader may have acknowledged some of them. A follower cannot
// tell which, because its commit index lags, so the sole voter commits all of them again. (etcd drops the entries
// above its commit index, and with them writes that were acknowledged.) A damaged log is discarded from the damage on,
// or completely if the damage is not in its last segment.
//
// The lost members may have committed more. Clients have seen those revisions, so the member raises its own above them
// before it serves, as after a restore (`RestoredRevision`).
//
// The kept entries may contain membership changes that must not take effect. "Add n4", proposed by the old leader,
// would add a peer that is lost too, and the member would lose its quorum. "Remove n1" would remove the survivor
// itself. A log cannot be cut or overwritten at a committed entry, so the transaction also records the last log
// index, `forcedMembershipIndex`. Each time the node opens, it replaces the membership changes up to that index by
// entries without a command (Replica/Disk/Recovery.swift). Later changes have a higher index and take effect.
//
// A member that joins later never sees these entries. It starts from a snapshot that contains its own addition,
// which has a higher index. Other entries may update the names and client URLs of old members; the state machine
// rejects those, because these ids are no longer members.

import MoonraftBase
import MoonraftDisk
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads

package enum ForceNewCluster {
    /// The result of `run`.
    package struct Outcome: Equatable, Sendable {
        package let memberID: MemberID
        package let clusterID: UInt64
        /// Voters and learners that were removed.
        package let dropped: [UInt64]
        /// The index of the last log entry. All readable entries are kept.
        package let lastIndex: UInt64
        /// The damaged part of the log that was discarded, in words.
        package let logLoss: String?
    }

    /// Makes the member of this data directory the only one of its cluster.
    ///
    /// - Parameter isInspected: the directory is a copy that the cluster's clients do not use, so it keeps its history.
    /// - Returns: nil when the directory holds no member yet. The node then bootstraps a cluster as usual.
    /// - Throws: also when another process uses the directory.
    package static func run(_ options: NodeOptions, isInspected: Bool = false) throws(NodeStartError) -> Outcome? {
        do {
            let disk = PosixDisk()
            let directory = try DataDirectory(checking: options.dataDirectory)
            defer { try? directory.close() }
            guard try WAL.exists(disk: disk, directory: directory.wal) else { return nil }
            try options.migrateDatabase(in: directory)
            let backend = try Backend(path: directory.database, configuration: options.backend)
            let outcome = try apply(to: backend, disk: disk, directory, options, isInspected: isInspected)
            try RemovedMember(in: directory).unmark()
            // The table protects only against members that are dropped now.
            let incarnations = IncarnationStore(disk: disk, directory: directory.member)
            if (try? incarnations.load()) == nil { try incarnations.save(IncarnationTable()) }
            return outcome
        } catch {
            throw NodeStartError(description: "--force-new-cluster: \(error)")
        }
    }

    /// Whether the data directory knows members, and none of them has served clients at one of the URLs in the options.
    package static func servesElsewhere(_ options: NodeOptions) throws -> Bool {
        let directory = try DataDirectory(checking: options.dataDirectory)
        defer { try? directory.close() }
        guard try WAL.exists(disk: PosixDisk(), directory: directory.wal) else { return false }
        try options.migrateDatabase(in: directory)
        let (_, members) = try stored(in: Backend(path: directory.database, configuration: options.backend))
        return !members.isEmpty
            && !members.contains {
                // Its URLs may be only in the log.
                $0.clientURLs.isEmpty
                    ? $0.name == options.name : $0.clientURLs.contains(where: options.clientURLs.contains)
            }
    }

    private static func apply(
        to backend: Backend, disk: PosixDisk, _ directory: DataDirectory, _ options: NodeOptions, isInspected: Bool
    ) throws -> Outcome {
        var (meta, members) = try stored(in: backend)
        let bootstrap = RaftLog.bootstrap
        let applied = max(meta.appliedIndex, bootstrap.snapshotIndex)
        let opened = try OpenedLog(
            disk: disk, directory: directory.wal, memberDirectory: directory.member, configuration: options.wal,
            applied: WALSnapshot(index: applied, term: max(meta.appliedTerm, bootstrap.snapshotTerm)),
            keepFrom: applied, discardsDamage: true)
        let log = opened.wal
        try log.close()
        if log.snapshot.index > applied {
            // A snapshot from the leader had arrived, and the node ended before the backend used it.
            let index = log.snapshot.index
            let term = log.snapshot.term
            let files = ReceivedSnapshots(directory: directory.snapshots)
            guard files.exists(index: index, term: term) else {
                throw NodeStartError(
                    description: "the log starts after a snapshot at entry \(index), whose file is missing")
            }
            try files.install(index: index, term: term, in: backend)
            (meta, members) = try stored(in: backend)
        }

        let id = log.metadata.memberID
        let urls = options.initialMembers.first { $0.name == options.name }?.peerURLs ?? []
        // The revisions of an import come from its source, and it cannot go on above them.
        let takesImport = try isImporting(backend) || (options.replica.awaitsMigration && meta.currentRevision == 1)
        let forced = ForcedCluster(
            meta, members: members, survivor: Member(id: id, name: options.name, peerURLs: urls, clientURLs: []),
            lastIndex: log.lastIndex, hasLostEntries: opened.loss != nil, keepsRevision: isInspected || takesImport,
            id: .random(in: 1 ... .max),
            time: UInt64(clamping: timeSince1970().wholeMicroseconds))
        try backend.update { transaction throws(BackendError) in
            for change in forced.changes { try transaction.write(change) }
        }
        return Outcome(
            memberID: id, clusterID: log.metadata.clusterID, dropped: forced.dropped.map(\.rawValue),
            lastIndex: log.lastIndex, logLoss: opened.loss)
    }

    private static func isImporting(_ backend: Backend) throws -> Bool {
        let reader = try backend.makeReader()
        try reader.renew()
        var isFound = false
        try reader.scan(.meta) { key, _ in
            isFound = key.elementsEqual(StateKey.importing.utf8)
            return !isFound
        }
        return isFound
    }

    private static func stored(in backend: Backend) throws -> (StoredMeta, [Member]) {
        let reader = try backend.makeReader()
        try reader.renew()
        guard let meta = try reader.storedMeta() else {
            throw NodeStartError(description: "bucket meta of the backend cannot be read")
        }
        var members: [Member] = []
        try reader.scan(.members) { _, value in
            if let member = try? Member(value) { members.append(member) }
            return true
        }
        return (meta, members)
    }
}
