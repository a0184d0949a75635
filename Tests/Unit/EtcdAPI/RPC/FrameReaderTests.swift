import Testing

@testable import MoonraftRPC

/// The parts of HTTP/2 that need no socket.
@Suite struct FrameReaderTests {
    private static let hello =
        Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + RawFrame(type: RawFrame.settings).bytes

    /// One line for each frame, and one for the error, if the bytes arrive in chunks of `size`.
    private func read(_ bytes: [UInt8], inChunksOf size: Int) -> [String] {
        var reader = FrameReader(maxContinuationFrames: 2)
        var lines: [String] = []
        do {
            for start in stride(from: 0, to: bytes.count, by: size) {
                try Array(bytes[start..<min(bytes.count, start + size)]).withUnsafeBytes { chunk in
                    var input = chunk
                    while let (header, frame) = try reader.next(from: &input) {
                        switch frame {
                        case .data(let bytes): lines.append("data \(header.stream) \(Array(bytes))")
                        case .headers(let bytes): lines.append("headers \(header.stream) \(Array(bytes))")
                        case .settings(let bytes): lines.append("settings \(Array(bytes))")
                        default: lines.append("\(frame)")
                        }
                    }
                }
            }
        } catch {
            lines.append("\((error as? Violation)?.code ?? .internalError)")
        }
        return lines
    }

    private func read(_ frames: [RawFrame]) -> [String] {
        Array(read(Self.hello + frames.flatMap(\.bytes), inChunksOf: 1 << 20).dropFirst())
    }

    @Test func framesAreTheSameHoweverTheBytesArrive() {
        let frames: [RawFrame] = [
            .init(type: RawFrame.headers, flags: 0x08, stream: 1, payload: [1, 10, 11, 0]),
            .init(type: RawFrame.continuation, stream: 1),
            .init(type: RawFrame.continuation, flags: 4, stream: 1, payload: [12]),
            .init(type: RawFrame.data, stream: 0x8000_0001, payload: [20, 21]),
            .init(type: 0xBE, stream: 7, payload: [1]),
            .init(type: RawFrame.windowUpdate, payload: bigEndian(0x8000_0005)),
            .init(type: RawFrame.data, flags: 1, stream: 1),
        ]
        let bytes = Self.hello + frames.flatMap(\.bytes)
        let expected = [
            "settings []", "headers 1 [10, 11, 12]", "data 1 [20, 21]", "ignored", "windowUpdate(increment: 5)",
            "data 1 []",
        ]
        for size in 1...bytes.count { #expect(read(bytes, inChunksOf: size) == expected, "pieces of \(size)") }
    }

    @Test func framesOfTheWrongShapeAreErrors() {
        let open = RawFrame(type: RawFrame.headers, stream: 1)
        let cases: [([RawFrame], HTTP2ErrorCode)] = [
            ([.init(type: RawFrame.data, flags: 0x08, stream: 1)], .frameSizeError),
            ([.init(type: RawFrame.data, flags: 0x08, stream: 1, payload: [1])], .protocolError),
            ([.init(type: RawFrame.headers, flags: 0x24, stream: 1, payload: [0, 0, 0, 0])], .frameSizeError),
            ([.init(type: RawFrame.data, payload: [1])], .protocolError),
            ([.init(type: RawFrame.priority, stream: 1, payload: [0])], .frameSizeError),
            ([.init(type: RawFrame.reset, payload: bigEndian(8))], .protocolError),
            ([.init(type: RawFrame.settings, flags: 1, payload: [0, 0, 0, 0, 0, 0])], .frameSizeError),
            ([.init(type: RawFrame.settings, stream: 1)], .protocolError),
            ([.init(type: RawFrame.goAway, payload: bigEndian(0))], .frameSizeError),
            ([.init(type: RawFrame.windowUpdate, payload: [1])], .frameSizeError),
            ([open, .init(type: RawFrame.continuation, flags: 4, stream: 3)], .protocolError),
            ([open, .init(type: 0xBE, stream: 1)], .protocolError),
        ]
        for (frames, code) in cases { #expect(read(frames) == ["\(code)"], "\(frames)") }
    }

    @Test func theFirstFrameMustBeSettings() {
        let ping = RawFrame(type: RawFrame.ping, payload: [UInt8](repeating: 0, count: 8))
        #expect(read(Self.hello.dropLast(9) + ping.bytes, inChunksOf: 100) == ["protocolError"])
    }

    @Test func theTableOfStreamsAgreesWithADictionary() {
        final class Stream {}
        var table = StreamTable<Stream>()
        var model: [Int32: Stream] = [:]
        var last: Int32 = -1
        var seed: UInt64 = 1
        func random(below bound: Int32) -> Int32 {
            seed = seed &* 6_364_136_223_846_793_005 &+ 1
            return Int32(seed >> 33) % bound
        }
        for step in 0..<20_000 {
            // The table grows and shrinks in turn, and clients sometimes skip ids.
            if random(below: 10) < (step / 2000 % 2 == 0 ? 6 : 1) {
                last += 2 * (1 + random(below: 10) / 8)
                let stream = Stream()
                model[last] = stream
                table.add(stream, id: last)
            }
            let id = last - random(below: 400)
            let found = table[id]
            #expect(found === model[id])
            let removed = table.remove(id)?.takeRetainedValue()
            #expect(removed === model.removeValue(forKey: id))
        }
        let ids = table.ids
        let count = table.count
        #expect(ids == model.keys.sorted())
        #expect(count == model.count)
    }
}
