import Foundation
import MoonraftBase
import MoonraftBlockingClient
import Testing

@testable import MoonraftRPC

/// The server follows RFC 9113 also where gRPC libraries never go. Method: frames written by hand.
@Suite final class HTTP2Tests {
    private let server: TestServer

    init() throws {
        server = try TestServer {
            $0.maxConcurrentStreams = 4
            $0.initialWindowBytes = 20_000
        }
    }

    deinit { server.stop() }

    private func connect(_ settings: [UInt8] = []) throws -> RawPeer {
        let peer = try RawPeer(port: server.port)
        peer.sendHello(settings: settings)
        return peer
    }

    private func setting(_ id: HTTP2Setting, _ value: UInt32) -> [UInt8] { [0, UInt8(id.rawValue)] + bigEndian(value) }

    private func ask(_ peer: RawPeer, _ stream: UInt32, forBytes count: Int) {
        // The prefix of the response takes five bytes.
        peer.request(stream, TestMethod.big.path, grpcMessage(Array("\(count - 5)".utf8)))
    }

    /// The frames that the server sends as a response to everything so far. It responds to SETTINGS before the calls of
    /// the same read, so this asks twice.
    private func frames(_ peer: RawPeer) -> [RawFrame] {
        var frames: [RawFrame] = []
        for _ in 0..<2 {
            peer.write(.init(type: RawFrame.settings))
            while let frame = peer.readFrame(), frame.type != RawFrame.settings || frame.flags != RawFrame.ack {
                frames.append(frame)
            }
        }
        return frames
    }

    private func connected(_ settings: [UInt8] = []) throws -> RawPeer {
        let peer = try connect(settings)
        _ = peer.find { $0.type == RawFrame.settings && $0.flags == RawFrame.ack }
        return peer
    }

    private func dataBytes(_ frames: [RawFrame]) -> Int {
        frames.filter { $0.type == RawFrame.data }.map(\.payload.count).reduce(0, +)
    }

    // MARK: Windows of the client

    @Test func aResponseStopsAtTheWindowOfItsStream() throws {
        let peer = try connected(setting(.initialWindowSize, 10))
        ask(peer, 1, forBytes: 100)
        #expect(dataBytes(frames(peer)) == 10)
        peer.write(.init(type: RawFrame.windowUpdate, stream: 1, payload: bigEndian(30)))
        #expect(dataBytes(frames(peer)) == 30)
        peer.write(.init(type: RawFrame.windowUpdate, stream: 1, payload: bigEndian(60)))
        let rest = frames(peer)
        #expect(dataBytes(rest) == 60)
        #expect(rest.last?.type == RawFrame.headers, "trailers need no window")
    }

    @Test func aNewInitialWindowChangesOpenStreamsAndCanMakeThemNegative() throws {
        let peer = try connected(setting(.initialWindowSize, 50))
        func change(to window: UInt32) {
            peer.write(.init(type: RawFrame.settings, payload: setting(.initialWindowSize, window)))
            _ = peer.find { $0.type == RawFrame.settings }
        }
        ask(peer, 1, forBytes: 1000)
        #expect(dataBytes(frames(peer)) == 50)
        change(to: 10)
        peer.write(.init(type: RawFrame.windowUpdate, stream: 1, payload: bigEndian(45)))
        #expect(dataBytes(frames(peer)) == 5)
        change(to: 110)
        #expect(dataBytes(frames(peer)) == 100)
    }

    @Test func aClosedConnectionWindowHoldsDataButNotErrors() throws {
        let peer = try connected(setting(.initialWindowSize, 1 << 20))
        ask(peer, 1, forBytes: 70_000)
        #expect(dataBytes(frames(peer)) == 65_535)
        peer.request(3, TestMethod.fail.path, grpcMessage([]))
        #expect(frames(peer).map(\.stream) == [3])
        peer.write(.init(type: RawFrame.windowUpdate, payload: bigEndian(10_000)))
        #expect(dataBytes(frames(peer)) == 70_000 - 65_535)
    }

    @Test func aShortResponseOvertakesALongOne() throws {
        let peer = try connected(setting(.initialWindowSize, 1 << 20))
        ask(peer, 1, forBytes: 500_000)
        _ = frames(peer)
        ask(peer, 3, forBytes: 10)
        peer.write(.init(type: RawFrame.windowUpdate, payload: bigEndian(1 << 20)))
        let data = frames(peer).filter { $0.type == RawFrame.data }
        #expect(data.prefix(2).map(\.stream).contains(3))
        #expect(data.allSatisfy { $0.payload.count <= 16_384 })
    }

    @Test func callsThatAreCancelledBehindAClosedWindowDoNotHoldUpLaterOnes() throws {
        let peer = try connected()
        ask(peer, 1, forBytes: 65_535)
        // The first response must take the whole window, and not share it with the second.
        _ = frames(peer)
        for stream in stride(from: UInt32(3), to: 400, by: 2) {
            ask(peer, stream, forBytes: 10)
            _ = peer.find { $0.stream == stream }.map(peer.decode)
            peer.write(.init(type: RawFrame.reset, stream: stream, payload: bigEndian(8)))
        }
        ask(peer, 401, forBytes: 10)
        peer.write(.init(type: RawFrame.windowUpdate, payload: bigEndian(10)))
        #expect(peer.response(401).data.count == 10)
    }

    // MARK: Windows of the server

    @Test func paddingIsRemovedAndItsWindowComesBack() throws {
        let peer = try connected()
        let padding = [UInt8](repeating: 0, count: 255)
        let block = [255] + bigEndian(0) + [16] + hpack(requestHeaders(TestMethod.stream.path)) + padding
        peer.write(.init(type: RawFrame.headers, flags: 0x2C, stream: 1, payload: block))
        // The messages alone would not fill half of the window.
        let frame = RawFrame(type: RawFrame.data, flags: 0x08, stream: 1, payload: [255] + grpcMessage([7]) + padding)
        peer.write((0..<40).flatMap { _ in frame.bytes })
        let response = frames(peer)
        #expect(
            response.filter { $0.type == RawFrame.data }.flatMap(\.payload)
                == (0..<40).flatMap { _ in grpcMessage([7]) })
        #expect(response.contains { $0.type == RawFrame.windowUpdate && $0.stream == 1 })
    }

    @Test func aClientThatExceedsTheWindowOfAPausedStreamLosesOnlyThatStream() throws {
        let peer = try connected()
        peer.request(1, TestMethod.pausing.path, ends: false)
        // The first message pauses the handler, so the window does not open again during this read.
        let messages = [1, 11_000, 11_000].map { grpcMessage([UInt8](repeating: 1, count: $0)) }
        peer.write(messages.flatMap { RawFrame(type: RawFrame.data, stream: 1, payload: $0).bytes })
        #expect(peer.response(1).reset == HTTP2ErrorCode.flowControlError.rawValue)
        peer.request(3, TestMethod.echo.path, grpcMessage([1]))
        #expect(peer.response(3).headers["grpc-status"] == "0")
    }

    // MARK: Streams

    @Test func aStreamOverTheLimitIsRejectedAndAClosedOneMakesRoom() throws {
        let peer = try connected()
        for stream: UInt32 in [1, 3, 5, 7, 9] { peer.request(stream, TestMethod.never.path, grpcMessage([1])) }
        #expect(peer.response(9).reset == HTTP2ErrorCode.refusedStream.rawValue)
        peer.write(.init(type: RawFrame.reset, stream: 3, payload: bigEndian(8)))
        peer.request(11, TestMethod.echo.path, grpcMessage([1]))
        #expect(peer.response(11).headers["grpc-status"] == "0")
    }

    @Test func framesAfterTheEndOfARequestResetItsStream() throws {
        let peer = try connected()
        for stream: UInt32 in [1, 3] { peer.request(stream, TestMethod.never.path, grpcMessage([1])) }
        peer.write(.init(type: RawFrame.data, stream: 1, payload: [1]))
        #expect(peer.response(1).reset == HTTP2ErrorCode.streamClosed.rawValue)
        peer.write(.init(type: RawFrame.headers, flags: 5, stream: 3, payload: hpack([("a", "b")])))
        #expect(peer.response(3).reset == HTTP2ErrorCode.streamClosed.rawValue)
    }

    @Test func trailersEndARequestAndOtherHeadersAreAnError() throws {
        let peer = try connected()
        for stream: UInt32 in [1, 3] { peer.request(stream, TestMethod.echo.path, grpcMessage([1]), ends: false) }
        peer.write(.init(type: RawFrame.headers, flags: 5, stream: 1, payload: hpack([("a", "b")])))
        #expect(peer.response(1).data == grpcMessage([1]))
        peer.write(.init(type: RawFrame.headers, flags: 4, stream: 3, payload: hpack([("a", "b")])))
        #expect(peer.response(3).reset == HTTP2ErrorCode.protocolError.rawValue)
    }

    @Test func aClientThatSaysGoodbyeStillGetsItsResponses() throws {
        let peer = try connected()
        peer.request(1, TestMethod.delayed.path, grpcMessage([1]))
        peer.write(.init(type: RawFrame.goAway, payload: bigEndian(0) + bigEndian(0)))
        #expect(peer.response(1).headers["grpc-status"] == "0")
        #expect(peer.isClosed())
    }

    // MARK: Headers

    @Test func aBlockOnAClosedStreamStillChangesTheTable() throws {
        let peer = try connected()
        // The server ends this stream before the client does.
        peer.request(1, "/no/method", ends: false)
        _ = peer.response(1)
        let indexed: [UInt8] = [0x40, 5] + Array("token".utf8) + [3] + Array("abc".utf8)
        peer.write(.init(type: RawFrame.headers, flags: 5, stream: 1, payload: indexed))
        let block = hpack(requestHeaders(TestMethod.metadata.path)) + [0x80 | 62]
        peer.write(.init(type: RawFrame.headers, flags: 4, stream: 3, payload: block))
        peer.write(.init(type: RawFrame.data, flags: 1, stream: 3, payload: grpcMessage([])))
        #expect(peer.response(3).data.dropFirst(5).starts(with: "abc|".utf8))
    }

    /// The encoder keeps the usual blocks as table indexes. Errors add entries, which moves those indexes.
    @Test(arguments: [4096, 100, 0] as [UInt32])
    func responsesStayReadableWhileTheTableChanges(tableBytes: UInt32) throws {
        let peer = try connected()
        for number in 0..<UInt32(60) {
            if number == 30 {
                peer.write(.init(type: RawFrame.settings, payload: setting(.headerTableSize, tableBytes)))
            }
            let fails = number % 7 == 5
            let text = "text\(number)"
            peer.request(2 * number + 1, (fails ? TestMethod.fail : .echo).path, grpcMessage(Array(text.utf8)))
            var expected = [":status": "200", "content-type": "application/grpc", "grpc-status": fails ? "9" : "0"]
            if fails { expected.merge(["grpc-message": text, "x-detail": "d"]) { $1 } }
            #expect(peer.response(2 * number + 1).headers == expected)
        }
    }

    @Test func aLongErrorTextContinuesInFurtherFrames() throws {
        let client = try server.client()
        defer { client.close() }
        // Each of these bytes takes three in the header.
        let text = String(repeating: "%", count: 15_000)
        guard case .failure(let status) = client.unary(TestMethod.fail.path, Array(text.utf8)) else {
            Issue.record("the call succeeded")
            return
        }
        #expect(status == RPCStatus(.failedPrecondition, text))
    }

    @Test func anErrorRepeatsOnlyTheStartOfALongHeader() throws {
        let peer = try connected()
        let long = String(repeating: "x", count: 4000)
        peer.request(1, "/" + long, grpcMessage([]))
        peer.request(3, TestMethod.echo.path, grpcMessage([]), [("grpc-encoding", long)])
        for stream: UInt32 in [1, 3] {
            #expect((256..<400).contains(peer.response(stream).headers["grpc-message"]?.count ?? 0))
        }
    }

    @Test func settingsOutsideTheirRangeEndTheConnection() throws {
        let cases: [([UInt8], HTTP2ErrorCode)] = [
            (setting(.enablePush, 2), .protocolError), (setting(.initialWindowSize, 1 << 31), .flowControlError),
            (setting(.maxFrameSize, 16_383), .protocolError), (setting(.maxFrameSize, 1 << 24), .protocolError),
        ]
        for (entry, code) in cases { #expect(try connect(entry).findGoAway()?.errorCode == code.rawValue) }
        #expect(
            try connect([0, 99] + bigEndian(7)).find { $0.flags == RawFrame.ack } != nil, "unknown ones are ignored")
    }
}
