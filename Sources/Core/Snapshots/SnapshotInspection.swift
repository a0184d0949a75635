// Checks the key-value pairs of a backup, one by one and against each other.

import MoonraftDisk
import MoonraftKVCodec
import MoonraftNode
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftText

/// Takes the pairs in the order of the file.
struct SnapshotInspection {
    let countsKeys: Bool
    var report = SnapshotReport()
    private var hash = BackendHash()
    private var keys: Set<[UInt8]> = []
    private var newest: Int64 = 0
    private var format: UInt32?

    init(countsKeys: Bool = true) { self.countsKeys = countsKeys }

    mutating func take(
        _ bucket: [UInt8], _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) throws(BackendFileError) {
        hash.add(bucket: bucket, key: key, value: value)
        try check(String(decoding: bucket, as: UTF8.self), key, value)
    }

    /// Checks a pair that does not count for the hash in this form.
    mutating func check(
        _ name: String, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) throws(BackendFileError) {
        switch name {
        case BackendBucket.key.name: try takeRecord(key, value)
        case BackendBucket.meta.name:
            if key.elementsEqual(Backend.formatKey.utf8), value.count == 4 {
                format = value.reduce(0) { $0 << 8 | UInt32($1) }
            }
            if key.elementsEqual(StateKey.importing.utf8), ImportState(stored: value)?.isOpen != true {
                throw BackendFileError(
                    "bucket meta", "was saved while data was being imported from etcd, so it is incomplete")
            }
            guard report.meta.read(key, value) else { throw Self.fault(name, key) }
        default:
            guard let kind = StateBucket(rawValue: name) else { return }
            guard StoredState.isSound(kind, key, value) else { throw Self.fault(name, key) }
        }
    }

    private static func fault(_ bucket: String, _ key: UnsafeRawBufferPointer) -> BackendFileError {
        BackendFileError(
            "bucket \(bucket), key 0x\(Hex.encode(Array(key.prefix(32))))", "the value is not valid in this version")
    }

    /// A record is an encoded KeyValue. It must meet the same rules as when the store restores it.
    private mutating func takeRecord(
        _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) throws(BackendFileError) {
        guard let revision = RevisionKey(key), revision.main > 0, revision.sub >= 0 else {
            throw BackendFileError(
                "bucket key, record \(report.records)", "the key of \(key.count) bytes is not a revision")
        }
        let place = "bucket key, revision \(revision.main)_\(revision.sub)"
        guard let view = try? KeyValueView(value) else {
            throw BackendFileError(place, "the record cannot be decoded")
        }
        guard view.key.count > 0 else { throw BackendFileError(place, "the record has no key") }
        if revision.isTombstone {
            if countsKeys { keys.remove([UInt8](view.key)) }
        } else {
            guard view.modRevision == revision.main, view.version > 0, view.createRevision > 0,
                view.createRevision <= view.modRevision
            else {
                throw BackendFileError(
                    place,
                    "the record has version \(view.version), create revision \(view.createRevision) and modify "
                        + "revision \(view.modRevision)")
            }
            if countsKeys { keys.insert([UInt8](view.key)) }
        }
        // The page walk has checked that keys ascend, and keys sort like revisions.
        newest = revision.main
        report.records += 1
    }

    /// Checks what must hold between the buckets, and returns the report.
    mutating func finish(
        dataBytes: UInt64, hasDigest: Bool
    ) throws(BackendFileError) -> SnapshotReport {
        try checkOwnMeta()
        try checkRevisions()
        report.hash = hash.finish()
        report.version = ProductVersion.storage
        return finished(dataBytes, hasDigest)
    }

    /// The same for a database in etcd's form.
    mutating func finish(
        _ contents: EtcdContents, dataBytes: UInt64, hasDigest: Bool
    ) throws(BackendFileError) -> SnapshotReport {
        if contents.isOwn { try checkOwnMeta() }
        report.meta = contents.meta
        try checkRevisions()
        report.hash = contents.hash
        report.version = contents.isOwn ? ProductVersion.storage : contents.storageVersion
        report.isFromEtcd = !contents.isOwn
        report.alarms = contents.alarms
        return finished(dataBytes, hasDigest)
    }

    private mutating func finished(_ dataBytes: UInt64, _ hasDigest: Bool) -> SnapshotReport {
        report.revision = report.meta.currentRevision
        report.totalKeys = keys.count
        report.totalBytes = dataBytes
        report.hasDigest = hasDigest
        return report
    }

    private func checkOwnMeta() throws(BackendFileError) {
        guard let format, Backend.formatVersions.contains(format) else {
            throw BackendFileError("file", StoredFormats.problem(ofDatabase: format))
        }
        guard report.meta.appliedIndex > 0 else {
            throw BackendFileError("bucket meta", "has no applied index")
        }
        guard ConfState(stored: report.meta.confState) != nil else {
            throw BackendFileError("bucket meta", "the membership cannot be read")
        }
    }

    private func checkRevisions() throws(BackendFileError) {
        let meta = report.meta
        guard meta.currentRevision >= max(1, newest) else {
            throw BackendFileError(
                "bucket meta", "the revision is \(meta.currentRevision), but a record has \(newest)")
        }
        guard meta.compactRevision <= meta.currentRevision else {
            throw BackendFileError(
                "bucket meta",
                "is compacted at \(meta.compactRevision), after its revision \(meta.currentRevision)")
        }
    }
}
