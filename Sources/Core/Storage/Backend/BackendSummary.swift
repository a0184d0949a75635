// What a file must contain. A checksum cannot show that its record is missing, or that a lost write has left
// an older version of it. Each transaction therefore updates this summary, which is a record of bucket `meta`:
//
//   format · deleted records · complete after · newest main · newest sub · has compressed records ·
//   for each bucket: count, sum
//
// All numbers have 8 bytes, little-endian. The buckets are in the order of their names.

import CMoonraftSupport
import MoonraftDisk
import MoonraftKVCodec

/// The number of records in a bucket, and a sum that identifies them.
struct BucketTally: Equatable, Sendable {
    var count: UInt64 = 0
    var sum: UInt64 = 0

    /// Records of bucket `key` never change, so their place identifies them. Others count with their checksum.
    @inline(__always) static func weight(
        _ bucket: BackendBucket, seed: UInt32, stored: UnsafeRawBufferPointer
    ) -> UInt32 {
        bucket == .key ? seed : RecordChecksum.checksum(in: stored)
    }

    @inline(__always) mutating func add(_ weight: UInt32) {
        count &+= 1
        sum &+= UInt64(weight)
    }

    @inline(__always) mutating func remove(_ weight: UInt32) {
        count &-= 1
        sum &-= UInt64(weight)
    }

    /// How the records that were `found` differ from these; nil when they are the same.
    func difference(from found: BucketTally) -> String? {
        if found == self { return nil }
        return found.count == count
            ? "holds other records than were written" : "should hold \(count) records, holds \(found.count)"
    }
}

/// The summary of one commit.
package struct BackendSummary: Equatable, Sendable {
    /// Its key in bucket `meta`. Readers of that bucket do not see it.
    package static let key = Array("moonraftSummary".utf8)
    private static let formatKey = Array(BackendFormat.key.utf8)
    private static let headWords = 6

    var format = BackendFormat.version
    /// Whether a compressed record was ever written to the file.
    var hasCompressedRecords = false
    /// Records that were deleted from bucket `key` since the file was created.
    private(set) var deletedRecords: UInt64 = 0
    /// Each main revision above this one, up to `newest`, has all of its records in the file.
    private(set) var completeAfter: Int64 = 0
    /// The highest revision that was written.
    private(set) var newest = RevisionKey(main: 0, sub: 0)
    private var tallies = [BucketTally](repeating: BucketTally(), count: BackendBucket.allCases.count)

    package init() {}

    var hasAuthors: Bool { format == BackendFormat.withAuthors }

    subscript(bucket: BackendBucket) -> BucketTally {
        get { tallies[bucket.rawValue] }
        _modify { yield &tallies[bucket.rawValue] }
    }

    /// Whether a record describes the file itself: its format or its summary. Transactions cannot write these.
    @inline(__always) static func describesFile(_ bucket: BackendBucket, _ key: UnsafeRawBufferPointer) -> Bool {
        bucket == .meta && (key.elementsEqual(Self.key) || key.elementsEqual(formatKey))
    }

    mutating func wrote(_ revision: RevisionKey) {
        if !revision.follows(newest) { completeAfter = max(completeAfter, newest.main, revision.main) }
        if newest.precedes(revision) { newest = RevisionKey(main: revision.main, sub: revision.sub) }
    }

    mutating func deleted(_ revision: RevisionKey?) {
        deletedRecords &+= 1
        completeAfter = max(completeAfter, revision?.main ?? newest.main)
    }

    // MARK: Checking a file

    /// Counts a record that was found in a file. Returns its value; nil when it fails its checksum.
    package mutating func count(
        _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ stored: UnsafeRawBufferPointer
    ) -> UnsafeRawBufferPointer? {
        if Self.describesFile(bucket, key) { return stored }
        let seed = RecordChecksum.seed(bucket, key)
        self[bucket].add(BucketTally.weight(bucket, seed: seed, stored: stored))
        return RecordChecksum.verified(stored, bucket, seed: seed)
    }

    /// Compares some buckets with the records that `found` has counted.
    package func check(_ buckets: [BackendBucket], against found: BackendSummary) throws(BackendFileError) {
        for bucket in buckets {
            guard let difference = self[bucket].difference(from: found[bucket]) else { continue }
            throw BackendFileError("bucket \(bucket.name)", difference)
        }
    }

    // MARK: Bytes

    var encoded: [UInt8] {
        let head = [completeAfter, newest.main, newest.sub, hasCompressedRecords ? 1 : 0].map(UInt64.init(bitPattern:))
        let words =
            [UInt64(format), deletedRecords] + head + tallies.flatMap { [$0.count, $0.sum] }
        return words.map(\.littleEndian).withUnsafeBytes { [UInt8]($0) }
    }

    /// The stored record without its trailer; nil when it is damaged.
    package static func verified(_ stored: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        RecordChecksum.verified(stored, .meta, seed: key.withUnsafeBytes { RecordChecksum.seed(.meta, $0) })
    }

    /// Decodes the stored record; nil when it is damaged or belongs to another format.
    init?(stored: UnsafeRawBufferPointer) {
        guard let value = Self.verified(stored) else { return nil }
        self.init(encoded: value)
    }

    package init?(encoded value: UnsafeRawBufferPointer) {
        guard value.count == 8 * (Self.headWords + 2 * tallies.count) else { return nil }
        func word(_ position: Int) -> UInt64 {
            value.loadUnaligned(fromByteOffset: 8 * position, as: UInt64.self).littleEndian
        }
        guard let format = UInt32(exactly: word(0)), BackendFormat.readable.contains(format) else { return nil }
        self.format = format
        deletedRecords = word(1)
        completeAfter = Int64(bitPattern: word(2))
        newest = RevisionKey(main: Int64(bitPattern: word(3)), sub: Int64(bitPattern: word(4)))
        hasCompressedRecords = word(5) != 0
        for position in tallies.indices {
            let first = Self.headWords + 2 * position
            tallies[position] = BucketTally(count: word(first), sum: word(first + 1))
        }
    }
}

/// The format of a file, according to the two records that describe it.
enum BackendFormat {
    static let key = "moonraftFormat"
    /// The format of a new file, which release 0.8 can read too.
    static let version: UInt32 = 5
    /// The same, but records may have authors. Only a cluster at feature level 0.9 writes these.
    static let withAuthors: UInt32 = 6
    static let readable = version...withAuthors

    case current(BackendSummary)
    /// The two records contradict each other.
    case damaged
    /// The format of another release, or none.
    case unsupported(UInt32?)

    init(version: UnsafeRawBufferPointer?, summary stored: UnsafeRawBufferPointer?) {
        let version = version.flatMap { $0.count == 4 ? $0.loadUnaligned(as: UInt32.self).bigEndian : nil }
        switch (version, stored.flatMap(BackendSummary.init(stored:))) {
        case (let version, let summary?) where version == summary.format: self = .current(summary)
        case (Self.readable?, nil), (_, .some): self = .damaged
        default: self = .unsupported(version)
        }
    }

    static let damage = "the format version and the summary of the records do not match"
}

/// Computes `Backend.hash` from single pairs: CRC32C over each bucket's name, keys and values. The name of an empty
/// bucket counts too.
package struct BackendHash {
    private var value: UInt32 = 0
    private var rest = BackendBucket.allCases[...]
    private var current: [UInt8]?

    package init() {}

    /// Adds one pair. Buckets must come in the order of their names, and keys in key order.
    package mutating func add(
        bucket: [UInt8], key: UnsafeRawBufferPointer, value bytes: UnsafeRawBufferPointer
    ) {
        if bucket != current {
            while let next = rest.popFirst() {
                addName(next)
                if next.name.utf8.elementsEqual(bucket) { break }
            }
            current = bucket
        }
        value = moonraft_crc32c(value, key.baseAddress, key.count)
        value = moonraft_crc32c(value, bytes.baseAddress, bytes.count)
    }

    /// The hash of all pairs. Call it once, at the end.
    package mutating func finish() -> UInt32 {
        while let next = rest.popFirst() { addName(next) }
        return value
    }

    private mutating func addName(_ bucket: BackendBucket) {
        let name = Array(bucket.name.utf8)
        value = moonraft_crc32c(value, name, name.count)
    }
}
