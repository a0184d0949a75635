import CMoonraftLZ4

/// Compresses and decompresses bytes with LZ4 and the ``CompressionDictionary``. Lengths must fit into 31 bits.
enum ValueCodec {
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

    /// - Returns: the length of the result; nil if it does not fit.
    static func compress(_ plain: UnsafeRawBufferPointer, to target: UnsafeMutableRawBufferPointer) -> Int? {
        let index = plain.count <= maxBytesWithDictionary ? lz4Index : nil
        let count = moonraft_lz4_compress(
            index, plain.baseAddress, Int32(plain.count), target.baseAddress, Int32(target.count))
        return count > 0 ? Int(count) : nil
    }

    /// - Returns: whether `stored` is well-formed and fills `target` exactly.
    static func decompress(_ stored: UnsafeRawBufferPointer, to target: UnsafeMutableRawBufferPointer) -> Bool {
        let count = LZ4_decompress_safe_usingDict(
            stored.baseAddress, target.baseAddress, Int32(stored.count), Int32(target.count),
            dictionary.baseAddress, Int32(dictionary.count))
        return count == target.count
    }
}
