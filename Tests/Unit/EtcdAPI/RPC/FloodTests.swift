import Foundation
import MoonraftBlockingClient
import NIOCore
import Testing

@testable import MoonraftRPC

/// A peer that exceeds a limit gets GOAWAY with the right code and is disconnected. Other clients are served in the
/// meantime. Method: limits of ten or twenty, and a few more frames than that, written by hand.
@Suite struct FloodTests {
    private static let calm: UInt32 = 11

    /// Exceeds a limit, then expects the server's GOAWAY.
    private func expectCutOff(
        _ name: String, code: UInt32 = calm, text: String? = nil,
        _ adjust: (inout RPCServerConfiguration) -> Void = { _ in },
        _ send: (RawPeer) -> Void
    ) throws {
        let server = try TestServer(adjust)
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.sendHello()
        send(peer)
        #expect(server.serves(), "\(name): canary")
        let goAway = peer.findGoAway()
        #expect(goAway?.errorCode == code, "\(name): \(goAway?.debugText ?? "no GOAWAY")")
        if let text { #expect(goAway?.debugText == text, "\(name)") }
        #expect(peer.isClosed(), "\(name): still open")
        #expect(
            waitUntil { (try? server.server.statistics().streamsOpen) == 0 }, "\(name): streams")
    }

    @Test func callsCancelledBeforeTheirResponse() throws {
        try expectCutOff("cancelled calls", text: "too_many_resets") {
            $0.maxResetBurst = 10
            $0.resetsPerSecond = 0
        } _: { peer in
            for number in 0..<20 {
                let stream = UInt32(number) * 2 + 1
                peer.request(stream, TestMethod.never.path, grpcMessage([1]))
                peer.write(.init(type: RawFrame.reset, stream: stream, payload: bigEndian(8)))
            }
        }
    }

    /// The Go client renews a lease once with a stream that it cancels after the response.
    @Test func cancellingAfterTheResponseIsNoFlood() throws {
        let server = try TestServer {
            $0.maxResetBurst = 3
            $0.resetsPerSecond = 0
        }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.sendHello()
        for number in 0..<50 {
            let stream = UInt32(number) * 2 + 1
            peer.request(stream, TestMethod.stream.path, grpcMessage([1]), ends: false)
            #expect(peer.find { $0.type == RawFrame.data && $0.stream == stream } != nil)
            peer.write(.init(type: RawFrame.reset, stream: stream, payload: bigEndian(8)))
        }
        peer.request(101, TestMethod.echo.path, grpcMessage([1]))
        #expect(peer.response(101).headers["grpc-status"] == "0")
    }

    @Test func cancellingWhatTheServerHeldBackIsNoFlood() throws {
        let server = try TestServer {
            $0.maxResetBurst = 3
            $0.resetsPerSecond = 0
            $0.earlyCancelTime = .milliseconds(50)
        }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.sendHello()
        func cancel(_ streams: Range<UInt32>, after wait: () -> Void = {}) {
            for number in streams { peer.request(number * 2 + 1, TestMethod.never.path, grpcMessage([1])) }
            wait()
            for number in streams {
                peer.write(.init(type: RawFrame.reset, stream: number * 2 + 1, payload: bigEndian(8)))
            }
        }
        cancel(0..<50) {
            // The time of a call begins when the server reads it.
            #expect(server.journal.waitFor("never called", times: 50))
            usleep(200_000)
        }
        peer.request(101, TestMethod.echo.path, grpcMessage([1]))
        #expect(peer.response(101).headers["grpc-status"] == "0")
        peer.together { cancel(60..<64) }
        #expect(peer.findGoAway()?.debugText == "too_many_resets")
    }

    /// Each request is rejected after its first bytes, while most of it is still on its way.
    @Test func requestsThatAreTooLongAreNoFlood() throws {
        let server = try TestServer {
            $0.maxControlFrameBurst = 100
            $0.controlFramesPerSecond = 0
            $0.maxReceiveMessageBytes = 1000
        }
        defer { server.stop() }
        let client = try server.client()
        defer { client.close() }
        let responses = (0..<20).map { _ in
            client.begin(TestMethod.echo.path, [UInt8](repeating: 1, count: 500_000))
        }
        for response in responses {
            guard case .failure(let status) = response.response() else {
                Issue.record("a message over the limit was taken")
                return
            }
            #expect(status.code == .resourceExhausted)
        }
        guard case .success = client.unary(TestMethod.echo.path, [1]) else {
            Issue.record("the connection was closed")
            return
        }
    }

    /// A head may have eight CONTINUATION frames.
    @Test func aHeadInTooManyFrames() throws {
        let fields = hpack([("a", "b")])
        try expectCutOff("continuation") { peer in
            peer.write(
                .init(type: RawFrame.headers, flags: 0, stream: 1, payload: hpack(requestHeaders("/x"))))
            for _ in 0..<10 { peer.write(.init(type: RawFrame.continuation, stream: 1, payload: fields)) }
        }
    }

    @Test func controlFramesAreCounted() throws {
        let frames: [(String, RawFrame)] = [
            ("SETTINGS", .init(type: RawFrame.settings)),
            (
                "SETTINGS with entries",
                .init(type: RawFrame.settings, payload: [0, 3, 0, 0, 0, 9, 0, 4, 0, 0, 9, 0])
            ),
            ("SETTINGS ACK", .init(type: RawFrame.settings, flags: 1)),
            ("PING ACK", .init(type: RawFrame.ping, flags: 1, payload: [0, 0, 0, 0, 0, 0, 0, 0])),
            ("PRIORITY", .init(type: RawFrame.priority, stream: 3, payload: [0, 0, 0, 0, 7])),
            (
                "WINDOW_UPDATE",
                .init(type: RawFrame.windowUpdate, payload: bigEndian(1))
            ),
            ("unknown type", .init(type: 0xBE, payload: [1, 2, 3])),
            // Each KiB of these counts as a frame.
            (
                "DATA on a closed stream",
                .init(type: RawFrame.data, stream: 1, payload: [UInt8](repeating: 1, count: 2000))
            ),
        ]
        for (name, frame) in frames {
            // A stray SETTINGS acknowledgement is a protocol error before it is counted.
            let code: UInt32 = name == "SETTINGS ACK" ? 1 : Self.calm
            try expectCutOff(name, code: code) {
                $0.maxControlFrameBurst = 20
                $0.controlFramesPerSecond = 0
            } _: { peer in
                peer.request(1, TestMethod.echo.path, grpcMessage([1]))
                _ = peer.response(1)
                peer.write((0..<100).flatMap { _ in frame.bytes })
            }
        }
    }

    @Test func emptyAndTinyDataFramesAreCounted() throws {
        for payload in [[], [0]] as [[UInt8]] {
            let frame = RawFrame(type: RawFrame.data, stream: 1, payload: payload)
            try expectCutOff("DATA of \(payload.count)") {
                $0.maxControlFrameBurst = 20
                $0.controlFramesPerSecond = 0
            } _: { peer in
                // The prefix announces 1 MB, so no byte completes anything.
                peer.request(1, TestMethod.stream.path, [0, 0, 16, 0, 0], ends: false)
                peer.write((0..<100).flatMap { _ in frame.bytes })
            }
        }
    }

    @Test func smallMessagesAreNotAFlood() throws {
        let server = try TestServer {
            $0.maxControlFrameBurst = 200
            $0.controlFramesPerSecond = 1
        }
        defer { server.stop() }
        let client = try server.client()
        defer { client.close() }
        let stream = client.openStream(TestMethod.stream.path)
        for number in 0..<3000 {
            stream.send([UInt8(truncatingIfNeeded: number)])
            guard case .message = stream.receive(timeout: .seconds(5)) else {
                Issue.record("cut off after \(number) messages")
                return
            }
        }
    }

    @Test func pingsAreCounted() throws {
        let frame = RawFrame(type: RawFrame.ping, payload: [1, 2, 3, 4, 5, 6, 7, 8])
        try expectCutOff("PING", text: "too_many_pings") { peer in
            for _ in 0..<10 { peer.write(frame) }
        }
    }

    /// The server resets a stream when the peer makes an error on it.
    @Test func streamErrorsAreCounted() throws {
        let errors: [(String, (UInt32) -> RawFrame)] = [
            (
                "window update of 0",
                { .init(type: RawFrame.windowUpdate, stream: $0, payload: bigEndian(0)) }
            ),
            (
                "window overflow",
                { .init(type: RawFrame.windowUpdate, stream: $0, payload: bigEndian(0x7FFF_FFFF)) }
            ),
        ]
        for (name, error) in errors {
            // The first one is an error of the connection.
            let code = name == "window update of 0" ? 1 : Self.calm
            try expectCutOff(name, code: code) {
                $0.maxProvokedResetBurst = 10
                $0.provokedResetsPerSecond = 0
            } _: { peer in
                for number in 0..<20 {
                    let stream = UInt32(number) * 2 + 1
                    peer.request(stream, TestMethod.never.path, ends: false)
                    peer.write(error(stream))
                }
            }
        }
    }

    @Test func badHeadersAreCounted() throws {
        try expectCutOff("bad header names", text: "too_many_stream_errors") {
            $0.maxProvokedResetBurst = 10
            $0.provokedResetsPerSecond = 0
        } _: { peer in
            for number in 0..<20 {
                peer.write(
                    .init(
                        type: RawFrame.headers, flags: 5, stream: UInt32(number) * 2 + 1,
                        payload: hpack(requestHeaders(TestMethod.echo.path, [("Bad Name", "x")]))))
            }
        }
    }

    @Test func protocolErrorsEndTheConnection() throws {
        let cases: [(String, UInt32, [RawFrame])] = [
            (
                "RST_STREAM on an idle stream", 1,
                [.init(type: RawFrame.reset, stream: 99, payload: bigEndian(8))]
            ),
            ("DATA on an idle stream", 1, [.init(type: RawFrame.data, stream: 99, payload: [1])]),
            (
                "even stream", 1,
                [.init(type: RawFrame.headers, flags: 5, stream: 2, payload: hpack(requestHeaders("/x")))]
            ),
            (
                "broken HPACK", 9,
                [.init(type: RawFrame.headers, flags: 5, stream: 1, payload: [0xFF, 0xFF, 0xFF, 0xFF, 0xFF])]
            ),
            (
                "connection window overflow", 3,
                [.init(type: RawFrame.windowUpdate, payload: bigEndian(0x7FFF_FFFF))]
            ),
            (
                "PUSH_PROMISE from a client", 1,
                [.init(type: RawFrame.push, flags: 4, stream: 1, payload: bigEndian(2) + hpack([("a", "b")]))]
            ),
            (
                "frame longer than allowed", 6,
                [.init(type: RawFrame.data, stream: 1, payload: [UInt8](repeating: 0, count: 16_385))]
            ),
            (
                "CONTINUATION from nowhere", 1,
                [.init(type: RawFrame.continuation, flags: 4, stream: 1, payload: [])]
            ),
            ("HEADERS on stream 0", 1, [.init(type: RawFrame.headers, flags: 5, payload: hpack(requestHeaders("/x")))]),
            ("SETTINGS of 5 bytes", 6, [.init(type: RawFrame.settings, payload: [1, 2, 3, 4, 5])]),
            ("PING of 7 bytes", 6, [.init(type: RawFrame.ping, payload: [1, 2, 3, 4, 5, 6, 7])]),
            ("window update of 0", 1, [.init(type: RawFrame.windowUpdate, payload: bigEndian(0))]),
        ]
        for (name, code, frames) in cases {
            try expectCutOff(name, code: code) { peer in
                for frame in frames { peer.write(frame) }
            }
        }
    }

    @Test func headerListsAreBounded() throws {
        let server = try TestServer { $0.maxHeaderListBytes = 4000 }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.sendHello()
        func request(_ stream: UInt32, bytes: Int) {
            let value = String(repeating: "v", count: 400)
            let extra = (0..<bytes / 400).map { ("h\($0)", value) }
            let block = hpack(requestHeaders(TestMethod.echo.path, extra))
            var offset = 0
            while offset < block.count {
                let end = min(block.count, offset + 2000)
                peer.write(
                    .init(
                        type: offset == 0 ? RawFrame.headers : RawFrame.continuation,
                        flags: (offset == 0 ? 1 : 0) | (end == block.count ? 4 : 0), stream: stream,
                        payload: Array(block[offset..<end])))
                offset = end
            }
        }
        request(1, bytes: 5000)
        let response = peer.response(1)
        #expect(response.headers["grpc-status"] == "8", "over the limit: \(response)")
        peer.request(3, TestMethod.echo.path, grpcMessage([1]))
        #expect(peer.response(3).headers["grpc-status"] == "0")
        request(5, bytes: 9000)
        #expect(peer.findGoAway()?.errorCode == Self.calm)
        #expect(server.serves())
    }

    /// The decoded size counts. Here one table entry is used many times.
    @Test func repeatedHeadersCountEachTime() throws {
        try expectCutOff("repeated header", text: "header list too large") {
            $0.maxHeaderListBytes = 4000
        } _: { peer in
            let entry: [UInt8] = [0x40, 1, 0x78, 100] + [UInt8](repeating: 0x76, count: 100)
            let block = hpack(requestHeaders(TestMethod.echo.path)) + entry + [UInt8](repeating: 0x80 | 62, count: 100)
            peer.write(.init(type: RawFrame.headers, flags: 5, stream: 1, payload: block))
        }
    }

    @Test func aBadPrefaceIsCutOff() throws {
        let server = try TestServer()
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.write(Array("PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n".utf8))
        #expect(peer.findGoAway()?.errorCode == 1)
        #expect(peer.isClosed())
    }
}
