/// Reads the frames that a client sends over a WebSocket (RFC 6455), and writes those of the server.
struct WebSocketFrames {
    enum Event: Equatable {
        case message([UInt8])
        case ping([UInt8])
        case pong
        case close
    }

    /// Why the connection must end. The client gets the code and the text.
    struct Problem: Error, Equatable {
        let code: UInt16
        let text: String

        static func `protocol`(_ text: String) -> Problem { Problem(code: 1002, text: text) }
    }

    enum Opcode: UInt8 {
        case continuation = 0
        case text = 1
        case binary = 2
        case close = 8
        case ping = 9
        case pong = 10

        var isControl: Bool { rawValue >= 8 }
    }

    private let maximumMessageBytes: Int
    /// Frames that are not complete.
    private var held: [UInt8] = []
    /// The parts of a message so far; nil between messages.
    private var message: (isText: Bool, bytes: [UInt8])?

    init(maximumMessageBytes: Int) { self.maximumMessageBytes = maximumMessageBytes }

    /// Bytes that wait for the rest of their message.
    var heldBytes: Int { held.count + (message?.bytes.count ?? 0) }

    mutating func receive(_ bytes: some Sequence<UInt8>, _ body: (Event) -> Void) throws(Problem) {
        held.append(contentsOf: bytes)
        var start = 0
        while let (event, end) = try frame(at: start) {
            start = end
            if let event { body(event) }
        }
        held.removeFirst(start)
    }

    /// Reads one frame. Returns the event that it completes and its end, or nil if it is not complete.
    private mutating func frame(at start: Int) throws(Problem) -> (Event?, Int)? {
        guard held.count >= start + 2 else { return nil }
        let (first, second) = (held[start], held[start + 1])
        guard first & 0x70 == 0 else { throw .protocol("a reserved bit is set") }
        guard let opcode = Opcode(rawValue: first & 0x0F) else { throw .protocol("unknown opcode") }
        guard second & 0x80 != 0 else { throw .protocol("a frame is not masked") }
        let isLast = first & 0x80 != 0
        var length = Int(second & 0x7F)
        var offset = start + 2
        if opcode.isControl && (!isLast || length > 125) { throw .protocol("a control frame is too long") }
        if length >= 126 {
            let size = length == 126 ? 2 : 8
            guard held.count >= offset + size else { return nil }
            let long = held[offset..<offset + size].reduce(0 as UInt64) { $0 << 8 | UInt64($1) }
            length = Int(clamping: long)
            offset += size
        }
        guard length <= maximumMessageBytes - (message?.bytes.count ?? 0) else {
            throw Problem(code: 1009, text: "a message has at most \(maximumMessageBytes) bytes")
        }
        guard held.count >= offset + 4 + length else { return nil }
        let mask = Array(held[offset..<offset + 4])
        offset += 4
        var payload = Array(held[offset..<offset + length])
        for index in payload.indices { payload[index] ^= mask[index & 3] }
        return (try event(opcode, payload, isLast: isLast), offset + length)
    }

    private mutating func event(_ opcode: Opcode, _ payload: [UInt8], isLast: Bool) throws(Problem) -> Event? {
        switch opcode {
        case .ping: return .ping(payload)
        case .pong: return .pong
        case .close: return .close
        case .text, .binary:
            guard message == nil else { throw .protocol("a message begins inside another") }
            message = (opcode == .text, payload)
        case .continuation:
            guard message != nil else { throw .protocol("no message has begun") }
            message?.bytes.append(contentsOf: payload)
        }
        guard isLast, let whole = message else { return nil }
        message = nil
        guard !whole.isText || String(validating: whole.bytes, as: UTF8.self) != nil else {
            throw Problem(code: 1007, text: "the text is no UTF-8")
        }
        return .message(whole.bytes)
    }

    /// The head of a frame that the server sends.
    static func head(_ opcode: Opcode, _ length: Int) -> [UInt8] {
        var head = [0x80 | opcode.rawValue]
        if length < 126 {
            head.append(UInt8(length))
        } else {
            let size = length <= 0xFFFF ? 2 : 8
            head.append(size == 2 ? 126 : 127)
            for place in (0..<size).reversed() { head.append(UInt8(truncatingIfNeeded: length >> (8 * place))) }
        }
        return head
    }

    /// The payload of a frame that closes the connection.
    static func closing(_ code: UInt16, _ text: String) -> [UInt8] {
        // A control frame has room for 125 bytes.
        [UInt8(code >> 8), UInt8(code & 0xFF)] + Array(text.utf8.prefix(123))
    }
}
