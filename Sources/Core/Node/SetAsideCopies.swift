import FoundationEssentials
import Glibc
import MoonraftDisk
import MoonraftStateMachine
import MoonraftStorage

/// The earlier copies that ``RemovedMember`` has set aside. One is deleted once an intact member has all of its entries.
/// The latest copy always stays, and so does every copy that cannot show what it holds.
struct SetAsideCopies: Sendable {
    private let options: NodeOptions
    private let clusterID: UInt64

    init(_ options: NodeOptions, clusterID: UInt64) {
        self.options = options
        self.clusterID = clusterID
    }

    var paths: [String] {
        let numbers = (try? RemovedMember.numbersOfCopies(in: options.dataDirectory)) ?? []
        return numbers.map { "\(options.dataDirectory)/\(RemovedMember.asideName).\($0)" }
    }

    /// Reads the files of a copy, which can take long.
    ///
    /// - Parameter present: what this member holds, verified and durable.
    /// - Returns: whether the copy was deleted.
    func remove(_ path: String, ifContainedIn present: LineageSummary) -> Bool {
        guard let copy = try? summary(of: path), present.contains(copy) else { return false }
        let trash = options.dataDirectory + "/" + RemovedMember.trashName
        try? FileManager.default.removeItem(atPath: trash)
        guard (try? PosixDisk().rename(path, to: trash)) != nil else { return false }
        try? FileManager.default.removeItem(atPath: trash)
        return true
    }

    /// Nil for a copy of another cluster, and for one with a database that a repair has replaced.
    private func summary(of path: String) throws -> LineageSummary? {
        try StoredFormats.check(member: path)
        let disk = PosixDisk()
        guard try WALTermFile(disk: disk, directory: path).metadata?.clusterID == clusterID,
            try !disk.list(path).contains(where: { $0.hasSuffix(".mdb") }),
            FileManager.default.fileExists(atPath: BackendFiles.data(path + "/db")),
            let meta = try Backend(path: path + "/db", configuration: options.backend, checksRecords: false)
                .committedMeta()
        else { return nil }
        var summary = LineageSummary()
        summary.identity = meta.lineage
        summary.termStarts = meta.termStarts
        summary.appliedIndex = meta.appliedIndex
        summary.appliedTerm = meta.appliedTerm
        guard try WAL.exists(disk: disk, directory: path + "/wal") else { return summary }
        // The log may have acknowledged entries that the database lacks.
        let (wal, _) = try WAL.open(
            disk: disk, directory: path + "/wal", replayFrom: 0, mayCut: { $0.cause == .tornWrite }, step: { _ in })
        summary.lastIndex = wal.lastIndex
        summary.lastTerm = wal.lastTerm
        try wal.close()
        return summary
    }
}

/// The databases that repairs have replaced. A damaged file may still hold what no other member has, so it goes only when
/// an intact copy has arrived, or is on its way and needs the room.
struct DamagedDatabases: Sendable {
    /// The database that was replaced last.
    let latest: String
    /// The one before it, if the member found new damage at a start and has not met an intact leader since.
    private let previous: String
    private let database: String

    init(_ directory: DataDirectory) {
        latest = directory.damagedDatabase
        previous = directory.member + "/damaged.previous.mdb"
        database = directory.database
    }

    /// Moves away a database that cannot be opened.
    func setAsideAtStart() throws {
        guard FileManager.default.fileExists(atPath: previous) else {
            if FileManager.default.fileExists(atPath: latest) { try PosixDisk().rename(latest, to: previous) }
            return try Backend.setAside(directory: database, as: latest)
        }
        // No repair has begun since the last time, so this is the empty database that stood in for `latest`.
        try Backend.setAside(directory: database, as: latest + ".empty")
        unlink(latest + ".empty")
    }

    /// Deletes what a snapshot makes unnecessary.
    ///
    /// - Parameter liveBytes: the size of the damaged database that is still in place; nil if that is `latest` already.
    func makeRoom(liveBytes: UInt64?) {
        unlink(previous)
        if let liveBytes, (try? DiskSpace.check(database, for: liveBytes)) == nil { unlink(latest) }
    }
}
