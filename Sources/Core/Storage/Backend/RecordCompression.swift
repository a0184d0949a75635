// Compressed records of bucket `key` (docs/internals/storage-format.md, section 2.5):
//
//   0 · length of the plain value u32, little-endian · the KeyValue, whose value is a zstd frame
//
// No protobuf message begins with 0. The key and the revisions stay readable, so a damaged value does not hide its key.

import CMoonraftZstd
import MoonraftKVCodec

/// A compressed record, taken apart.
struct CompressedRecord {
    static let prefixBytes = 5
    /// Longer values stay plain. This limits the memory that a record of an untrusted file can demand.
    static let maxValueBytes = 64 << 20

    /// Its value is the zstd frame.
    let fields: KeyValueView
    let valueBytes: Int

    @inline(__always) static func isCompressed(_ record: UnsafeRawBufferPointer) -> Bool {
        record.count > prefixBytes && record[0] == 0
    }

    /// The `KeyValue` message in a plain or compressed record.
    @inline(__always) static func message(in record: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        isCompressed(record) ? UnsafeRawBufferPointer(rebasing: record[prefixBytes...]) : record
    }

    /// Nil for a plain or a malformed record.
    init?(_ record: UnsafeRawBufferPointer) {
        guard Self.isCompressed(record), let fields = try? KeyValueView(Self.message(in: record)) else { return nil }
        self.fields = fields
        valueBytes = Int(record.loadUnaligned(fromByteOffset: 1, as: UInt32.self).littleEndian)
        guard (1...Self.maxValueBytes).contains(valueBytes) else { return nil }
    }

    /// The length of the plain record.
    var plainBytes: Int { fields.encodedSize - dataFieldSize(fields.value.count) + dataFieldSize(valueBytes) }

    /// A plain record that has the right fields, but zeros for a value.
    var placeholder: [UInt8] {
        [UInt8](repeating: 0, count: valueBytes).withUnsafeBytes { value in
            var plain = fields
            plain.value = value
            return [UInt8](unsafeUninitializedCapacity: plain.encodedSize) { buffer, count in
                if let start = buffer.baseAddress { plain.encode(to: start) }
                count = plain.encodedSize
            }
        }
    }
}

/// Compresses and decompresses records for one thread. A result is valid until the next call.
final class RecordCodec {
    /// Higher levels save about 1 % more of the file, for real objects of Kubernetes.
    private static let level: Int32 = 1
    /// Shorter values save too little.
    private static let minValueBytes = 512
    /// LMDB gives a longer record whole pages.
    private static let maxInlineBytes = 2_000
    private static let pageBytes = 4_096

    // zstd only reads these.
    nonisolated(unsafe) private static let compressionDictionary = ZSTD_createCDict(
        CompressionDictionary.bytes, CompressionDictionary.bytes.count, level)
    nonisolated(unsafe) private static let decompressionDictionary = ZSTD_createDDict(
        CompressionDictionary.bytes, CompressionDictionary.bytes.count)

    private var compressor: OpaquePointer?
    private var decompressor: OpaquePointer?
    private var value = ScratchBuffer()
    private var record = ScratchBuffer()

    deinit {
        ZSTD_freeCCtx(compressor)
        ZSTD_freeDCtx(decompressor)
    }

    /// Nil unless the record then needs an eighth less of the file.
    func compress(_ plain: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        guard plain.count > Self.minValueBytes, var fields = try? KeyValueView(plain),
            (Self.minValueBytes...CompressedRecord.maxValueBytes).contains(fields.value.count)
        else { return nil }
        // An imported record may be encoded in another way than `decompress` would restore.
        guard encode(fields, at: 0).isEqual(to: plain) else { return nil }
        if compressor == nil { compressor = ZSTD_createCCtx() }
        guard let compressor else { preconditionFailure("out of memory for zstd") }
        let valueBytes = fields.value.count
        let frame = value.take(valueBytes)
        let count = ZSTD_compress_usingCDict(
            compressor, frame.baseAddress, frame.count, fields.value.baseAddress, valueBytes, Self.compressionDictionary
        )
        guard ZSTD_isError(count) == 0 else { return nil }
        fields.value = UnsafeRawBufferPointer(rebasing: frame[..<count])
        let length = CompressedRecord.prefixBytes + fields.encodedSize
        guard 8 * Self.space(for: length) <= 7 * Self.space(for: plain.count) else { return nil }
        let stored = encode(fields, at: CompressedRecord.prefixBytes)
        stored[0] = 0
        stored.storeBytes(of: UInt32(valueBytes).littleEndian, toByteOffset: 1, as: UInt32.self)
        return UnsafeRawBufferPointer(stored)
    }

    /// The plain form of a plain or compressed record; nil if it is malformed.
    @inline(__always) func plain(_ stored: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        CompressedRecord.isCompressed(stored) ? CompressedRecord(stored).flatMap(decompress) : stored
    }

    private func decompress(_ stored: CompressedRecord) -> UnsafeRawBufferPointer? {
        if decompressor == nil { decompressor = ZSTD_createDCtx() }
        guard let decompressor else { preconditionFailure("out of memory for zstd") }
        var fields = stored.fields
        let plain = value.take(stored.valueBytes)
        let count = ZSTD_decompress_usingDDict(
            decompressor, plain.baseAddress, plain.count, fields.value.baseAddress, fields.value.count,
            Self.decompressionDictionary)
        guard count == plain.count else { return nil }
        fields.value = UnsafeRawBufferPointer(plain)
        return UnsafeRawBufferPointer(encode(fields, at: 0))
    }

    private func encode(_ fields: KeyValueView, at offset: Int) -> UnsafeMutableRawBufferPointer {
        let bytes = record.take(offset + fields.encodedSize)
        if let start = bytes.baseAddress { fields.encode(to: start + offset) }
        return bytes
    }

    /// About how much of the file a record takes, with its trailer and the header of its page.
    private static func space(for length: Int) -> Int {
        length <= maxInlineBytes ? length : ((length + 23) / pageBytes + 1) * pageBytes
    }
}

/// Memory that is reused for one result after the other.
private struct ScratchBuffer: ~Copyable {
    /// More is kept only while long results follow each other.
    private static let keptBytes = 256 << 10

    private var memory = UnsafeMutableRawBufferPointer(start: nil, count: 0)

    deinit { memory.deallocate() }

    mutating func take(_ count: Int) -> UnsafeMutableRawBufferPointer {
        if count > memory.count || memory.count > max(Self.keptBytes, 4 * count) {
            memory.deallocate()
            memory = .allocate(byteCount: count + count / 4, alignment: 8)
        }
        return UnsafeMutableRawBufferPointer(rebasing: memory[..<count])
    }
}

extension UnsafeMutableRawBufferPointer {
    fileprivate func isEqual(to other: UnsafeRawBufferPointer) -> Bool {
        KeyRange.compare(UnsafeRawBufferPointer(self), other) == 0
    }
}
