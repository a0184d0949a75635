// Memory for index nodes. They are aligned to cache lines, allocated from large chunks and reused through two free
// lists.

/// Allocates leaf and inner nodes. Chunks are freed only together with the pool.
struct NodePool: ~Copyable {
    private var leafChunks: IndexChunks
    private var innerChunks: IndexChunks
    private var freeLeaf: UnsafeMutableRawPointer?
    private var freeInner: UnsafeMutableRawPointer?
    /// Bytes allocated from the system, for metrics.
    var reservedBytes: Int { leafChunks.reservedBytes + innerChunks.reservedBytes }
    /// Allocated nodes that have not been released, for leak tests.
    private(set) var nodesInUse = 0

    init(chunkBytes: Int) {
        leafChunks = IndexChunks(maxSize: chunkBytes)
        innerChunks = IndexChunks(maxSize: chunkBytes)
    }

    mutating func make(isLeaf: Bool) -> IndexNode {
        if isLeaf && freeLeaf == nil {
            freeLeaf = Self.carve(IndexLeaf.size, leafChunks.make())
        } else if !isLeaf && freeInner == nil {
            freeInner = Self.carve(IndexNode.innerSize, innerChunks.make())
        }
        guard let raw = isLeaf ? freeLeaf : freeInner else {
            preconditionFailure("no free node after carving a chunk")
        }
        let rest = raw.load(as: UnsafeMutableRawPointer?.self)
        if isLeaf { freeLeaf = rest } else { freeInner = rest }
        nodesInUse &+= 1
        let node = IndexNode(raw)
        node.initialize(isLeaf: isLeaf)
        return node
    }

    mutating func release(_ node: IndexNode) {
        nodesInUse &-= 1
        if node.isLeaf {
            node.raw.storeBytes(of: freeLeaf, as: UnsafeMutableRawPointer?.self)
            freeLeaf = node.raw
        } else {
            node.raw.storeBytes(of: freeInner, as: UnsafeMutableRawPointer?.self)
            freeInner = node.raw
        }
    }

    /// Turns a new chunk into a free list.
    private static func carve(
        _ size: Int, _ chunk: (start: UnsafeMutableRawPointer, size: Int)
    ) -> UnsafeMutableRawPointer {
        var next: UnsafeMutableRawPointer?
        for position in stride(from: chunk.size / size &- 1, through: 0, by: -1) {
            let node = chunk.start + position &* size
            node.storeBytes(of: next, as: UnsafeMutableRawPointer?.self)
            next = node
        }
        return chunk.start
    }
}
