import NIOCore

/// The nine bytes before each HTTP/2 frame (RFC 9113, section 4.1).
struct FrameHeader {
    struct Kind: Equatable {
        let rawValue: UInt8

        static var data: Kind { Kind(rawValue: 0) }
        static var headers: Kind { Kind(rawValue: 1) }
        static var priority: Kind { Kind(rawValue: 2) }
        static var reset: Kind { Kind(rawValue: 3) }
        static var settings: Kind { Kind(rawValue: 4) }
        static var pushPromise: Kind { Kind(rawValue: 5) }
        static var ping: Kind { Kind(rawValue: 6) }
        static var goAway: Kind { Kind(rawValue: 7) }
        static var windowUpdate: Kind { Kind(rawValue: 8) }
        static var continuation: Kind { Kind(rawValue: 9) }
    }

    struct Flags: OptionSet {
        let rawValue: UInt8

        static var endStream: Flags { Flags(rawValue: 0x01) }
        /// In SETTINGS and PING.
        static var acknowledgement: Flags { Flags(rawValue: 0x01) }
        static var endHeaders: Flags { Flags(rawValue: 0x04) }
        static var padded: Flags { Flags(rawValue: 0x08) }
        static var priority: Flags { Flags(rawValue: 0x20) }
    }

    static var size: Int { 9 }
    /// The longest payload that every peer accepts. The server neither advertises nor sends longer ones.
    static var maxLength: Int { 16_384 }

    let kind: Kind
    let flags: Flags
    /// 0 for the connection.
    let stream: Int32
    /// Bytes of the payload.
    let length: Int

    init(_ kind: Kind, _ flags: Flags = [], stream: Int32 = 0, length: Int) {
        self.kind = kind
        self.flags = flags
        self.stream = stream
        self.length = length
    }

    /// - Parameter bytes: at least ``size`` of them.
    @inline(__always)
    init(_ bytes: UnsafeRawBufferPointer) {
        let first = bytes.bigEndian(at: 0, as: UInt32.self)
        length = Int(first >> 8)
        kind = Kind(rawValue: UInt8(truncatingIfNeeded: first))
        flags = Flags(rawValue: bytes[4])
        stream = bytes.number31(at: 5)
    }

    /// - Parameter place: has room for ``size`` bytes.
    @inline(__always)
    func store(at place: UnsafeMutableRawBufferPointer) {
        place.storeBytes(
            of: (UInt32(truncatingIfNeeded: length) << 8 | UInt32(kind.rawValue)).bigEndian, as: UInt32.self)
        place[4] = flags.rawValue
        place.storeBytes(of: stream.bigEndian, toByteOffset: 5, as: Int32.self)
    }
}

/// A frame from a client. A header block counts as one frame, even if CONTINUATION frames follow.
enum Frame {
    case data(UnsafeRawBufferPointer)
    /// An HPACK block.
    case headers(UnsafeRawBufferPointer)
    case reset
    /// Entries of ``HTTP2Setting/size`` bytes.
    case settings(UnsafeRawBufferPointer)
    case ping(UInt64)
    case goAway
    case windowUpdate(increment: Int)
    /// PRIORITY, and frames of unknown types.
    case ignored
}

/// RFC 9113, section 6.5.2.
enum HTTP2Setting: UInt16 {
    case headerTableSize = 1
    case enablePush = 2
    case maxConcurrentStreams = 3
    case initialWindowSize = 4
    case maxFrameSize = 5
    case maxHeaderListSize = 6

    /// Bytes of one entry.
    static var size: Int { 6 }
}

extension UnsafeRawBufferPointer {
    @inline(__always)
    func bigEndian<Number: FixedWidthInteger & BitwiseCopyable>(at offset: Int, as type: Number.Type) -> Number {
        Number(bigEndian: loadUnaligned(fromByteOffset: offset, as: type))
    }

    /// A number of 31 bits after a reserved bit.
    @inline(__always)
    func number31(at offset: Int) -> Int32 { bigEndian(at: offset, as: Int32.self) & .max }
}

// The frames that the server writes.
extension ByteBuffer {
    @inline(__always)
    mutating func write(_ header: FrameHeader) {
        writeWithUnsafeMutableBytes(minimumWritableBytes: FrameHeader.size) { place in
            header.store(at: place)
            return FrameHeader.size
        }
    }

    mutating func writeSettings(_ entries: [(HTTP2Setting, Int)]) {
        write(FrameHeader(.settings, length: entries.count * HTTP2Setting.size))
        for (setting, value) in entries { writeMultipleIntegers(setting.rawValue, Int32(clamping: value)) }
    }

    mutating func writePing(_ data: UInt64, _ flags: FrameHeader.Flags = []) {
        write(FrameHeader(.ping, flags, length: 8))
        writeInteger(data)
    }

    mutating func writeWindowUpdate(stream: Int32, increment: Int) {
        write(FrameHeader(.windowUpdate, stream: stream, length: 4))
        writeInteger(Int32(clamping: increment))
    }

    mutating func writeReset(stream: Int32, _ code: HTTP2ErrorCode) {
        write(FrameHeader(.reset, stream: stream, length: 4))
        writeInteger(code.rawValue)
    }

    mutating func writeGoAway(lastStream: Int32, _ code: HTTP2ErrorCode, text: StaticString = "") {
        write(FrameHeader(.goAway, length: 8 + text.utf8CodeUnitCount))
        writeMultipleIntegers(lastStream, code.rawValue)
        writeStaticString(text)
    }
}

/// HTTP/2 error codes (RFC 9113, section 7).
package enum HTTP2ErrorCode: UInt32, Sendable {
    case noError = 0
    case protocolError = 1
    case internalError = 2
    case flowControlError = 3
    case settingsTimeout = 4
    case streamClosed = 5
    case frameSizeError = 6
    case refusedStream = 7
    case cancel = 8
    case compressionError = 9
    case connectError = 10
    case enhanceYourCalm = 11
    case inadequateSecurity = 12
    case http11Required = 13
}
