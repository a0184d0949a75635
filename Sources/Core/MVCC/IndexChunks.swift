// Allocates the memory of the key index. Lookups access it randomly and would spend most of their time on address
// translation with small pages. The chunks are therefore sized and aligned for huge pages.

import Glibc

/// Allocates chunks that start small and double in size, so a small store uses little memory.
struct IndexChunks: ~Copyable {
    private static let hugePage = 2 << 20
    private static let firstSize = 64 << 10

    private var chunks: [UnsafeMutableRawPointer] = []
    private var nextSize = firstSize
    private let maxSize: Int
    /// Bytes allocated from the system.
    private(set) var reservedBytes = 0

    init(maxSize: Int) {
        self.maxSize = max(Self.firstSize, maxSize)
    }

    deinit {
        for chunk in chunks { free(chunk) }
    }

    /// Allocates a chunk. Large chunks are aligned to a huge page.
    mutating func make() -> (start: UnsafeMutableRawPointer, size: Int) {
        let size = nextSize
        nextSize = min(maxSize, nextSize &* 2)
        var chunk: UnsafeMutableRawPointer?
        let isHuge = size % Self.hugePage == 0
        let status = posix_memalign(&chunk, isHuge ? Self.hugePage : 4_096, size)
        guard status == 0, let chunk else {
            preconditionFailure("out of memory: \(size) bytes for the key index")
        }
        // This is only a hint. Without huge pages everything works, but slower.
        if isHuge { _ = madvise(chunk, size, MADV_HUGEPAGE) }
        chunks.append(chunk)
        reservedBytes &+= size
        return (chunk, size)
    }
}
