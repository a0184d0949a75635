import CMoonraftSupport
import Moonraft
import MoonraftDisk
import MoonraftKVCodec
import MoonraftWire
import NIOPosix

/// The HashKV of a cluster that has exactly the records of a snapshot.
///
/// etcd could compute it as well, but would have to read all its records for that while its clients wait for the same
/// disk.
struct SnapshotHash {
    private let summary: SourceSnapshot.Summary
    private var value: UInt32
    /// The newest change of the keys that have changed since the last complete compaction, by the hash of the key: twice
    /// its revision, and one more if the key was deleted.
    private var changed: [Int: Int64] = [:]
    private var hasLiveKeys = false

    /// Reads the whole snapshot if etcd has ever compacted its history.
    ///
    /// - Parameter last: the revision of the last record that will be added.
    init(_ snapshot: SourceSnapshot, _ summary: SourceSnapshot.Summary, through last: Int64 = .max)
        throws(BackendFileError)
    {
        self.summary = summary
        value = Array("key".utf8).withUnsafeBytes { moonraft_crc32c(0, $0.baseAddress, $0.count) }
        guard summary.compactRevision > 0 else { return }
        try snapshot.forEachRecord { revision, _, record throws(BackendFileError) in
            guard revision.main > summary.finishedCompactRevision, revision.main <= last, let key = Self.key(record)
            else { return }
            changed[key] = revision.main << 1 | (revision.isTombstone ? 1 : 0)
        }
        hasLiveKeys = changed.values.contains { $0 & 1 == 0 }
    }

    /// etcd's hash without the record that marks a raised revision, which Moonraft never has. Only a snapshot shows that record.
    ///
    /// - Returns: nil if a compaction has come between.
    static func ofKeys(in etcd: ClusterChannel, _ pace: Pace, reported: Etcdserverpb_HashKVResponse, at revision: Int64)
        async throws -> UInt32?
    {
        let snapshot = try await SourceSnapshot.fetch(etcd, pace)
        return try await NIOThreadPool.singleton.runIfActive {
            guard try snapshot.raisedRevision() != nil else { return reported.hash }
            let summary = try snapshot.summary()
            guard summary.compactRevision == reported.compactRevision else { return nil }
            return try of(snapshot, summary, at: revision)
        }
    }

    /// The hash at an earlier revision; nil if the snapshot has none for it.
    static func of(_ snapshot: SourceSnapshot, _ summary: SourceSnapshot.Summary, at last: Int64)
        throws(BackendFileError) -> UInt32?
    {
        var hash = try SnapshotHash(snapshot, summary, through: last)
        var newest = summary.compactRevision
        try snapshot.forEachRecord { revision, key, record in
            newest = max(newest, revision.main)
            if revision.main <= last { hash.add(revision, key, record) }
        }
        return newest >= last ? hash.result : nil
    }

    /// Nil if there is no key, because etcd has a special rule for that.
    var result: UInt32? { summary.compactRevision <= 0 || hasLiveKeys ? value : nil }

    /// Takes the records in ascending order.
    mutating func add(_ revision: RevisionKey, _ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer) {
        if revision.main <= summary.compactRevision {
            // Only what is still the newest version of its key counts.
            guard !revision.isTombstone, let name = Self.key(record),
                changed[name].map({ $0 == revision.main << 1 }) ?? true
            else { return }
            hasLiveKeys = true
        }
        value = moonraft_crc32c(value, key.baseAddress, key.count)
        value = moonraft_crc32c(value, record.baseAddress, record.count)
    }

    private static func key(_ record: UnsafeRawBufferPointer) -> Int? {
        guard let view = try? KeyValueView(record) else { return nil }
        var hasher = Hasher()
        hasher.combine(bytes: view.key)
        return hasher.finalize()
    }
}
