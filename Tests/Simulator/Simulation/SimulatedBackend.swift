// The backend as the node sees LMDB: a map from revisions to records and a few buckets. It is changed by one
// transaction at a time, which is either complete or absent after a crash. It is a value, so a copy for a snapshot
// or a reader costs nothing.

import MoonraftMVCC
import MoonraftStateMachine

/// A record whose bytes stay in place while anything refers to them.
final class BackendRecord: Sendable {
    let revision: Revision
    let isTombstone: Bool
    // Unsafe: nothing writes to them after `init`.
    nonisolated(unsafe) let bytes: UnsafeRawBufferPointer
    let author: [UInt8]

    init(_ revision: Revision, _ isTombstone: Bool, _ source: UnsafeRawBufferPointer, author: [UInt8]) {
        self.author = author
        self.revision = revision
        self.isTombstone = isTombstone
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: source.count, alignment: 1)
        copy.copyMemory(from: source)
        bytes = UnsafeRawBufferPointer(copy)
    }

    deinit { bytes.deallocate() }
}

/// The contents of a backend after some transaction.
struct BackendState: StateReader, Sendable {
    struct Pair: Sendable {
        var key: [UInt8]
        var value: [UInt8]
    }

    /// Ascending by revision.
    private(set) var records: [BackendRecord] = []
    /// Ascending by key.
    private var buckets: [StateBucket: [Pair]] = [:]
    /// The records that fail their checksums.
    var damaged: [Revision] = []
    private var isLost = false
    /// A record with a wrong value and a matching checksum. Only the rules know it.
    private(set) var wrongRecord: Revision?
    /// The highest revision that any client had seen when this database, or its source, was restored from a backup.
    var revisionBeforeRestore: Int64 = 0

    /// The empty database that takes the place of one that is missing or cannot be opened.
    static var lost: BackendState {
        var state = BackendState()
        state.isLost = true
        return state
    }

    var needsRepair: Bool { isLost || !damaged.isEmpty }

    /// Applies one transaction: first the records, then the deletions, then the buckets.
    mutating func apply(_ commit: PendingCommit) {
        var added: [BackendRecord] = []
        commit.records?.forEach {
            added.append(BackendRecord($0, $1, $2, author: Array(PendingRecords.author(of: $2))))
        }
        records += added
        if !commit.deletedRevisions.isEmpty {
            let gone = Set(commit.deletedRevisions)
            records.removeAll { gone.contains($0.revision) }
            damaged.removeAll(where: gone.contains)
        }
        apply(commit.changes)
    }

    mutating func apply(_ changes: [BucketChange]) {
        for change in changes { set(change.bucket, change.key, change.value) }
    }

    mutating func clear(_ bucket: StateBucket) { buckets[bucket] = nil }

    /// Changes the value of the oldest record. Without a lease, the value is the last field.
    mutating func falsifyFirstRecord() {
        guard let first = records.first else { return }
        var bytes = [UInt8](first.bytes)
        bytes[bytes.count - 1] ^= 2
        records[0] = bytes.withUnsafeBytes {
            BackendRecord(first.revision, first.isTombstone, $0, author: first.author)
        }
        wrongRecord = first.revision
    }

    var meta: StoredMeta {
        var meta = StoredMeta()
        forEach(in: .meta) { key, value in precondition(meta.read(key, value), "bucket meta is malformed") }
        return meta
    }

    var members: [Member] { (buckets[.members] ?? []).compactMap { $0.value.withUnsafeBytes { try? Member($0) } } }

    mutating func set(_ bucket: StateBucket, _ key: [UInt8], _ value: [UInt8]?) {
        var pairs = buckets[bucket] ?? []
        buckets[bucket] = nil
        var position = 0
        while position < pairs.count, pairs[position].key.lexicographicallyPrecedes(key) {
            position += 1
        }
        let isThere = position < pairs.count && pairs[position].key == key
        switch (value, isThere) {
        case (let value?, true): pairs[position].value = value
        case (let value?, false): pairs.insert(Pair(key: key, value: value), at: position)
        case (nil, true): pairs.remove(at: position)
        case (nil, false): break
        }
        buckets[bucket] = pairs
    }

    func value(_ bucket: StateBucket, _ key: String) -> [UInt8]? {
        let wanted = Array(key.utf8)
        return buckets[bucket]?.first { $0.key == wanted }?.value
    }

    private func number(_ key: String) -> UInt64 {
        (value(.meta, key) ?? []).reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// The last entry in this state; 0 for a backend that was never written.
    var appliedIndex: UInt64 { number(StateKey.appliedIndex) }
    var appliedTerm: UInt64 { number(StateKey.appliedTerm) }

    func forEach(
        in bucket: StateBucket, _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Void
    ) {
        for pair in buckets[bucket] ?? [] {
            pair.key.withUnsafeBytes { key in pair.value.withUnsafeBytes { body(key, $0) } }
        }
    }

    /// The position of the first record at or after `revision`.
    func lowerBound(_ revision: Revision) -> Int {
        var low = 0
        var high = records.count
        while low < high {
            let middle = (low + high) / 2
            if records[middle].revision < revision { low = middle + 1 } else { high = middle }
        }
        return low
    }
}

/// One member's backend. It outlives the member's process.
final class SimulatedBackend {
    var state = BackendState()
}

/// Reads the records that were committed at `begin`.
final class BackendStateRecordReader: RecordReader {
    private let backend: SimulatedBackend
    private var snapshot: BackendState?

    init(_ backend: SimulatedBackend) { self.backend = backend }

    func begin() { snapshot = backend.state }
    func end() { snapshot = nil }

    func get(_ revision: Revision) -> UnsafeRawBufferPointer? {
        guard let snapshot else { preconditionFailure("a read outside begin and end") }
        let position = snapshot.lowerBound(revision)
        guard position < snapshot.records.count,
            snapshot.records[position].revision == revision, !snapshot.damaged.contains(revision)
        else { return nil }
        return snapshot.records[position].bytes
    }

    func scan(from: Revision, _ body: (Revision, Bool, UnsafeRawBufferPointer) -> Bool) throws(MVCCError) {
        guard let snapshot else { preconditionFailure("a read outside begin and end") }
        for record in snapshot.records[snapshot.lowerBound(from)...] {
            if snapshot.damaged.contains(record.revision) { throw .corruptRecord(record.revision) }
            guard body(record.revision, record.isTombstone, record.bytes) else { return }
        }
    }
}
