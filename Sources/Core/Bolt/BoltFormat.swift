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
