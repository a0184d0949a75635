// A record of formats 3 and 4 that release 0.6 has compressed:
//
//   0 · length of the plain value u32, little-endian · the KeyValue, whose value is a zstd frame
//
// It refers to the same dictionary as LZ4 does.

import CMoonraftZstd
import MoonraftKVCodec
import MoonraftStorage

/// Decompresses such records for one thread.
final class ZstdRecordDecoder {
    private static let prefixBytes = 5

    private let context = ZSTD_createDCtx()
    private let dictionary = ZSTD_createDDict(CompressionDictionary.bytes, CompressionDictionary.bytes.count)

    deinit {
        ZSTD_freeDCtx(context)
        ZSTD_freeDDict(dictionary)
    }

    /// No protobuf message begins with 0.
    static func isCompressed(_ record: UnsafeRawBufferPointer) -> Bool { record.count > prefixBytes && record[0] == 0 }

    /// Nil if the record is malformed.
    func plain(_ record: UnsafeRawBufferPointer) -> [UInt8]? {
        let length = Int(record.loadUnaligned(fromByteOffset: 1, as: UInt32.self).littleEndian)
        guard var fields = try? KeyValueView(UnsafeRawBufferPointer(rebasing: record[Self.prefixBytes...])),
            length <= RecordCodec.maxValueBytes
        else { return nil }
        var value = [UInt8](repeating: 0, count: length)
        let frame = fields.value
        guard ZSTD_decompress_usingDDict(context, &value, length, frame.baseAddress, frame.count, dictionary) == length
        else { return nil }
        return value.withUnsafeBytes { value in
            fields.value = value
            return fields.encoded
        }
    }
}
