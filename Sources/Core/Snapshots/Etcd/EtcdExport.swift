// Writes the backend as a database of etcd (format: Server/Bolt), from which etcd starts with the same keys, revisions, versions, leases,
// users and roles.

import MoonraftBolt
import MoonraftDisk
import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage

/// One pass over the commit that a reader has pinned.
final class EtcdExport {
    /// A pass calls `step` after about this many bytes of records.
    private static let stepBytes = 1 << 20

    private let reader: BackendReader
    private let step: () throws(DiskError) -> Void
    private let onlyMeasures: Bool
    private var writer: BoltWriter
    private var meta = StoredMeta()
    private var leaseClock: Int64 = 0
    /// The main revision of the newest record.
    private var newest: Int64 = 0
    private var hasAuthors = false
    private var bytesInStep = 0

    /// - Parameters:
    ///   - output: nil to verify the records and to measure the file, which need not decompress them.
    ///   - step: may block, or end the export.
    init(_ reader: BackendReader, output: BoltWriter.Output?, step: @escaping () throws(DiskError) -> Void) {
        self.reader = reader
        self.step = step
        onlyMeasures = output == nil
        writer = BoltWriter(output: output)
    }

    /// - Returns: the length of the file, and its first pages.
    @discardableResult
    func run() throws(BackendError) -> (byteCount: UInt64, firstPages: [UInt8]) {
        guard let stored = try reader.storedMeta() else {
            throw .corrupt(path: "meta", detail: "a value is malformed")
        }
        meta = stored
        try Array(StateKey.leaseClock.utf8).withRawBytes { key throws(BackendError) in
            let clock = try reader.get(.meta, key: key)?.reduce(0 as UInt64) { $0 << 8 | UInt64($1) }
            leaseClock = Int64(clamping: clock ?? 0)
        }
        for bucket in BackendBucket.allCases where EtcdBuckets.isEtcds(bucket) {
            if bucket == .meta { try writeMeta() } else { try copy(bucket) }
            try end(bucket.name)
        }
        try copy(.meta, unchanged: true)
        try end(EtcdBuckets.ownMeta)
        if hasAuthors { try writeAuthors() }
        for bucket in BackendBucket.allCases where !EtcdBuckets.isEtcds(bucket) {
            try copy(bucket, unchanged: true)
            try end("\(EtcdBuckets.ownMeta).\(bucket.name)")
        }
        return try onDisk { writer throws(DiskError) in (try writer.finish(), writer.firstPages) }
    }

    private func end(_ name: String) throws(BackendError) {
        try onDisk { writer throws(DiskError) in try writer.endBucket(name) }
    }

    private func copy(_ bucket: BackendBucket, unchanged: Bool = false) throws(BackendError) {
        var failure: DiskError?
        var isSound = true
        try reader.scan(bucket, decompresses: !onlyMeasures) { key, value in
            do throws(DiskError) {
                try advance(by: key.count + value.count)
                if !unchanged {
                    isSound = try put(bucket, key, value)
                } else {
                    try writer.put(key: key, value: value)
                }
            } catch {
                failure = error
            }
            return isSound && failure == nil
        }
        if let failure { throw .disk(failure) }
        if !isSound { throw .corrupt(path: "bucket \(bucket.name)", detail: "a value is malformed") }
    }

    private func advance(by bytes: Int) throws(DiskError) {
        bytesInStep += bytes
        guard bytesInStep >= Self.stepBytes else { return }
        bytesInStep = 0
        try step()
    }

    private func writeAuthors() throws(BackendError) {
        var value = ByteWriter(capacity: 2 * EtcdAuthors.valueBytes)
        var count: UInt64 = 0
        var failure: DiskError?
        func flush() throws(DiskError) {
            count += 1
            try withUnsafeBytes(of: count.bigEndian, Array.init).withRawBytes { key throws(DiskError) in
                try value.bytes.withRawBytes { value throws(DiskError) in try writer.put(key: key, value: value) }
            }
            value.bytes.removeAll(keepingCapacity: true)
        }
        try reader.scan(.key, decompresses: false) { key, record in
            do throws(DiskError) {
                try advance(by: key.count + record.count)
                guard !reader.author.isEmpty, let revision = RevisionKey(key) else { return true }
                if value.count >= EtcdAuthors.valueBytes { try flush() }
                EtcdAuthors.append(reader.author, of: revision, to: &value)
            } catch {
                failure = error
            }
            return failure == nil
        }
        if let failure { throw .disk(failure) }
        do throws(DiskError) { try flush() } catch { throw .disk(error) }
        try end(EtcdAuthors.bucket)
    }

    /// Returns false when the value is malformed.
    private func put(
        _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) throws(DiskError) -> Bool {
        var changed: [UInt8]?
        switch bucket {
        case .key:
            newest = RevisionKey(key)?.main ?? newest
            hasAuthors = hasAuthors || !reader.author.isEmpty
            if onlyMeasures {
                try writer.measure(key: key, valueBytes: reader.plainLength(of: value))
            } else {
                try writer.put(key: key, value: value)
            }
            return true
        case .cluster where key.elementsEqual(StateKey.clusterVersion.utf8): return true
        // etcd does not know our own types, and could not clear them.
        case .alarm where (try? Alarm(key)).map { $0.type != $0.type.onTheWire } == true: return true
        case .lease: changed = EtcdRecords.lease(value, clock: leaseClock)
        // Older versions of etcd 3.5 need the options of a user, field 4. An empty message does not change those that exist.
        case .authUsers: changed = [UInt8](value) + [0x22, 0]
        case .members: changed = (try? Member(value)).map(EtcdBuckets.json)
        default: changed = [UInt8](value)
        }
        guard let changed else { return false }
        try changed.withRawBytes { value throws(DiskError) in try writer.put(key: key, value: value) }
        return true
    }

    private func writeMeta() throws(BackendError) {
        var written = StoredMeta()
        written.appliedIndex = meta.appliedIndex
        written.appliedTerm = meta.appliedTerm
        written.scheduledCompactRevision = meta.scheduledCompactRevision
        written.finishedCompactRevision = meta.finishedCompactRevision
        if meta.currentRevision > max(newest, meta.finishedCompactRevision) {
            // All newer records have been compacted, or a restore has raised the revision. etcd 3.5.1 then knows the
            // revision only from a compaction that is complete.
            written.scheduledCompactRevision = max(meta.scheduledCompactRevision, meta.currentRevision)
            written.finishedCompactRevision = written.scheduledCompactRevision
        }
        written.confState = EtcdBuckets.json(ConfState(stored: meta.confState) ?? ConfState())
        let pairs = written.changes.filter { $0.key != Array(StateKey.currentRevision.utf8) }
            .compactMap { change in change.value.map { (change.key, $0) } }
            .sorted { $0.0.lexicographicallyPrecedes($1.0) }
        for (key, value) in pairs {
            try onDisk { writer throws(DiskError) in
                try key.withRawBytes { key throws(DiskError) in
                    try value.withRawBytes { value throws(DiskError) in try writer.put(key: key, value: value) }
                }
            }
        }
    }

    private func onDisk<Result>(
        _ body: (inout BoltWriter) throws(DiskError) -> Result
    ) throws(BackendError) -> Result {
        do throws(DiskError) { return try body(&writer) } catch { throw .disk(error) }
    }
}
