import Glibc
import MoonraftBase
import MoonraftBolt
import MoonraftDisk
import MoonraftStateMachine
import MoonraftStorage
import MoonraftText

/// The small buckets of an etcd database: what its member knew about the cluster after the last applied entry.
package struct EtcdState {
    /// What the database says about the members. It can be outdated.
    package struct Stored {
        package var members: [Member] = []
        package var removedIDs: [MemberID] = []
        /// Of Raft's configuration, which etcd stores since 3.5.
        package var voters: [MemberID] = []
    }

    package private(set) var meta = StoredMeta()
    package private(set) var stored = Stored()
    package private(set) var clusterVersion = ""
    /// Whether etcd itself reads its members from the database. It does since 3.6.
    package var hasReliableMembers: Bool {
        !clusterVersion.split(separator: ".").compactMap { Int($0) }.lexicographicallyPrecedes([3, 6])
    }
    /// 0 while authentication is disabled.
    package var authRevision: UInt64 { isAuthEnabled ? storedAuthRevision : 0 }

    private var isAuthEnabled = false
    private var storedAuthRevision: UInt64 = 0

    private static let buckets: [BackendBucket] = [.auth, .cluster, .members, .membersRemoved, .meta]

    /// Does not read the records.
    package init(_ file: BoltFile) throws(BackendFileError) {
        var bucket: BackendBucket?
        try file.walk { name in
            Self.buckets.contains { name.elementsEqual($0.name.utf8) }
        } begin: { name in
            bucket = EtcdBuckets.bucket(named: name)?.bucket
        } pair: { key, value throws(BackendFileError) in
            guard let bucket, !take(bucket, String(decoding: key, as: UTF8.self), key, value) else { return }
            throw BackendFileError(
                "bucket \(bucket.name), \(String(decoding: key.prefix(32), as: UTF8.self))", "the value is malformed")
        }
    }

    /// The voters in raftpb.ConfState as JSON. A JSON reader would round the ids.
    private static func voters(in confState: String) -> [MemberID] {
        let list = confState.split(separator: "]").first { $0.hasPrefix(#"{"voters":["#) } ?? ""
        return list.split { !$0.isNumber }.compactMap { UInt64($0).map { MemberID($0) } }
    }

    /// - Returns: false for a malformed pair.
    private mutating func take(
        _ bucket: BackendBucket, _ name: String, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) -> Bool {
        switch (bucket, name) {
        case (.auth, StateKey.authEnabled): isAuthEnabled = value.first == 1
        case (.auth, StateKey.authRevision): storedAuthRevision = value.reduce(0) { $0 &<< 8 | UInt64($1) }
        case (.cluster, StateKey.clusterVersion): clusterVersion = String(decoding: value.prefix(16), as: UTF8.self)
        case (.members, _):
            guard let id = MemberID(hexadecimal: name), id != 0, let json = try? JSONValue.parse([UInt8](value)) else {
                return false
            }
            stored.members.append(Member(id, etcd: json))
        case (.membersRemoved, _):
            guard let id = MemberID(hexadecimal: name), id != 0 else { return false }
            stored.removedIDs.append(id)
        case (.meta, StateKey.confState): stored.voters = Self.voters(in: String(decoding: value, as: UTF8.self))
        case (.meta, _): return meta.read(key, value)
        default: break
        }
        return true
    }
}

// A data directory of etcd: the database and the log of a stopped member. Together they hold everything that this
// member had accepted, also after a crash.

/// A data directory that etcd or etcdutl created. Nothing here changes it.
package struct EtcdDataDirectory {
    package let root: String
    package var database: String { root + "/member/snap/db" }
    package let log: String

    /// Nil if the path is not an etcd data directory.
    ///
    /// - Parameter log: etcd's `--wal-dir`; empty for its default.
    package init?(_ root: String, log: String = "") {
        self.root = root
        self.log = log.isEmpty ? root + "/member/wal" : log
        guard DataDirectory.isEtcd(root, PosixDisk()) else { return nil }
    }

    /// The commands that lead from the state in the database to that at the end of the log.
    func commands(after report: SnapshotReport, in file: BackupFile) throws -> [[UInt8]] {
        try EtcdCommands.translate(
            EtcdLog(in: log, after: report.meta.appliedIndex).entries, alarms: report.alarms,
            authRevision: EtcdState(BoltFile(file)).authRevision)
    }

    /// Takes the lock that etcd holds while it runs. Closing the returned descriptor releases it.
    ///
    /// - Parameter operation: `LOCK_SH` or `LOCK_EX`.
    package func lock(_ operation: Int32) throws(SnapshotError) -> Int32 {
        let descriptor = open(database, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw SnapshotError("\(DiskError(.open, path: database, .system(errno)))") }
        if flock(descriptor, operation | LOCK_NB) == 0 || errno != EWOULDBLOCK { return descriptor }
        close(descriptor)
        throw SnapshotError("etcd is running on \"\(root)\". Stop it first")
    }
}
