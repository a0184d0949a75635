/// The fields of a header block that a client sends again and again.
///
/// A client that repeats a call often repeats its header block too, byte for byte. If the block leaves the HPACK table
/// unchanged, it means the same each time, and need not be decoded again. Any other block may change the table, so only
/// the latest one is kept.
struct RepeatedHeaders {
    /// Longer blocks are not kept.
    static var maxBlockBytes: Int { 512 }
    /// The most bytes of names and values. A few bytes of a block can stand for many.
    static var maxFieldBytes: Int { 2048 }

    enum Sighting {
        /// Decode the block.
        case new
        /// Decode the block and pass its fields to `add`.
        case repeated
        /// Use `forEach` instead of decoding the block.
        case known
    }

    private var block: [UInt8] = []
    /// Names and values, one after the other.
    private var text: [UInt8] = []
    private var lengths: [(name: Int, value: Int)] = []
    /// What the next sighting of `block` is.
    private var next = Sighting.new

    /// Call it for each block of the connection, in order.
    mutating func see(_ incoming: UnsafeRawBufferPointer) -> Sighting {
        guard incoming.count == block.count, !block.isEmpty, block.withUnsafeBytes(incoming.equals) else {
            block.removeAll(keepingCapacity: true)
            if incoming.count <= Self.maxBlockBytes, Self.leavesTableUnchanged(incoming) {
                block.append(contentsOf: incoming)
            }
            next = .repeated
            return .new
        }
        guard next == .repeated else { return next }
        text.removeAll(keepingCapacity: true)
        lengths.removeAll(keepingCapacity: true)
        next = .known
        return .repeated
    }

    /// Keeps the next field of a repeated block.
    mutating func add(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        guard next == .known, text.count + name.count + value.count <= Self.maxFieldBytes else {
            next = .new
            return
        }
        text.append(contentsOf: name)
        text.append(contentsOf: value)
        lengths.append((name.count, value.count))
    }

    /// Calls `field` with each name and value of a known block.
    @inline(__always)
    func forEach(_ field: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(Violation) -> Void) throws(Violation)
    {
        try text.withUnsafeBufferPointer { text throws(Violation) in
            var rest = UnsafeRawBufferPointer(text)[...]
            for (name, value) in lengths {
                let both = rest.prefix(name + value)
                rest = rest.dropFirst(name + value)
                try field(.init(rebasing: both.prefix(name)), .init(rebasing: both.suffix(value)))
            }
        }
    }

    /// Whether the block has only indexed fields and literals that are not indexed (RFC 7541, section 6). The result
    /// for a malformed block does not matter, because the decoder refuses it.
    static func leavesTableUnchanged(_ block: UnsafeRawBufferPointer) -> Bool {
        var rest = block[...]
        while let first = rest.first {
            let isIndexed = first & 0x80 != 0
            // 01 adds an entry to the table, and 001 changes its size.
            guard isIndexed || first & 0x60 == 0, let index = integer(&rest, prefix: isIndexed ? 0x7F : 0x0F) else {
                return false
            }
            let strings = isIndexed ? 0 : index == 0 ? 2 : 1
            for _ in 0..<strings {
                guard let length = integer(&rest, prefix: 0x7F) else { return false }
                rest = rest.dropFirst(length)
            }
        }
        return true
    }

    /// Reads an integer (RFC 7541, section 5.1). Returns nil if it is cut off or has more than three bytes.
    private static func integer(_ rest: inout Slice<UnsafeRawBufferPointer>, prefix: UInt8) -> Int? {
        guard let first = rest.popFirst() else { return nil }
        var value = Int(first & prefix)
        if value < prefix { return value }
        for shift in stride(from: 0, through: 7, by: 7) {
            guard let byte = rest.popFirst() else { return nil }
            value += Int(byte & 0x7F) << shift
            if byte < 0x80 { return value }
        }
        return nil
    }
}
