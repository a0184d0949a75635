// Memory for long keys, older versions and separators. It is allocated from large chunks, with one free list
// per size class. Allocations have no header, so the owner must know their sizes.

import Glibc

/// A bump allocator with size classes: steps of 8 bytes up to 512 bytes, then steps of 64 bytes up to 4096. Larger
/// requests go to malloc. Chunks are freed only together with the arena.
struct KeyArena: ~Copyable {
    static let largestClass = 4096
    private static let fineLimit = 512
    private static let classCount = fineLimit / 8 + (largestClass - fineLimit) / 64 + 1

    private var chunks: IndexChunks
    private var next: UnsafeMutableRawPointer
    private var left = 0
    /// The free lists. Each free block stores the address of the next one in its first 8 bytes.
    private let free: UnsafeMutablePointer<UnsafeMutableRawPointer?>
    /// Bytes in the bodies of leaves.
    private(set) var bodyBytes = 0
    /// Bytes in chunks and bodies, for metrics. Large blocks only count in `usedBytes`.
    var reservedBytes: Int { chunks.reservedBytes + bodyBytes }
    /// Allocated bytes that have not been released, rounded up to their size classes. For metrics and leak tests.
    private(set) var usedBytes = 0
    /// Number of blocks from malloc. The owner must release them before the arena is destroyed.
    private(set) var largeBlocks = 0

    init(chunkBytes: Int) {
        chunks = IndexChunks(maxSize: chunkBytes)
        free = .allocate(capacity: Self.classCount)
        free.initialize(repeating: nil, count: Self.classCount)
        next = UnsafeMutableRawPointer(free)
    }

    deinit {
        free.deallocate()
    }

    /// The actual size of an allocation of `size` bytes. A block can grow up to it without a new allocation.
    @inline(__always) static func rounded(_ size: Int) -> Int {
        if size <= fineLimit { return max(8, (size &+ 7) & ~7) }
        if size <= largestClass { return (size &+ 63) & ~63 }
        return size
    }

    @inline(__always) private static func sizeClass(_ rounded: Int) -> Int {
        rounded <= fineLimit
            ? rounded / 8 &- 1 : fineLimit / 8 &+ (rounded &- fineLimit) / 64 &- 1
    }

    @inline(__always) mutating func allocate(_ size: Int) -> UnsafeMutableRawPointer {
        let rounded = Self.rounded(size)
        usedBytes &+= rounded
        if rounded > Self.largestClass {
            largeBlocks &+= 1
            return Self.system(rounded)
        }
        let sizeClass = Self.sizeClass(rounded)
        if let block = free[sizeClass] {
            free[sizeClass] = block.load(as: UnsafeMutableRawPointer?.self)
            return block
        }
        if left < rounded { newChunk() }
        let block = next
        next += rounded
        left &-= rounded
        return block
    }

    @inline(__always) mutating func release(_ block: UnsafeMutableRawPointer, _ size: Int) {
        let rounded = Self.rounded(size)
        usedBytes &-= rounded
        if rounded > Self.largestClass {
            largeBlocks &-= 1
            Glibc.free(block)
            return
        }
        let sizeClass = Self.sizeClass(rounded)
        block.storeBytes(of: free[sizeClass], as: UnsafeMutableRawPointer?.self)
        free[sizeClass] = block
    }

    /// Moves a block to a larger one. Blocks from malloc grow in place if possible.
    mutating func grow(
        _ block: UnsafeMutableRawPointer, from size: Int, to newSize: Int
    ) -> UnsafeMutableRawPointer {
        if size > Self.largestClass && newSize > Self.largestClass {
            usedBytes &+= newSize &- size
            guard let grown = realloc(block, newSize) else {
                preconditionFailure("out of memory: \(newSize) bytes for the key index")
            }
            return grown
        }
        let grown = allocate(newSize)
        grown.copyMemory(from: block, byteCount: min(size, newSize))
        release(block, size)
        return grown
    }

    /// Allocates, resizes or frees the body of a leaf. Bodies come from malloc, which joins free blocks. Leaves tend to
    /// grow together, so free lists would fill with sizes that no leaf needs any more.
    mutating func resizeBody(_ body: UnsafeMutableRawPointer?, from size: Int, to newSize: Int)
        -> UnsafeMutableRawPointer?
    {
        bodyBytes &+= newSize &- size
        if newSize == 0 {
            Glibc.free(body)
            return nil
        }
        guard let resized = realloc(body, newSize) else {
            preconditionFailure("out of memory: \(newSize) bytes for the key index")
        }
        return resized
    }

    private mutating func newChunk() {
        // The rest of the old chunk goes to the free lists.
        while left >= 8 {
            let chunk = left >= 64 ? min(Self.largestClass, left & ~63) : left & ~7
            let size = chunk <= Self.fineLimit ? chunk : chunk & ~63
            let sizeClass = Self.sizeClass(size)
            next.storeBytes(of: free[sizeClass], as: UnsafeMutableRawPointer?.self)
            free[sizeClass] = next
            next += size
            left &-= size
        }
        (next, left) = chunks.make()
    }

    private static func system(_ size: Int) -> UnsafeMutableRawPointer {
        guard let block = malloc(size) else {
            preconditionFailure("out of memory: \(size) bytes for the key index")
        }
        return block
    }
}
