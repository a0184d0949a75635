import CMoonraftLZ4
import CMoonraftZstd

/// Compresses and decompresses bytes with the ``CompressionDictionary``, for one thread. Lengths must fit into 31 bits.
struct ValueCodec: ~Copyable {
    /// Higher levels save about 1 % more of the file, for real objects of Kubernetes.
    private static let zstdLevel: Int32 = 1
    /// A longer value gains little from the dictionary, and LZ4 is up to twice as fast without it.
    private static let maxBytesWithDictionary = 24 << 10

    // These are only read, and never freed.
    nonisolated(unsafe) private static let dictionary = {
        let bytes = UnsafeMutableRawBufferPointer.allocate(byteCount: CompressionDictionary.bytes.count, alignment: 8)
        bytes.copyBytes(from: CompressionDictionary.bytes)
        return UnsafeRawBufferPointer(bytes)
    }()
    nonisolated(unsafe) private static let lz4Index = moonraft_lz4_index(
        dictionary.baseAddress, Int32(dictionary.count))
    nonisolated(unsafe) private static let zstdCompressionDictionary = ZSTD_createCDict(
        dictionary.baseAddress, dictionary.count, zstdLevel)
    nonisolated(unsafe) private static let zstdDecompressionDictionary = ZSTD_createDDict(
        dictionary.baseAddress, dictionary.count)

    private var zstdCompressor: OpaquePointer?
    private var zstdDecompressor: OpaquePointer?

    deinit {
        ZSTD_freeCCtx(zstdCompressor)
        ZSTD_freeDCtx(zstdDecompressor)
    }

    /// - Returns: the length of the result; nil if it does not fit.
    mutating func compress(
        _ plain: UnsafeRawBufferPointer, with compression: Compression, to target: UnsafeMutableRawBufferPointer
    ) -> Int? {
        switch compression {
        case .plain: return nil
        case .zstd:
            if zstdCompressor == nil { zstdCompressor = ZSTD_createCCtx() }
            precondition(zstdCompressor != nil, "out of memory for zstd")
            let count = ZSTD_compress_usingCDict(
                zstdCompressor, target.baseAddress, target.count, plain.baseAddress, plain.count,
                Self.zstdCompressionDictionary)
            return ZSTD_isError(count) == 0 ? count : nil
        case .lz4:
            let index = plain.count <= Self.maxBytesWithDictionary ? Self.lz4Index : nil
            let count = moonraft_lz4_compress(
                index, plain.baseAddress, Int32(plain.count), target.baseAddress, Int32(target.count))
            return count > 0 ? Int(count) : nil
        }
    }

    /// - Returns: whether `stored` is well-formed and fills `target` exactly.
    mutating func decompress(
        _ stored: UnsafeRawBufferPointer, with compression: Compression, to target: UnsafeMutableRawBufferPointer
    ) -> Bool {
        switch compression {
        case .plain: return false
        case .zstd:
            if zstdDecompressor == nil { zstdDecompressor = ZSTD_createDCtx() }
            precondition(zstdDecompressor != nil, "out of memory for zstd")
            let count = ZSTD_decompress_usingDDict(
                zstdDecompressor, target.baseAddress, target.count, stored.baseAddress, stored.count,
                Self.zstdDecompressionDictionary)
            return count == target.count
        case .lz4:
            let count = LZ4_decompress_safe_usingDict(
                stored.baseAddress, target.baseAddress, Int32(stored.count), Int32(target.count),
                Self.dictionary.baseAddress, Int32(Self.dictionary.count))
            return count == target.count
        }
    }
}
