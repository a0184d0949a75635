// The consistency hash of all keys. It is equal to etcd's HashKV for the same history: CRC32C over the bucket name
// "key" and then, for every record, its backend key and its bytes (etcd server/storage/mvcc/hash.go).

import CMoonraftSupport
import MoonraftKVCodec

extension MVCCStore {
    /// Hashes what every member must have at `revision` (0: the newest), regardless of the progress of its physical
    /// compaction. This covers all records after the compaction revision. Of the older records it covers those that
    /// are a key's newest version at `revision`.
    ///
    /// - Parameter pause: runs without the lock after each chunk of records.
    /// - Throws: `.compacted`, `.futureRevision`, `.corruptRecord`.
    package func hash(
        revision: Int64, reader: RecordReader, pause: () -> Void = {}
    ) throws(MVCCError) -> (hash: UInt32, compactRevision: Int64, hashRevision: Int64) {
        // In other reads a negative revision means the newest. For etcd's hash it means "before every record".
        if revision < 0 {
            let nothing = HashRead(revision: revision, compactRevision: compactRevision)
            return (nothing.hash, nothing.compactRevision, revision)
        }
        var read: HashRead?
        try inChunks(reader) { (session: inout ReaderSession) throws(MVCCError) -> ChunkOutcome in
            if read == nil {
                let target = try readRevision(revision, current: currentRevision)
                read = HashRead(revision: target, compactRevision: compactRevision)
            }
            let finished = try read?.step(self, &session) ?? true
            // A compaction at exactly this revision keeps everything that the hash needs.
            return finished ? .finished : .more(pinning: read?.compactRevision ?? -1)
        } between: {
            pause()
            if reader.isCold, let next = read?.next { reader.prefetch(from: next, waits: true) }
        }
        guard let read else { preconditionFailure("a hash that never began") }
        return (read.hash, read.compactRevision, read.revision)
    }
}

/// A hash in progress.
struct HashRead {
    private enum Stage { case counting, hashing }

    let revision: Int64
    let compactRevision: Int64
    private(set) var hash: UInt32
    private var stage = Stage.counting
    private var countAfter: [UInt8]?
    /// etcd looks for keys that exist at `revision`. If there are none, it hashes every record up to the compaction
    /// revision that compaction has kept. This special rule is copied to get equal hashes.
    private var hasLiveKeys = false
    private(set) var next = Revision(main: .min, sub: 0)

    init(revision: Int64, compactRevision: Int64) {
        self.revision = revision
        self.compactRevision = compactRevision
        hash = Array("key".utf8).withUnsafeBytes { moonraft_crc32c(0, $0.baseAddress, $0.count) }
    }

    mutating func step(_ store: MVCCStore, _ session: inout ReaderSession) throws(MVCCError) -> Bool {
        let chunk = store.configuration.rangeChunkKeys
        if stage == .counting {
            let all: [UInt8] = [0]
            let paused = all.withUnsafeBytes { everything in
                store.index.walk(
                    UnsafeRawBufferPointer(start: nil, count: 0), everything, after: countAfter,
                    revision: revision, isCurrent: false, maxEntries: chunk
                ) { _, _ in
                    hasLiveKeys = true
                    return false
                }
            }
            if !hasLiveKeys, let paused {
                countAfter = paused.key
                return false
            }
            stage = .hashing
        }
        var seen = 0
        var bytes = 0
        var isPaused = false
        let reader = session.reader
        try store.scanRecords(from: next, valuesOf: { _ in false }, &session) { found, isTombstone, record in
            if found.main > revision { return false }
            if seen == chunk || bytes >= store.configuration.rangeChunkBytes {
                next = found
                isPaused = true
                return false
            }
            seen &+= 1
            guard isHashed(found, isTombstone, record, store) else {
                bytes &+= record.count
                return true
            }
            addKey(found, isTombstone)
            let extended = reader.extend(hash, with: record)
            hash = extended.checksum
            bytes &+= extended.bytes
            return true
        }
        return !isPaused
    }

    private func isHashed(
        _ found: Revision, _ isTombstone: Bool, _ record: UnsafeRawBufferPointer,
        _ store: MVCCStore
    ) -> Bool {
        if found.main > compactRevision { return true }
        // A tombstone at the compaction revision is only kept for watchers.
        guard !isTombstone, let view = try? KeyValueView(record),
            let entry = store.index.find(view.key)
        else { return false }
        let version = entry.version(at: hasLiveKeys ? revision : compactRevision)
        return version?.revision == found
    }

    private mutating func addKey(_ found: Revision, _ isTombstone: Bool) {
        RevisionKey(main: found.main, sub: found.sub, isTombstone: isTombstone).withBytes {
            hash = moonraft_crc32c(hash, $0.baseAddress, $0.count)
        }
    }
}
