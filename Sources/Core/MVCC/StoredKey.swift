/// A whole key in the arena, as length UInt32 and bytes: a separator of an inner node, or a long key of a leaf.
struct StoredKey {
    private let raw: UnsafeMutableRawPointer

    init(_ key: UnsafeRawBufferPointer, _ arena: inout KeyArena) {
        precondition(key.count <= Int(Int32.max), "key of \(key.count) bytes")
        raw = arena.allocate(4 &+ key.count)
        raw.storeBytes(of: UInt32(key.count), as: UInt32.self)
        key.copy(to: raw + 4)
    }

    @inline(__always) var bytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: raw + 4, count: Int(raw.load(as: UInt32.self)))
    }

    func release(_ arena: inout KeyArena) { arena.release(raw, 4 &+ bytes.count) }
}

extension UnsafeRawBufferPointer {
    /// All but the first `length` bytes, which must exist.
    @inline(__always) func after(_ length: Int) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: baseAddress?.advanced(by: length), count: count &- length)
    }

    @inline(__always) func copy(to target: UnsafeMutableRawPointer) {
        if let baseAddress { target.copyMemory(from: baseAddress, byteCount: count) }
    }

    /// The number of bytes with which both begin.
    @inline(__always) func commonPrefix(_ other: UnsafeRawBufferPointer) -> Int {
        guard let left = baseAddress, let right = other.baseAddress else { return 0 }
        let limit = Swift.min(count, other.count)
        var length = 0
        while length &+ 8 <= limit {
            let difference =
                (left + length).loadUnaligned(as: UInt64.self) ^ (right + length).loadUnaligned(as: UInt64.self)
            if difference != 0 { return length &+ difference.littleEndian.trailingZeroBitCount / 8 }
            length &+= 8
        }
        while length < limit && self[length] == other[length] { length &+= 1 }
        return length
    }
}
