// HPACK (RFC 7541), by nghttp2. Each direction of a connection has a table, so every block must be decoded or encoded,
// in wire order.

import CMoonraftNGHTTP2
import NIOCore

/// Decodes the header blocks that a client sends.
final class HeaderDecoder {
    private let inflater: OpaquePointer

    init() {
        var inflater: OpaquePointer?
        nghttp2_hd_inflate_new(&inflater)
        guard let inflater else { preconditionFailure("no memory for an HPACK decoder") }
        self.inflater = inflater
    }

    deinit { nghttp2_hd_inflate_del(inflater) }

    /// Calls `field` with each name and value. Their bytes are valid only during the call. After an error, the decoder
    /// must not be used again.
    @inline(__always)
    func decode(
        _ block: UnsafeRawBufferPointer,
        _ field: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(Violation) -> Void
    ) throws(Violation) {
        var rest = block
        while true {
            var found = nghttp2_nv()
            var flags: Int32 = 0
            let used = nghttp2_hd_inflate_hd2(
                inflater, &found, &flags, rest.baseAddress?.assumingMemoryBound(to: UInt8.self), rest.count, 1)
            guard used >= 0 else { throw .malformed("header block cannot be decoded", .compressionError) }
            rest = UnsafeRawBufferPointer(rebasing: rest[used...])
            guard UInt32(flags) & NGHTTP2_HD_INFLATE_EMIT.rawValue != 0 else { break }
            let name = UnsafeRawBufferPointer(start: found.name, count: found.namelen)
            let value = UnsafeRawBufferPointer(start: found.value, count: found.valuelen)
            try field(name, value)
        }
        nghttp2_hd_inflate_end_headers(inflater)
    }
}

/// Encodes the header blocks of responses, and writes their frames.
final class HeaderEncoder {
    /// The header blocks that nearly every call sends.
    enum Common {
        case head
        case trailers

        fileprivate var list: HeaderList {
            var list = HeaderList()
            switch self {
            case .head:
                list.add(":status", "200")
                list.add("content-type", "application/grpc")
            case .trailers: list.add("grpc-status", "0")
            }
            return list
        }
    }

    /// The default of SETTINGS_HEADER_TABLE_SIZE. The encoder uses no more, even if the peer offers it.
    private static var tableBytes: Int { 4096 }

    private let deflater: OpaquePointer
    /// The common blocks, once they only refer to the table: one byte for each field. They are valid until the table
    /// changes.
    private var head: UInt16?
    private var trailers: UInt8?

    init() {
        var deflater: OpaquePointer?
        nghttp2_hd_deflate_new(&deflater, Self.tableBytes)
        guard let deflater else { preconditionFailure("no memory for an HPACK encoder") }
        self.deflater = deflater
    }

    deinit { nghttp2_hd_deflate_del(deflater) }

    /// The peer has changed the size of its table.
    func resize(to bytes: Int) {
        nghttp2_hd_deflate_change_table_size(deflater, bytes)
        head = nil
        trailers = nil
    }

    @inline(__always)
    func write(_ common: Common, stream: Int32, to out: inout ByteBuffer) {
        switch common {
        case .head:
            guard let head else { return learn(common, stream: stream, &out) }
            Self.write(head, .endHeaders, stream, &out)
        case .trailers:
            guard let trailers else { return learn(common, stream: stream, &out) }
            Self.write(trailers, [.endHeaders, .endStream], stream, &out)
        }
    }

    func write(_ list: HeaderList, stream: Int32, ends: Bool, to out: inout ByteBuffer) {
        Self.write(encode(list), stream: stream, ends: ends, &out)
    }

    private func learn(_ common: Common, stream: Int32, _ out: inout ByteBuffer) {
        let list = common.list
        let block = encode(list)
        Self.write(block, stream: stream, ends: common == .trailers, &out)
        guard block.count == list.count else { return }
        switch common {
        case .head: head = block.withUnsafeBytes { $0.loadUnaligned(as: UInt16.self) }
        case .trailers: trailers = block[0]
        }
    }

    private func encode(_ list: consuming HeaderList) -> [UInt8] {
        list.withFields { fields, count in
            let bound = nghttp2_hd_deflate_bound(deflater, fields, count)
            return [UInt8](unsafeUninitializedCapacity: bound) { block, length in
                length = nghttp2_hd_deflate_hd(deflater, block.baseAddress, bound, fields, count)
                precondition(length >= 0, "HPACK encoder: error \(length) with \(bound) bytes of room")
                // A field that adds an entry or changes the table's size takes more than one byte.
                if length != count {
                    head = nil
                    trailers = nil
                }
            }
        }
    }

    @inline(__always)
    private static func write<Block: BitwiseCopyable>(
        _ block: Block, _ flags: FrameHeader.Flags, _ stream: Int32, _ out: inout ByteBuffer
    ) {
        let size = FrameHeader.size + MemoryLayout<Block>.size
        out.writeWithUnsafeMutableBytes(minimumWritableBytes: size) { place in
            FrameHeader(.headers, flags, stream: stream, length: MemoryLayout<Block>.size).store(at: place)
            place.storeBytes(of: block, toByteOffset: FrameHeader.size, as: Block.self)
            return size
        }
    }

    /// One HEADERS frame, and as many CONTINUATION frames as the block needs.
    private static func write(_ block: [UInt8], stream: Int32, ends: Bool, _ out: inout ByteBuffer) {
        var rest = block[...]
        var kind = FrameHeader.Kind.headers
        var flags: FrameHeader.Flags = ends ? .endStream : []
        repeat {
            let fragment = rest.prefix(FrameHeader.maxLength)
            rest = rest.dropFirst(fragment.count)
            if rest.isEmpty { flags.insert(.endHeaders) }
            out.write(FrameHeader(kind, flags, stream: stream, length: fragment.count))
            out.writeBytes(fragment)
            kind = .continuation
            flags = []
        } while !rest.isEmpty
    }
}

/// A short list of headers in the form that nghttp2 takes.
///
/// All names and values are copied into one buffer. nghttp2 copies what it keeps, so the list may be dropped at once.
struct HeaderList {
    private var storage: [UInt8] = []
    private var spans: [(name: Range<Int>, value: Range<Int>)] = []

    var isEmpty: Bool { spans.isEmpty }
    var count: Int { spans.count }

    mutating func add(_ name: String, _ value: some Collection<UInt8>) {
        let start = storage.count
        storage.append(contentsOf: name.utf8)
        let middle = storage.count
        storage.append(contentsOf: value)
        spans.append((start..<middle, middle..<storage.count))
    }

    mutating func add(_ name: String, _ value: String) { add(name, value.utf8) }

    /// Calls `body` with the list. The pointers are valid only during the call.
    mutating func withFields<R>(
        _ body: (UnsafeMutablePointer<nghttp2_nv>?, Int) -> R
    ) -> R {
        let spans = spans
        return storage.withUnsafeMutableBufferPointer { bytes in
            guard let base = bytes.baseAddress else { return body(nil, 0) }
            var fields = spans.map { span in
                nghttp2_nv(
                    name: base + span.name.lowerBound, value: base + span.value.lowerBound,
                    namelen: span.name.count, valuelen: span.value.count,
                    flags: UInt8(NGHTTP2_NV_FLAG_NONE.rawValue))
            }
            return fields.withUnsafeMutableBufferPointer { body($0.baseAddress, $0.count) }
        }
    }
}
