/// The directories of one member, locked against use by a second process.
///
/// ```
/// DATA/                 created with mode 0700; it may be open, see `PosixDisk.protect`
/// DATA/member/lock      locked while the process lives
/// DATA/member/wal/      the write-ahead log
/// DATA/member/db/       the backend
/// DATA/member/ballast   space that the member releases when the disk is full
/// DATA/member/damaged.mdb  the last database that was replaced because it was damaged
/// DATA/member/damaged.previous.mdb  the one before it, until a repair begins
/// DATA/member/membership   the members, for a start without a database
/// DATA/member/index     a checkpoint of the key index of a large store; index.note says how the last run has ended
/// DATA/member/snap/     received snapshots
/// DATA/member/term      a bound for the terms in the log, and whether the log has lost anything
/// DATA/member/roster    identifies the other members' data directories
/// DATA/member/forced    exists once force-new-cluster has been used, until a start without it
/// DATA/member/removed   exists once managed membership has removed this member; holds the id of its cluster
/// DATA/member/removed-history  what that member holds, if it is intact
/// DATA/member/restoring exists while a backup is being restored into this directory
/// DATA/member.removed/  such a member, after the process has joined again
/// DATA/member.removed.N/  an earlier one that may have writes which the later one lacks
/// DATA/import/          exists while a directory of etcd is being imported
/// DATA/member.etcd/     etcd's files, after that import
/// ```
package struct DataDirectory {
    package let root: String
    package var member: String { root + "/member" }
    package var wal: String { root + "/member/wal" }
    package var database: String { root + "/member/db" }
    package var index: String { root + "/member/index" }
    package var ballast: String { Self.ballast(in: root) }
    package var damagedDatabase: String { root + "/member/damaged.mdb" }
    package var snapshots: String { root + "/member/snap" }

    package static let stagingName = "import"
    package static func staging(in root: String) -> String { root + "/" + stagingName }
    package static func ballast(in root: String) -> String { root + "/member/ballast" }
    package static func forcedMarker(in root: String) -> String { root + "/member/forced" }

    /// Whether a member of ours or of etcd has its state in `root`. A start that has failed can leave directories
    /// behind, but no log.
    package static func hasData(_ root: String, disk: any Disk) -> Bool {
        let logs = [root, staging(in: root)].flatMap { (try? disk.list($0 + "/member/wal")) ?? [] }
        // The term file is written after the log, and shows that a member has run although its log is gone.
        let hasTermFile = (try? disk.list(root + "/member"))?.contains("term") == true
        return logs.contains { $0.hasSuffix(".wal") } || hasTermFile || isEtcd(root, disk)
    }

    private let disk: any Disk
    private let lock: DiskFile

    /// Creates missing directories, checks the existing ones and takes the lock. The log and the backend create
    /// `wal` and `db` themselves.
    ///
    /// - Throws: `.held` when another process has the lock; `.etcd` for a data directory of etcd;
    ///   `.incomplete` after an interrupted restore.
    package init(root: String, disk: any Disk) throws(DiskError) {
        self.root = root
        self.disk = disk
        try disk.createDirectory(root)
        try disk.createDirectory(root + "/member")
        if Self.isEtcd(root, disk) { throw DiskError(.open, path: root, .etcd) }
        lock = try disk.lock(root + "/member/lock")
        do throws(DiskError) {
            guard try !disk.list(root + "/member").contains(Self.restoreMarker) else {
                throw DiskError(.open, path: root, .incomplete)
            }
            try disk.createDirectory(root + "/member/snap")
            try disk.synchronizeDirectory(root + "/member")
            try disk.synchronizeDirectory(root)
        } catch {
            try? disk.close(lock)
            throw error
        }
    }

    /// etcd's database is `member/snap/db`. etcd also leaves an empty one when it fails to start on our directory.
    package static func isEtcd(_ root: String, _ disk: any Disk) -> Bool {
        (try? disk.list(root + "/member/snap"))?.contains("db") == true
            && (try? disk.list(root + "/member"))?.contains("db") == false
    }

    private static let restoreMarker = "restoring"

    /// Prevents the directory from being opened until `endRestore`, even after a crash.
    package func beginRestore() throws(DiskError) {
        try disk.close(disk.open(member + "/" + Self.restoreMarker, .createNew))
        try disk.synchronizeDirectory(member)
    }

    /// Ends a restore. Everything in the directory must be complete and durable.
    package func endRestore() throws(DiskError) {
        try disk.synchronizeDirectory(member)
        try disk.remove(member + "/" + Self.restoreMarker)
        try disk.synchronizeDirectory(member)
        try disk.synchronizeDirectory(root)
    }

    /// Releases the lock. The log and the backend must be closed first.
    package func close() throws(DiskError) {
        try disk.close(lock)
    }
}

/// Numbers in the names of files.
package enum SortableNumber {
    /// 16 hexadecimal digits, so that names sort like their numbers.
    package static func text(_ number: UInt64) -> String {
        let digits = String(number, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }
}
