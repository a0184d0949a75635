import Glibc
import MoonraftBase
import MoonraftCryptography
import MoonraftDisk
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftModuleKit
import MoonraftRaftCore
import MoonraftSnapshots
import MoonraftStateMachine
import MoonraftStorage
import MoonraftText
import MoonraftUpgrade
import MoonraftWire

/// A base backup in a temporary directory, with a state machine that applies later entries to it. Used by one thread.
final class ReplayedState {
    /// Applied entries go to the database when their commands have this size.
    private static let commitBytes = 32 << 20
    private static let compactionKeys = 10_000

    let machine: StateMachine
    /// The revision at which ``keys(withPrefix:matching:_:)`` reads; nil for the newest.
    var earlierRevision: Int64?

    /// Nil if the backup has been renamed, or was saved by hand.
    let base: BackupName?
    /// The last entry in that backup.
    let baseIndex: LogIndex
    /// The last entry after which the state had the hash that the cluster recorded.
    var comparedIndex: LogIndex?

    /// Called before an entry that compacts the history.
    var beforeCompaction: (() throws(ArchiveError) -> Void)?

    private let scratch: ScratchDirectory
    private let backend: Backend
    let reader: LMDBRecordReader
    private var uncommittedBytes = 0
    private var committedKeys = 0

    /// Reads and checks a backup.
    init(_ name: String, in store: any ObjectStore, _ options: ArchiveReader.Options) throws {
        base = BackupName(name)
        scratch = try ScratchDirectory(in: options.scratchParent ?? ScratchDirectory.usualParent)
        let path = "\(scratch.path)/backup"
        try Self.download(name, from: store, to: path, options)
        do {
            backend = try Self.open(path, in: scratch, options)
        } catch let error as SnapshotError {
            throw ArchiveError(error.description.replacing(path, with: "\(store.location)/\(name)"), kind: .damaged)
        }
        reader = try LMDBRecordReader(backend, fatal: options.fatal)
        var configuration = StateMachineConfiguration()
        configuration.quotaBytes = -1
        configuration.translateEarlierEntry = EarlierEntries.translate
        machine = StateMachine(
            store: MVCCStore(configuration: options.storage.store), reader: reader, configuration: configuration)
        let state = try backend.makeReader()
        try state.renew()
        defer { state.reset() }
        try machine.restore(from: BackendStateReader(reader: state, fatal: options.fatal))
        baseIndex = machine.appliedIndex
    }

    private static func download(
        _ name: String, from store: any ObjectStore, to path: String, _ options: ArchiveReader.Options
    ) throws {
        var file = try FileReplacement(of: path, suffix: DirectoryStore.unfinished, on: PosixDisk())
        defer { file.discard() }
        try store.read(name, with: options.identities) { try file.append($0) }
        try file.commit(syncing: .nothing)
    }

    private static func open(_ path: String, in scratch: ScratchDirectory, _ options: ArchiveReader.Options) throws
        -> Backend
    {
        let file = try BackupFile(path, progress: options.progress)
        try file.checkDigest()
        let report = try file.inspect(countsKeys: false)
        var configuration = options.storage.backend
        configuration.mapBytes += 2 * report.totalBytes
        guard report.importSize == nil else {
            return try file.openCopy(in: scratch.path, configuration, meta: report.meta)
        }
        // Without its digest, the file is a database.
        guard truncate(path, off_t(file.dataBytes)) == 0 else { throw DiskError(.write, path: path, .system(errno)) }
        try PosixDisk().rename(path, to: BackendFiles.data(scratch.path))
        try file.migrate(in: scratch.path, configuration)
        return try Backend(path: scratch.path, configuration: configuration, checksRecords: false)
    }

    // MARK: Applying

    /// Applies an entry in memory. It must follow the last one.
    func apply(_ entry: Entry) throws(ArchiveError) {
        guard entry.index == machine.appliedIndex + 1, entry.term >= machine.appliedTerm else {
            throw ArchiveError(
                "entry \(entry.index) of term \(entry.term) does not follow entry \(machine.appliedIndex) of term "
                    + "\(machine.appliedTerm)")
        }
        if entry.kind == .normal, Command.kind(of: entry.data) == .compact { try beforeCompaction?() }
        machine.store.beginBatch()
        let result = machine.replay(entry)
        machine.store.endBatch()
        uncommittedBytes += entry.data.count + (result.events?.bytes.count ?? 0)
        if case .featureLevelUnsupported(let level) = result.effect {
            throw ArchiveError(UnsupportedFeatureLevel(level).description)
        }
    }

    /// An entry of a copy of etcd can have several revisions. If `revision` is one of them, this applies what leads to it.
    func approach(_ revision: Int64, with entry: Entry) {
        guard entry.kind == .normal, entry.index == machine.appliedIndex + 1 else { return }
        machine.store.beginBatch()
        machine.importPart(of: entry.data, through: revision)
        machine.store.endBatch()
    }

    func commitIfLarge() throws {
        if uncommittedBytes >= Self.commitBytes { try commit() }
    }

    /// Completes the compactions, and writes all that is applied to the database.
    func commit() throws {
        var isCompacting = true
        while isCompacting {
            isCompacting = machine.compactionStep(maxKeys: Self.compactionKeys)
            guard !isCompacting || machine.pendingDeletions >= Self.compactionKeys, let pending = machine.freeze()
            else {
                continue
            }
            try backend.update {
                transaction throws(BackendError) in try transaction.write(pending)
            }
            if let records = pending.records { machine.store.release(records) }
        }
        uncommittedBytes = 0
        committedKeys = keyCount
    }

    // MARK: Results

    var revision: Int64 { earlierRevision ?? machine.store.currentRevision }

    var keyCount: Int { machine.store.statistics.keys }

    /// Whose data this is.
    var origin: String {
        let cluster = base.map { "cluster \($0.cluster.hexadecimal), history \($0.timelineID.hexadecimal)" }
        let names = machine.members.map(\.name).filter { !$0.isEmpty }.sorted()
        return (cluster ?? "an unknown cluster") + (names.isEmpty ? "" : " (\(names.joined(separator: ", ")))")
    }

    /// The revision, and the second of the last write if it is known.
    var description: String {
        let second = machine.times.seconds(of: revision)?.upperBound
        return "revision \(revision)" + (second.map { ", written at \(RestorePoint.time($0))" } ?? "")
    }

    /// The database as of the last commit. `SnapshotRestore` may move its file away.
    func checkedDatabase() throws -> SnapshotRestore.CheckedDatabase {
        var report = SnapshotReport()
        guard let meta = try backend.committedMeta() else { throw ArchiveError("bucket meta cannot be read") }
        report.meta = meta
        report.totalKeys = committedKeys
        report.totalBytes = try backend.sizes().allocatedBytes
        return SnapshotRestore.CheckedDatabase(path: BackendFiles.data(scratch.path), report: report)
    }

    /// Writes a backup file, and returns the length of the copy in it.
    func save(to path: String, as format: BackendCopyFormat) throws -> UInt64 {
        try SnapshotSave.write(backend, to: path, format, for: [])
    }

    /// Passes on the keys with a prefix, as the pieces of a `RangeResponse`.
    func keys(
        withPrefix prefix: [UInt8], matching patterns: KeyPatterns = KeyPatterns(), _ consume: ([UInt8]) throws -> Void
    ) throws {
        let (key, end) = prefix.isEmpty ? ([0], [0]) : (prefix, KeyRange.prefixEnd(prefix))
        let cursor = try key.withUnsafeBytes { key in
            try end.withUnsafeBytes { end in
                var query = RangeQuery(key: key, rangeEnd: end)
                query.revision = revision
                return try RangeCursor(query, in: machine.store)
            }
        }
        var start = Etcdserverpb_RangeResponse()
        start.header.clusterID = base?.cluster ?? 0
        start.header.revision = revision
        try consume(start.encoded)
        var writer = ByteWriter()
        while !cursor.isAtEnd {
            try cursor.read(upTo: 1 << 20, reader: reader, into: &writer)
            var piece = try Etcdserverpb_RangeResponse(serializedBytes: exchange(&writer.bytes, with: []))
            piece.kvs.removeAll { !patterns.selects($0.key) }
            try consume(piece.encoded)
        }
    }
}
