import NIOCore

/// A request of the JSON gateway in the form that programs send: `POST /v3/…` with a length and a body.
///
/// It is read in one pass, which costs a fraction of the general parser. Every other request is left
/// to that parser, with all that follows on the connection, so that the two can never disagree about where a request ends.
struct HTTP1SimpleRequest {
    enum Reading {
        case whole(HTTP1SimpleRequest)
        case incomplete
        case other
    }

    /// Longer requests are for the general parser, which need not hold them in one piece.
    static let maximumBytes = 32 << 10

    let target: String
    /// Without those that say nothing about the request, such as `accept`.
    private(set) var headers: [(name: String, value: String)] = []
    private(set) var body: [UInt8] = []

    static func read(_ buffer: ByteBuffer) -> Reading {
        guard buffer.readableBytes <= maximumBytes else { return .other }
        return buffer.withUnsafeReadableBytes { read($0) }
    }

    private static func read(_ bytes: UnsafeRawBufferPointer) -> Reading {
        let start: StaticString = "POST /v3"
        guard bytes.count >= start.utf8CodeUnitCount else {
            return bytes.elementsEqual(UnsafeBufferPointer(start: start.utf8Start, count: bytes.count))
                ? .incomplete : .other
        }
        guard bytes.hasPrefix(start) else { return .other }
        guard var end = line(bytes, from: 0) else { return .incomplete }
        guard bytes[end] == 0x0D else { return .other }
        let version: StaticString = " HTTP/1.1"
        let targetEnd = end - version.utf8CodeUnitCount
        guard targetEnd > 5, UnsafeRawBufferPointer(rebasing: bytes[targetEnd..<end]).equals(version),
            bytes[5..<targetEnd].allSatisfy({ $0 > 0x20 && $0 < 0x7F })
        else { return .other }
        var request = HTTP1SimpleRequest(target: String(decoding: bytes[5..<targetEnd], as: UTF8.self))
        var length: Int?
        while true {
            let lineStart = end + 2
            guard let next = line(bytes, from: lineStart) else { return .incomplete }
            end = next
            guard bytes[end] == 0x0D else { return .other }
            if end == lineStart { break }
            guard let colon = bytes.position(of: UInt8(ascii: ":"), from: lineStart), colon > lineStart, colon < end,
                bytes[lineStart..<colon].allSatisfy(isNameByte),
                bytes[colon..<end].allSatisfy({ $0 >= 0x20 && $0 != 0x7F })
            else { return .other }
            let name = UnsafeRawBufferPointer(rebasing: bytes[lineStart..<colon])
            var first = colon + 1
            while first < end, bytes[first] == 0x20 { first += 1 }
            var last = end
            while last > first, bytes[last - 1] == 0x20 { last -= 1 }
            let value = UnsafeRawBufferPointer(rebasing: bytes[first..<last])
            switch role(name) {
            case .length:
                guard length == nil, let number = number(value) else { return .other }
                length = number
            case .connection:
                guard value.elementsEqual("keep-alive".utf8, by: { $0 | 0x20 == $1 }) else { return .other }
            case .unusual: return .other
            case .ignored: break
            case .kept:
                request.headers.append(
                    (String(decoding: name, as: UTF8.self), String(decoding: value, as: UTF8.self)))
            }
        }
        guard let length, length <= maximumBytes else { return .other }
        let bodyStart = end + 2
        if bytes.count < bodyStart + length { return .incomplete }
        // Another request follows before this one has been answered.
        guard bytes.count == bodyStart + length else { return .other }
        request.body = Array(bytes[bodyStart...])
        return .whole(request)
    }

    /// The place before the next line feed, where a carriage return must stand. Nil if the line is not complete.
    private static func line(_ bytes: UnsafeRawBufferPointer, from start: Int) -> Int? {
        bytes.position(of: 0x0A, from: start).map { $0 - 1 }
    }

    private enum Role { case length, connection, ignored, kept, unusual }

    private static func role(_ name: UnsafeRawBufferPointer) -> Role {
        func matches(_ text: StaticString) -> Bool {
            name.elementsEqual(UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount)) {
                $0 | 0x20 == $1
            }
        }
        return switch name.count {
        case 14 where matches("content-length"): .length
        case 6 where matches("accept"), 10 where matches("user-agent"), 12 where matches("content-type"),
            15 where matches("accept-encoding"):
            .ignored
        case 10 where matches("connection"): .connection
        // They change how the body or the connection is read.
        case 2 where matches("te"), 6 where matches("expect"), 7 where matches("upgrade"), 7 where matches("trailer"),
            17 where matches("transfer-encoding"):
            .unusual
        default: .kept
        }
    }

    private static func isNameByte(_ byte: UInt8) -> Bool {
        byte | 0x20 &- 0x61 < 26 || byte &- 0x30 < 10 || byte == UInt8(ascii: "-")
    }

    private static func number(_ text: UnsafeRawBufferPointer) -> Int? {
        guard (1...9).contains(text.count), text.allSatisfy({ $0 &- 0x30 < 10 }) else { return nil }
        return text.reduce(0) { $0 * 10 + Int($1 &- 0x30) }
    }
}
