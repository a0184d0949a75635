// Reads the keys of a stopped node or of a backup, and every change since the last compaction.

import Glibc
import MoonraftDisk
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftStateMachine
import MoonraftStorage

/// One change of a revision.
package struct StoredChange: Equatable, Sendable {
    package var key: [UInt8]
    package var value: [UInt8]
    package var lease: Int64
    package var isDelete: Bool
}

/// A store that replays its history, revision by revision. Used by one thread.
///
/// It makes the same changes as the node did, so all revisions are the same. Therefore it only holds the index in memory
/// and reads the records from the database.
package final class StoredHistory {
    package enum Place { case oldest, newest }

    /// One revision with its changes.
    package typealias Step = (revision: Int64, changes: [StoredChange])

    package let store: MVCCStore
    /// Log entries that are missing here, because the node was not stopped cleanly.
    package let missingEntries: UInt64
    private let backend: Backend
    private let reader: LMDBRecordReader
    /// Locks the data directory.
    private let directory: DataDirectory?
    private let fatal: FatalHandler
    /// The next steps, the last one first. They are read from the database in batches of about ``portionBytes``.
    private var steps: [Step] = []
    private static let portionBytes = 4 << 20

    /// The result of HashKV at this revision; 0 is the newest.
    package func hash(revision: Int64) throws(MVCCError) -> (hash: UInt32, compactRevision: Int64, hashRevision: Int64)
    {
        try store.hash(revision: revision, reader: reader)
    }

    /// Opens the data directory of a stopped node, or a backup. Their keys do not change.
    ///
    /// - Parameter place: where the store begins: at the last compaction, or with all changes.
    package init(
        _ path: String, _ options: NodeOptions, at place: Place, fatal: @escaping FatalHandler
    ) throws(SnapshotError) {
        self.fatal = fatal
        do {
            if try Self.isDirectory(path) {
                guard try WAL.exists(disk: PosixDisk(), directory: path + "/member/wal") else {
                    throw SnapshotError("\"\(path)\" contains no member")
                }
                let directory = try DataDirectory(checking: path)
                backend = try Backend.forReading(directory, options.backend)
                missingEntries = try SnapshotSave.missingEntries(backend, directory, options.wal)
                self.directory = directory
            } else {
                backend = try Self.open(try BackupFile(path), options.backend)
                missingEntries = 0
                directory = nil
            }
            store = MVCCStore(configuration: options.store)
            reader = try LMDBRecordReader(backend, fatal: fatal)
            let metaReader = try backend.makeReader()
            try metaReader.renew()
            defer { metaReader.reset() }
            guard let meta = try metaReader.storedMeta() else {
                throw SnapshotError("\(path): bucket meta cannot be read")
            }
            let last = place == .newest ? meta.currentRevision : max(1, meta.compactRevision)
            try store.restore(
                reader: RecordsUpTo(last, reader), lastRevision: last, compactRevision: meta.compactRevision)
        } catch let error as SnapshotError {
            throw error
        } catch {
            var text = "\(error)"
            if let error = error as? DiskError, case .held = error.reason {
                text += "; stop the node, or name a backup (moonctl snapshot save FILE)"
            }
            throw SnapshotError(text)
        }
    }

    deinit { try? directory?.close() }

    /// The records up to a revision.
    private final class RecordsUpTo: RecordReader {
        private let last: Int64
        private let reader: LMDBRecordReader

        init(_ last: Int64, _ reader: LMDBRecordReader) {
            self.last = last
            self.reader = reader
        }

        func begin() { reader.begin() }
        func end() { reader.end() }
        func get(_ revision: Revision) -> UnsafeRawBufferPointer? { reader.get(revision) }
        func scan(from: Revision, _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer) -> Bool)
            throws(MVCCError)
        {
            try reader.scan(from: from) { revision, isTombstone, record in
                revision.main <= last && body(revision, isTombstone, record)
            }
        }
    }

    private static func isDirectory(_ path: String) throws(SnapshotError) -> Bool {
        var info = stat()
        guard stat(path, &info) == 0 else { throw SnapshotError("\(DiskError(.open, path: path, .system(errno)))") }
        return info.st_mode & S_IFMT == S_IFDIR
    }

    /// Opens a copy, because LMDB writes to the files that it opens. The copy has no name any more afterwards, so it
    /// disappears with this process.
    private static func open(_ backup: BackupFile, _ configuration: BackendConfiguration) throws -> Backend {
        try backup.checkDigest(isRequired: false)
        try DiskSpace.check(ScratchDirectory.usualParent, for: backup.dataBytes)
        let scratch = try ScratchDirectory(in: ScratchDirectory.usualParent)
        return try withExtendedLifetime(scratch) {
            try backup.openCopy(in: scratch.path, configuration, meta: try backup.inspect().meta)
        }
    }

    /// A reader for ``store``.
    package func makeReader() throws(BackendError) -> LMDBRecordReader { try LMDBRecordReader(backend, fatal: fatal) }

    // MARK: Steps

    /// The step after the present state; nil at the end.
    package var next: Step? {
        if steps.isEmpty { read() }
        return steps.last
    }

    /// Makes the changes of ``next``.
    package func advance() {
        guard let (revision, changes) = next else { return }
        steps.removeLast()
        store.beginBatch()
        store.begin(reader: reader)
        for change in changes {
            change.key.withUnsafeBytes { key in
                change.value.withUnsafeBytes { value in
                    if change.isDelete {
                        _ = store.deleteRange(key: key, rangeEnd: UnsafeRawBufferPointer(start: nil, count: 0))
                    } else {
                        _ = store.put(key: key, value: value, lease: change.lease)
                    }
                }
            }
        }
        _ = store.commit()
        store.endBatch()
        if store.currentRevision != revision {
            fatal("revision \(store.currentRevision) is missing in the history, or does nothing")
        }
        // The database has the same records.
        if steps.isEmpty, let pending = store.freezePending() { store.release(pending) }
    }

    /// Advances the store to the state after a revision. It never goes back.
    package func advance(to revision: Int64) {
        while let next, next.revision <= revision { advance() }
    }

    private func read() {
        var bytes = 0
        reader.begin()
        defer { reader.end() }
        let start = Revision(main: store.currentRevision + 1, sub: 0)
        let scanned: Void? = try? reader.scan(from: start) { revision, isTombstone, record in
            // The restore has checked the older records only.
            guard let view = try? KeyValueView(record) else { fatal("revision \(revision.main) cannot be read") }
            let isNew = steps.last?.revision != revision.main
            if isNew && bytes > Self.portionBytes { return false }
            bytes += record.count
            if isNew { steps.append((revision.main, [])) }
            steps[steps.count - 1].changes.append(
                StoredChange(
                    key: [UInt8](view.key), value: [UInt8](view.value), lease: view.lease, isDelete: isTombstone))
            return true
        }
        if scanned == nil { fatal("the history is damaged after revision \(steps.last?.revision ?? start.main - 1)") }
        steps.reverse()
    }
}
