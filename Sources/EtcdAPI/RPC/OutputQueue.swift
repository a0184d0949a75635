import DequeModule
import Glibc
import NIOCore

/// The bytes that one stream still has to send, in order, framed as gRPC messages.
///
/// Small messages are copied into one reusable buffer. Large ones, which many queues may share, are retained, and copied
/// only once, into the connection's output. Each segment covers the next bytes of the buffer and one retained block. The
/// rest of the buffer follows the last segment.
///
///     buffer   [ prefix small prefix ][ prefix head ][ prefix small ]
///     segments [ buffered, block     ][ buffered, block ]  uncovered
struct OutputQueue: ~Copyable {
    /// The first byte of a prefix. Only the queue for a ``CallTransport`` gives each part of a message a prefix of its own.
    enum Flag: UInt8 { case message, part, lastPart }

    private struct Segment {
        /// Bytes of the buffer that come before the block and have not been taken.
        var buffered: Int
        var block: [UInt8]
    }

    /// Messages up to this many bytes are copied rather than retained.
    static let copyLimitBytes = 2048
    /// The same for shared blocks. It is lower, because thousands of queues may each hold a copy.
    private static let sharedCopyLimitBytes = 512
    /// A buffer larger than this is freed when the queue becomes empty.
    private static let keepBytes = 8192

    private var base: UnsafeMutableRawPointer?
    private var capacity = 0
    private var start = 0
    private var end = 0
    private var uncovered = 0
    private var segments: Deque<Segment> = []
    /// Bytes of the first segment's block that have been taken.
    private var blockOffset = 0
    /// All bytes in the queue.
    private(set) var count = 0

    /// The bytes that stay in memory. A block is released only with its last byte.
    var retainedBytes: Int { count + blockOffset + start }

    init() {}

    deinit {
        base?.deallocate()
    }

    /// Queues one message, copying it.
    mutating func append(message: UnsafeRawBufferPointer) {
        appendPrefix(message.count, start: message)
    }

    /// Queues one message. A large one is retained, not copied.
    mutating func append(message: [UInt8]) {
        if message.count <= Self.copyLimitBytes {
            message.withUnsafeBytes { append(message: $0) }
        } else {
            appendPrefix(message.count, start: UnsafeRawBufferPointer(start: nil, count: 0))
            appendSegment(message)
        }
    }

    /// Queues the prefix of a message whose `length` bytes follow in parts.
    mutating func beginMessage(length: Int, flag: Flag = .message) {
        appendPrefix(length, flag: flag, start: UnsafeRawBufferPointer(start: nil, count: 0))
    }

    /// Queues a part of a message. It is retained, not copied.
    mutating func append(part: [UInt8]) { appendSegment(part) }

    /// Queues bytes that are not a gRPC message.
    mutating func append(plain bytes: UnsafeRawBufferPointer) { appendCopy(bytes) }

    /// Queues one message made of private bytes followed by a shared block.
    @inline(__always)
    mutating func append(head: UnsafeRawBufferPointer, shared: [UInt8]) {
        appendPrefix(head.count + shared.count, start: head)
        if shared.count <= Self.sharedCopyLimitBytes {
            shared.withUnsafeBytes { appendCopy($0) }
        } else {
            appendSegment(shared)
        }
    }

    /// Moves the first `wanted` bytes to the end of `out`. There must be that many.
    mutating func drain(_ wanted: Int, into out: inout ByteBuffer) {
        precondition(wanted <= count, "drain of \(wanted) bytes from \(count)")
        out.writeWithUnsafeMutableBytes(minimumWritableBytes: wanted) { place in
            var place = UnsafeMutableRawBufferPointer(rebasing: place[..<wanted])
            if !segments.isEmpty { takeSegments(into: &place) }
            uncovered -= takeBuffered(uncovered, into: &place)
            return wanted
        }
        count -= wanted
        if count == 0 { resetWhenEmpty() }
    }

    /// Drops everything and frees large buffers.
    mutating func removeAll() {
        segments = []
        blockOffset = 0
        uncovered = 0
        count = 0
        resetWhenEmpty()
    }

    /// Queues the prefix of a message of `length` bytes, and its first bytes.
    @inline(__always)
    private mutating func appendPrefix(_ length: Int, flag: Flag = .message, start: UnsafeRawBufferPointer) {
        precondition(length <= Int(UInt32.max), "message of \(length) bytes")
        let place = extend(by: 5 + start.count)
        place.storeBytes(of: flag.rawValue, as: UInt8.self)
        place.storeBytes(of: UInt32(truncatingIfNeeded: length).bigEndian, toByteOffset: 1, as: UInt32.self)
        if let source = start.baseAddress { (place + 5).copyMemory(from: source, byteCount: start.count) }
    }

    private mutating func appendCopy(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count > 0, let source = bytes.baseAddress else { return }
        extend(by: bytes.count).copyMemory(from: source, byteCount: bytes.count)
    }

    /// Adds `length` bytes to the buffer, at least one. The caller must fill them.
    @inline(__always)
    private mutating func extend(by length: Int) -> UnsafeMutableRawPointer {
        if capacity - end < length { makeRoom(length) }
        guard let place = base?.advanced(by: end) else { preconditionFailure("no buffer for \(length) bytes") }
        end += length
        uncovered += length
        count += length
        return place
    }

    @inline(__always)
    private mutating func appendSegment(_ block: [UInt8]) {
        segments.append(Segment(buffered: uncovered, block: block))
        uncovered = 0
        count += block.count
    }

    /// Copies as much of `bytes` as fits to the start of `place`, and removes that part from `place`. Returns its length.
    @inline(__always)
    private static func copy(_ bytes: UnsafeRawBufferPointer, into place: inout UnsafeMutableRawBufferPointer) -> Int {
        let length = min(bytes.count, place.count)
        place.copyMemory(from: UnsafeRawBufferPointer(rebasing: bytes[..<length]))
        place = UnsafeMutableRawBufferPointer(rebasing: place[length...])
        return length
    }

    @inline(__always)
    private mutating func takeBuffered(_ length: Int, into place: inout UnsafeMutableRawBufferPointer) -> Int {
        let moved = Self.copy(UnsafeRawBufferPointer(start: base.map { $0 + start }, count: length), into: &place)
        start += moved
        return moved
    }

    /// Takes segments until `place` is full or none is left.
    private mutating func takeSegments(into place: inout UnsafeMutableRawBufferPointer) {
        while let first = segments.first, !place.isEmpty {
            segments[0].buffered -= takeBuffered(first.buffered, into: &place)
            let offset = blockOffset
            blockOffset += first.block.withUnsafeBytes {
                Self.copy(UnsafeRawBufferPointer(rebasing: $0[offset...]), into: &place)
            }
            if blockOffset < first.block.count { return }
            segments.removeFirst()
            blockOffset = 0
        }
        // A deque never shrinks, and thousands of streams may be idle.
        if segments.isEmpty { segments = [] }
    }

    private mutating func resetWhenEmpty() {
        start = 0
        end = 0
        if capacity > Self.keepBytes {
            base?.deallocate()
            base = nil
            capacity = 0
        }
    }

    @inline(never)
    private mutating func makeRoom(_ length: Int) {
        let used = end - start
        if used + length <= capacity, start >= used {
            if let base { base.copyMemory(from: base + start, byteCount: used) }
        } else {
            var grown = max(256, capacity)
            while grown < used + length { grown *= 2 }
            let bigger = UnsafeMutableRawPointer.allocate(byteCount: grown, alignment: 8)
            if let base, used > 0 { bigger.copyMemory(from: base + start, byteCount: used) }
            base?.deallocate()
            base = bigger
            capacity = grown
        }
        start = 0
        end = used
    }
}

/// Whether two byte ranges of equal length hold the same bytes.
@inline(__always)
func equalBytes(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Bool {
    guard let left = a.baseAddress, let right = b.baseAddress else { return a.count == b.count }
    return memcmp(left, right, a.count) == 0
}

extension UnsafeRawBufferPointer {
    /// Whether the bytes are exactly those of a literal.
    @inline(__always)
    func equals(_ literal: StaticString) -> Bool {
        guard let base = baseAddress else { return literal.utf8CodeUnitCount == 0 }
        return count == literal.utf8CodeUnitCount && memcmp(base, literal.utf8Start, count) == 0
    }

    /// Whether the bytes begin with those of a literal.
    @inline(__always)
    func hasPrefix(_ literal: StaticString) -> Bool {
        guard let base = baseAddress else { return literal.utf8CodeUnitCount == 0 }
        return count >= literal.utf8CodeUnitCount
            && memcmp(base, literal.utf8Start, literal.utf8CodeUnitCount) == 0
    }
}
