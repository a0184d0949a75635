// Replaces the contents of an etcd data directory by their import. Everything stays inside the directory, because it is
// often the only volume of a container.
//
//   1. The import is written to DATA/import/member.
//   2. DATA/member becomes DATA/member.etcd.
//   3. DATA/import/member becomes DATA/member.
//
// After a crash in step 1, the next start begins again. After step 2, it continues.

import FoundationEssentials
import Glibc
import MoonraftBolt
import MoonraftDisk
import MoonraftModuleKit
import MoonraftSnapshots

/// Runs before a member opens its data directory.
struct InPlaceImport {
    /// A finished import.
    struct Outcome: Equatable, Sendable {
        /// Where etcd's files are now.
        let original: String
        let revision: Int64
        let totalKeys: Int
        /// Entries of etcd's log that are not in its database.
        let laterEntries: Int
    }

    private let options: StorageOptions
    private let disk = PosixDisk()
    private var root: String { options.dataDirectory }
    private var staging: String { DataDirectory.staging(in: root) }

    init(_ options: StorageOptions) { self.options = options }

    /// Imports the data directory if it is one of etcd.
    ///
    /// - Parameters:
    ///   - log: etcd's `--wal-dir`; empty for its default.
    ///   - isRequested: false imports only a directory on which etcd has never run. `etcdutl snapshot restore` makes those.
    ///   - begin: called before the work that takes time.
    /// - Returns: nil if there was nothing to import.
    func run(log: String, isRequested: Bool, begin: () -> Void) throws -> Outcome? {
        guard let etcd = EtcdDataDirectory(root, log: log) else {
            if access(staging + "/member", F_OK) == 0, (try? disk.list(root + "/member"))?.isEmpty != false {
                try disk.protect([DataDirectory.stagingName], in: root)
                try install()
            }
            return nil
        }
        let lock = try etcd.lock(LOCK_EX)
        defer { close(lock) }
        let file = try BackupFile(etcd.database)
        let state = try EtcdState(BoltFile(file))
        let snapshot = try EtcdRaftSnapshot.newest(in: root + "/member/snap", upTo: state.meta.appliedIndex)
        let log = try EtcdLog(in: etcd.log, after: state.meta.appliedIndex, earliest: snapshot.index)
        let membership = try EtcdMembership(state, snapshot, log)
        guard isRequested || log.isUnused else { throw SnapshotError(advice(state, membership)) }
        begin()
        let report = try file.inspect()
        let member = try NewMember(state, membership, log, report)
        try? FileManager.default.removeItem(atPath: staging)
        do {
            try ImportCapacity(report, member)?.check(quota: options.quotaBytes, in: root, options.wal)
            try disk.protect([DataDirectory.stagingName], in: root)
            try member.write(to: staging, from: file, bytes: report.totalBytes, options.wal, options.backend)
        } catch {
            try? FileManager.default.removeItem(atPath: staging)
            throw SnapshotError("cannot import \"\(root)\", and etcd's files are unchanged: \(error)")
        }
        let original = unusedName()
        try disk.rename(root + "/member", to: original)
        try disk.synchronizeDirectory(root)
        try install()
        return Outcome(
            original: original, revision: report.revision, totalKeys: report.totalKeys,
            laterEntries: member.entries.count)
    }

    private func install() throws(DiskError) {
        try disk.rename(staging + "/member", to: root + "/member")
        rmdir(staging)
        try disk.synchronizeDirectory(root)
    }

    /// Restore scripts often replace only `member`, so an earlier original may exist.
    private func unusedName() -> String {
        var name = root + "/member.etcd"
        var number = 1
        while access(name, F_OK) == 0 {
            number += 1
            name = root + "/member.etcd.\(number)"
        }
        return name
    }

    private func advice(_ state: EtcdState, _ membership: EtcdMembership) -> String {
        let version = state.clusterVersion.isEmpty ? "" : "version \(state.clusterVersion); "
        let names = membership.members.map(\.name).prefix(9).sorted().joined(separator: ", ")
        return """
            "\(root)" is a data directory of etcd (\(version)members \(names)). Moonraft has another format. To import it in \
            place, start each member with --import-etcd-data, or with ETCD_IMPORT_ETCD_DATA=true. etcd's files then stay \
            in "\(root)/member.etcd"
            """
    }
}
