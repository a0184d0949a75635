// The file format of bbolt, etcd's database (go.etcd.io/bbolt, format version 2). All numbers are little-endian, as
// bbolt writes them on every machine that etcd supports except s390x.
//
//   page      0 page number u64 · 8 flags u16 (1 branch, 2 leaf, 4 meta, 16 free list) · 10 count u16 ·
//             12 overflow u32: how many pages more belong to this one · 16 elements, then keys and values
//   meta      pages 0 and 1, behind the page header: 0 magic u32 · 4 version u32 · 8 page size u32 · 12 flags u32 ·
//             16 root bucket · 32 page of the free list u64, or all ones · 40 number of pages u64 ·
//             48 transaction u64 · 56 FNV-1a of the bytes before, u64. The valid one with the higher transaction is
//             current.
//   leaf      16 bytes for each element: 0 flags u32 (1: the value is a bucket) · 4 position of the key, counted
//             from this element, u32 · 8 key size u32 · 12 value size u32. The value follows the key.
//   branch    16 bytes for each element: 0 position of the key u32 · 4 key size u32 · 8 page u64. The key is the
//             first one below that page.
//   bucket    0 root page u64 · 8 sequence u64. If the root page is 0, a leaf page follows here, "inline".

import Glibc

/// Names for the numbers above.
enum BoltFormat {
    static let magic: UInt32 = 0xED0C_DAED
    static let version: UInt32 = 2
    static let headerBytes = 16
    static let elementBytes = 16
    static let bucketBytes = 16
    static let metaBytes = 64

    static let branch: UInt16 = 1
    static let leaf: UInt16 = 2
    static let meta: UInt16 = 4
    static let freeList: UInt16 = 16
    static let isBucket: UInt32 = 1

    /// bbolt uses the page size of the machine on which the file was created.
    static let pageSizes = [1 << 10, 2 << 10, 4 << 10, 8 << 10, 16 << 10, 32 << 10, 64 << 10]
    /// bbolt's limit.
    static let maxKeyBytes = 32_768
    /// No request, and so no value, can be longer (`limits.max-request-bytes`).
    static let maxValueBytes = 513 << 20

    /// The checksum of a meta page: FNV-1a with 64 bits.
    static func checksum(_ bytes: UnsafeRawBufferPointer) -> UInt64 {
        bytes.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x0000_0100_0000_01B3 }
    }
}

extension UnsafeRawBufferPointer {
    /// A little-endian number. The caller has checked that it lies within the bytes.
    func number<Number: FixedWidthInteger>(_ offset: Int, as type: Number.Type = Number.self) -> Number {
        Number(littleEndian: loadUnaligned(fromByteOffset: offset, as: type))
    }
}

extension [UInt8] {
    /// Appends a little-endian number.
    mutating func append<Number: FixedWidthInteger>(number: Number) {
        Swift.withUnsafeBytes(of: number.littleEndian) { append(contentsOf: $0) }
    }
}

/// The default of etcd's `--quota-backend-bytes`.
package let etcdDefaultQuotaBytes: Int64 = 2 << 30

/// Nil if an etcd with this quota can take writes after a restore of an export. The size of the backend does not tell, because
/// an export is not compressed.
package func quotaWarning(forExportOf byteCount: UInt64, quotaBytes: Int64?) -> String? {
    guard let quotaBytes, quotaBytes > 0, byteCount > quotaBytes else { return nil }
    return
        "the snapshot for etcd has \(byteCount) bytes, more than the quota of \(quotaBytes), because etcd does not compress "
        + "values; start etcd with a higher --quota-backend-bytes"
}

// How much room the contents of a bbolt file need in our database, and whether a quota leaves enough of it free.
//
// LMDB gives each value of more than half a page whole pages of its own, while bbolt packs values. A value of 5,000 bytes
// therefore takes 8,192 bytes instead of about 6,000, and data that fitted etcd's quota may not fit the same quota here.

/// Adds up the pages that LMDB fills with pairs that arrive in ascending order.
package struct ImportSize: Equatable, Sendable {
    private static let pageHeaderBytes: UInt64 = 16
    /// The header of a pair, and its place in the index of its page.
    private static let nodeBytes: UInt64 = 10
    private static let checksumBytes: UInt64 = 8
    private static let pageNumberBytes: UInt64 = 8
    /// A branch page has room for more children than this.
    private static let branchChildren: UInt64 = 100
    /// The pages of a database without records.
    private static let emptyPages: UInt64 = 16

    /// The size that counts towards etcd's quota: its file, with the free pages.
    package let etcdBytes: UInt64
    private let pageBytes: UInt64
    private var leafPages: UInt64 = 0
    private var valuePages: UInt64 = 0
    private var freeLeafBytes: UInt64 = 0

    package init(etcdBytes: UInt64, pageBytes: UInt64 = UInt64(getpagesize())) {
        self.etcdBytes = etcdBytes
        self.pageBytes = pageBytes
    }

    /// The size of our database with all pairs.
    package var bytes: UInt64 {
        (Self.emptyPages + leafPages + leafPages / Self.branchChildren + valuePages) * pageBytes
    }

    package mutating func add(keyBytes: Int, valueBytes: Int) {
        let room = pageBytes - Self.pageHeaderBytes
        let value = UInt64(valueBytes) + Self.checksumBytes
        var node = Self.nodeBytes + UInt64(keyBytes) + value
        if node > room / 2 {
            valuePages += (Self.pageHeaderBytes + value + pageBytes - 1) / pageBytes
            node = node - value + Self.pageNumberBytes
        }
        node = min(node + node % 2, room)
        if node > freeLeafBytes {
            leafPages += 1
            freeLeafBytes = room
        }
        freeLeafBytes -= node
    }

    /// A quota is enough if a fifth of it stays free, or about as much as etcd had. A hundredth must always stay free.
    ///
    /// - Returns: nil if `quota` is enough. Otherwise a quota in whole MiB that leaves at least etcd's margin.
    package func neededQuota(insteadOf quota: UInt64) -> UInt64? {
        let etcdMargin = quota - min(quota, etcdBytes)
        let margin = max(quota / 100, min(quota / 5, etcdMargin / 4 * 3))
        if bytes + margin <= quota { return nil }
        let needed = bytes + max(etcdMargin, bytes / 4)
        return (needed >> 20 + 1) << 20
    }

    /// Why `quota` is not enough, and what to set; nil if it is enough.
    package func shortage(ofQuota quota: UInt64) -> String? {
        neededQuota(insteadOf: quota).map { needed in
            """
            the data takes \(etcdBytes) bytes in etcd and about \(bytes) in Moonraft, which leaves too little of the quota \
            of \(quota) bytes. Set storage.quota to \(needed >> 20)MiB (--quota-backend-bytes \(needed)) or more on all \
            members, or compact etcd's history first
            """
        }
    }
}
