// Reads a database of etcd 3.4 to 3.7 as if it were one of ours (differences: EtcdBuckets.swift).

import CMoonraftSupport
import FoundationEssentials
import MoonraftBolt
import MoonraftDisk
import MoonraftKVCodec
import MoonraftNode
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftUpgrade

/// What an import finds apart from the pairs.
struct EtcdContents {
    /// Our own `meta` for these pairs. Members and applied index are those of the old cluster.
    var meta = StoredMeta()
    /// CRC32C over all buckets, as `etcdutl snapshot status` shows it.
    var hash: UInt32 = 0
    /// The version of etcd's storage, which etcd writes since 3.6; otherwise empty.
    var storageVersion = ""
    /// Whether we wrote the file, and etcd has not run on it since.
    var isOwn = false
    /// Active in the old cluster. A new one has none.
    var alarms: [Alarm] = []
}

/// One pass through a file. Used by one thread.
final class EtcdImport {
    typealias Pair = (BackendBucket, UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(BackendFileError) -> Void

    /// Our own `meta` has some ten short pairs, the named records, and the states of timers.
    private static let maxOwnMetaBytes = 64 << 20

    private static let maxAlarms = 1024

    private let file: BoltFile
    private let body: Pair
    private var contents = EtcdContents()
    private var name: [UInt8] = []
    private var place: (bucket: BackendBucket, isOwn: Bool)?
    /// The pairs of bucket `moonraft`, until it is known whether they are still valid.
    private var ownMeta: [(key: [UInt8], value: [UInt8])] = []
    private var ownMetaBytes = 0
    private var newest: Int64 = 0
    /// A running etcd stores the version of its cluster. Our files have none.
    private var hasClusterVersion = false

    /// Yields all pairs that a new cluster keeps: records in ascending order, and no members and alarms.
    ///
    /// - Throws: the first error. Do not use the pairs that were yielded before it.
    static func read(_ file: BoltFile, _ body: @escaping Pair) throws(BackendFileError) -> EtcdContents {
        try EtcdImport(file, body).run()
    }

    private init(_ file: BoltFile, _ body: @escaping Pair) {
        self.file = file
        self.body = body
    }

    private func run() throws(BackendFileError) -> EtcdContents {
        var hasRecords = false
        try file.walk { bucket throws(BackendFileError) in
            try finishOwnMeta()
            name = bucket
            place = EtcdBuckets.bucket(named: bucket)
            hasRecords = hasRecords || place?.bucket == .key
            contents.hash = moonraft_crc32c(contents.hash, bucket, bucket.count)
        } pair: { key, value throws(BackendFileError) in
            contents.hash = moonraft_crc32c(contents.hash, key.baseAddress, key.count)
            contents.hash = moonraft_crc32c(contents.hash, value.baseAddress, value.count)
            try take(key, value)
        }
        try finishOwnMeta()
        guard hasRecords else {
            throw BackendFileError("file", "is a bbolt database, but has no bucket \"key\": it is not one of etcd")
        }
        contents.meta.currentRevision = max(contents.meta.currentRevision, newest, contents.meta.compactRevision)
        return contents
    }

    private func take(
        _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) throws(BackendFileError) {
        guard let place else {
            if name.elementsEqual(EtcdBuckets.ownMeta.utf8) { try keepOwnMeta(key, value) }
            return
        }
        if place.isOwn {
            if contents.isOwn { try body(place.bucket, key, value) }
            return
        }
        switch place.bucket {
        case .alarm:
            // etcd cannot have many, because only its members have alarms.
            if contents.alarms.count < Self.maxAlarms, let alarm = try? Alarm(key) { contents.alarms.append(alarm) }
        case .cluster:
            if key.elementsEqual(StateKey.clusterVersion.utf8) { hasClusterVersion = true }
        case .members, .membersRemoved, .plugins: break
        case .key:
            newest = RevisionKey(key)?.main ?? newest
            // `etcdutl snapshot restore --bump-revision` marks the new revision with a record without content.
            if !value.isEmpty { try body(.key, key, value) }
        case .authRoles: try pass(.authRoles, key, EtcdRecords.role(value))
        case .authUsers: try pass(.authUsers, key, EtcdRecords.user(value))
        case .auth:
            // 0 stands for a revision that was never set.
            if !value.allSatisfy({ $0 == 0 }) { try body(.auth, key, value) }
        case .lease: try body(.lease, key, value)
        case .meta:
            if key.elementsEqual("storageVersion".utf8) {
                contents.storageVersion = String(decoding: value.prefix(32), as: UTF8.self)
            }
            guard contents.meta.read(key, value) else {
                throw BackendFileError(
                    "bucket meta, \(String(decoding: key.prefix(32), as: UTF8.self))", "the value is malformed")
            }
        }
    }

    private func pass(
        _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ value: [UInt8]?
    ) throws(BackendFileError) {
        let entry = "bucket \(bucket.name), \(String(decoding: key.prefix(64), as: UTF8.self))"
        guard key.count <= AuthState.maxNameBytes else {
            throw BackendFileError(entry, "the name is longer than \(AuthState.maxNameBytes) bytes")
        }
        guard let value else { throw BackendFileError(entry, "cannot be decoded") }
        try value.withRawBytes { value throws(BackendFileError) in try body(bucket, key, value) }
    }

    // MARK: Files that we wrote

    private func keepOwnMeta(
        _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) throws(BackendFileError) {
        ownMetaBytes += key.count + value.count
        guard ownMetaBytes <= Self.maxOwnMetaBytes else {
            throw BackendFileError("bucket \(EtcdBuckets.ownMeta)", "is longer than \(Self.maxOwnMetaBytes) bytes")
        }
        ownMeta.append(([UInt8](key), [UInt8](value)))
    }

    /// Uses our own `meta` if etcd has not run on the file since.
    private func finishOwnMeta() throws(BackendFileError) {
        if ownMeta.isEmpty { return }
        defer { ownMeta = [] }
        let version = ownMeta.first { $0.key.elementsEqual(Backend.formatKey.utf8) }?.value ?? []
        let format = version.reduce(0) { $0 &<< 8 | UInt32($1) }
        if (1..<Backend.formatVersion).contains(format) { ownMeta = try MigratedMeta(ownMeta, format: format).pairs }
        var meta = StoredMeta()
        for (key, value) in ownMeta {
            let isSound = key.withUnsafeBytes { key in value.withUnsafeBytes { meta.read(key, $0) } }
            guard isSound else {
                throw BackendFileError("bucket \(EtcdBuckets.ownMeta)", "a value is malformed")
            }
        }
        contents.isOwn = !hasClusterVersion && meta.appliedIndex > 0
        guard contents.isOwn else { return }
        // `etcdutl snapshot restore` changes these, and keeps the rest.
        meta.appliedIndex = contents.meta.appliedIndex
        meta.appliedTerm = contents.meta.appliedTerm
        meta.scheduledCompactRevision = max(meta.scheduledCompactRevision, contents.meta.scheduledCompactRevision)
        contents.meta = meta
        for (key, value) in ownMeta {
            try key.withRawBytes { key throws(BackendFileError) in
                try value.withRawBytes { value throws(BackendFileError) in try body(.meta, key, value) }
            }
        }
    }
}

/// Checks, before anything is written, that a member can hold etcd's data and continue to accept writes.
package struct ImportCapacity {
    private let size: ImportSize
    private let logBytes: UInt64
    private let keyCount: Int

    /// Nil for a file that Moonraft wrote. Its data has had this size before, and nothing may delay a recovery.
    package init?(_ report: SnapshotReport, _ member: NewMember) {
        guard report.isFromEtcd, var size = report.importSize else { return nil }
        for entry in member.entries { size.add(keyBytes: RevisionKey.byteCount, valueBytes: entry.command.count) }
        self.size = size
        keyCount = report.totalKeys
        logBytes = member.entries.reduce(0) { $0 + UInt64($1.command.count) }
    }

    /// - Throws: everything that is missing, so the operator needs only one more attempt.
    package func check(quota: Int64, in directory: String, _ wal: WALConfiguration) throws(SnapshotError) {
        let shortages = [shortage(ofQuota: quota), shortage(onDiskOf: directory, wal)].compactMap { $0 }
        if !shortages.isEmpty { throw SnapshotError(shortages.joined(separator: ". Also, ")) }
    }

    /// - Parameter quota: zero or less for none.
    /// - Returns: what is missing and what to set; nil if the quota is enough.
    private func shortage(ofQuota quota: Int64) -> String? { quota > 0 ? size.shortage(ofQuota: UInt64(quota)) : nil }

    /// - Parameter directory: where the data directory will be. It need not exist.
    /// - Returns: what is missing; nil if the disk has room.
    private func shortage(onDiskOf directory: String, _ wal: WALConfiguration) -> String? {
        // LMDB copies the pages that it changes, and the log has a spare segment.
        let database = size.bytes + size.bytes / 16
        let log = logBytes + 2 * UInt64(wal.segmentBytes)
        let reserve = DiskBudget(wal).bytesToAcceptWrites(databaseBytes: Int64(clamping: database), keyCount: keyCount)
        let needed = database + log + UInt64(reserve)
        var existing = URL(fileURLWithPath: directory).standardized
        while existing.path != "/", !FileManager.default.fileExists(atPath: existing.path) {
            existing.deleteLastPathComponent()
        }
        let free = DiskSpace.freeBytes(existing.path)
        if needed <= free { return nil }
        return """
            the disk needs \(needed) free bytes, but has \(free): \(database) for the database, \(log) for the \
            log (twice storage.wal-segment-size), and \(reserve) in reserve
            """
    }
}
