import Testing

@testable import RPC

/// Frames of RFC 6455, written by hand.
@Suite struct WebSocketTests {
    private let mask: [UInt8] = [1, 2, 3, 4]

    private func frame(_ first: UInt8, _ payload: [UInt8]) -> [UInt8] {
        var head = WebSocketFrames.head(.text, payload.count)
        head[0] = first
        head[1] |= 0x80
        return head + mask + payload.enumerated().map { $1 ^ mask[$0 & 3] }
    }

    private func read(_ pieces: [[UInt8]], limit: Int = 1 << 20) throws -> [WebSocketFrames.Event] {
        var frames = WebSocketFrames(maximumMessageBytes: limit)
        var events: [WebSocketFrames.Event] = []
        for piece in pieces { try frames.receive(piece) { events.append($0) } }
        return events
    }

    @Test(arguments: [0, 1, 125, 126, 65535, 65536, 200_000])
    func messagesOfEveryLength(_ count: Int) throws {
        let text = [UInt8](repeating: 0x61, count: count)
        #expect(try read([frame(0x81, text)]) == [.message(text)])
    }

    @Test func bytesMayComeOneByOne() throws {
        let bytes = frame(0x81, [0x61]) + frame(0x89, [1, 2]) + frame(0x82, [0xFF])
        #expect(try read(bytes.map { [$0] }) == [.message([0x61]), .ping([1, 2]), .message([0xFF])])
        #expect(try read([bytes]) == [.message([0x61]), .ping([1, 2]), .message([0xFF])])
    }

    @Test func aMessageInPartsWithAPingBetween() throws {
        let bytes = frame(0x01, [0xC3]) + frame(0x89, []) + frame(0x80, [0xA4])
        #expect(try read([bytes]) == [.ping([]), .message([0xC3, 0xA4])])
    }

    @Test func mistakesEndTheConnection() {
        let cases: [(UInt16, [UInt8])] = [
            (1002, [0x81, 0x01, 0x61]),  // not masked
            (1002, frame(0xC1, [])),  // a reserved bit
            (1002, frame(0x83, [])),  // an unknown opcode
            (1002, frame(0x80, [])),  // a part without a beginning
            (1002, frame(0x01, []) + frame(0x81, [])),  // a beginning inside a message
            (1002, frame(0x09, [])),  // a ping in parts
            (1002, frame(0x89, [UInt8](repeating: 0, count: 126))),  // a long ping
            (1007, frame(0x81, [0xFF])),  // no UTF-8
            (1009, [0x81, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF]),
            (1009, frame(0x01, [UInt8](repeating: 0x61, count: 60)) + frame(0x80, [UInt8](repeating: 0x61, count: 60))),
        ]
        for (code, bytes) in cases {
            #expect("\(bytes)") {
                _ = try read([bytes], limit: 100)
            } throws: {
                ($0 as? WebSocketFrames.Problem)?.code == code
            }
        }
    }
}
