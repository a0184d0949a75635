// The checksums of stored records.
//
// LMDB has no checksums, so each value has a trailer. Numbers are little-endian CRC32C:
//
//   bucket key      value · identity u32 · checksum u32
//   other buckets   value · checksum u32
//
// The checksum covers the bucket, the key and all bytes before it, so a record in the wrong place fails it too. The
// identity covers the same except the client's value. It proves to which key a damaged record belongs.

import CMoonraftSupport
import MoonraftKVCodec

/// Adds and verifies the trailer of a value.
enum RecordChecksum {
    /// `salvage` looks for a flipped bit in this many bytes at the start of a record, where its author and its key are.
    private static let maxSalvagedHeadBytes = 1_024
    /// The same at its end, where the lease and the identity are.
    private static let salvagedTailBytes = 20

    @inline(__always) static func trailerBytes(_ bucket: BackendBucket) -> Int { bucket == .key ? 8 : 4 }

    /// Depends on the place of a record, not on its value.
    @inline(__always) static func seed(_ bucket: BackendBucket, _ key: UnsafeRawBufferPointer) -> UInt32 {
        moonraft_crc32c(UInt32(truncatingIfNeeded: bucket.rawValue), key.baseAddress, key.count)
    }

    /// Writes the trailer at the end of `stored`, whose other bytes are the value.
    static func seal(_ stored: UnsafeMutableRawBufferPointer, _ bucket: BackendBucket, seed: UInt32) {
        if bucket == .key {
            let value = UnsafeRawBufferPointer(rebasing: stored.dropLast(trailerBytes(.key)))
            stored.storeBytes(of: identity(value, seed).littleEndian, toByteOffset: value.count, as: UInt32.self)
        }
        let checksum = moonraft_crc32c(seed, stored.baseAddress, stored.count - 4)
        stored.storeBytes(of: checksum.littleEndian, toByteOffset: stored.count - 4, as: UInt32.self)
    }

    /// The value without its trailer; nil when it is damaged.
    @inline(__always) static func verified(
        _ stored: UnsafeRawBufferPointer, _ bucket: BackendBucket, seed: UInt32
    ) -> UnsafeRawBufferPointer? {
        let count = stored.count &- trailerBytes(bucket)
        guard count >= 0, moonraft_crc32c(seed, stored.baseAddress, stored.count &- 4) == checksum(in: stored) else {
            return nil
        }
        return UnsafeRawBufferPointer(start: stored.baseAddress, count: count)
    }

    /// The checksum in the trailer, whether it is right or not; 0 when there is no room for one.
    @inline(__always) static func checksum(in stored: UnsafeRawBufferPointer) -> UInt32 {
        stored.count < 4 ? 0 : stored.loadUnaligned(fromByteOffset: stored.count &- 4, as: UInt32.self).littleEndian
    }

    /// The plain form of a damaged record of bucket `key`, with the right key, revisions, version and lease. Its value may be wrong.
    ///
    /// - Returns: nil when more than one bit outside the value is damaged.
    static func salvage(_ stored: UnsafeRawBufferPointer, seed: UInt32) -> [UInt8]? {
        let count = stored.count - trailerBytes(.key)
        guard count >= 0 else { return nil }
        var bytes = [UInt8](stored)
        func plain() -> [UInt8] {
            bytes[..<count].withUnsafeBytes {
                let record = AuthoredRecord($0).record
                return CompressedRecord(record)?.placeholder ?? Array(record)
            }
        }
        func hasIdentity() -> Bool {
            bytes.withUnsafeBytes { bytes in
                let record = UnsafeRawBufferPointer(rebasing: bytes[..<count])
                return fields(of: record) != nil
                    && identity(record, seed)
                        == bytes.loadUnaligned(fromByteOffset: count, as: UInt32.self).littleEndian
            }
        }
        if hasIdentity() { return plain() }
        for position in bytes.indices
        where position < maxSalvagedHeadBytes || position >= bytes.count - salvagedTailBytes {
            for bit in 0..<8 {
                bytes[position] ^= 1 << bit
                if hasIdentity() { return plain() }
                bytes[position] ^= 1 << bit
            }
        }
        return nil
    }

    private static func fields(of record: UnsafeRawBufferPointer) -> KeyValueView? {
        try? KeyValueView(CompressedRecord.message(in: AuthoredRecord(record).record))
    }

    private static func identity(_ record: UnsafeRawBufferPointer, _ seed: UInt32) -> UInt32 {
        guard let start = record.baseAddress, let value = fields(of: record)?.value, let valueStart = value.baseAddress
        else { return moonraft_crc32c(seed, record.baseAddress, record.count) }
        let head = moonraft_crc32c(seed, start, valueStart - start)
        let end = valueStart + value.count
        return moonraft_crc32c(head, end, start + record.count - end)
    }
}

/// Notices records that a scan of bucket `key` skips. A damaged page can hide records, and a watcher would then miss
/// their events. Above the last compaction, the revisions have no gaps.
///
/// The end of a transaction is not marked, so this misses a gap that covers only the last records of one revision. The
/// summary shows that one when the whole bucket is read.
struct RecordSequence {
    private let completeAfter: Int64
    private let newest: RevisionKey
    /// The last record that the scan has passed; nil before the first one of a scan without a start.
    private var previous: RevisionKey?

    /// - Parameter start: the first revision that the scan may return.
    init(_ summary: BackendSummary, from start: RevisionKey?) {
        completeAfter = summary.completeAfter
        newest = summary.newest
        // With sub revision -1, only the first record of the start's own main revision follows.
        previous = start.map { RevisionKey(main: $0.main, sub: $0.sub &- 1) }
    }

    /// Passes the next record. Returns a revision that should have come before it; nil when there is none.
    mutating func missing(before revision: RevisionKey) -> RevisionKey? {
        defer { previous = revision }
        guard let previous else { return nil }
        guard previous.precedes(revision) else { return revision }
        let expected = nextTransaction(after: previous)
        if revision.main <= completeAfter { return nil }
        if revision.main == previous.main {
            return revision.follows(previous) ? nil : RevisionKey(main: previous.main, sub: previous.sub &+ 1)
        }
        return revision.main == expected.main && revision.sub == 0 ? nil : expected
    }

    /// A revision that should have come before the end of the bucket; nil when there is none.
    var missingAtEnd: RevisionKey? {
        guard let previous, newest.main > completeAfter, previous.precedes(newest) else { return nil }
        return newest
    }

    /// The first record of the first main revision after `previous` that must exist.
    private func nextTransaction(after previous: RevisionKey) -> RevisionKey {
        RevisionKey(main: max(previous.sub < 0 ? previous.main : previous.main &+ 1, completeAfter &+ 1), sub: 0)
    }
}
