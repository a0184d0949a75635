import Foundation
import MoonraftBase
import MoonraftBlockingClient
import NIOCore
import Testing

@testable import MoonraftRPC

/// A drain rejects new work, finishes open calls and closes every connection.
/// Method: one call of each kind open while the drain begins.
@Suite struct DrainTests {
    /// The stream ends when its last frame is handed to the socket, which may take much longer to send it.
    @Test func aSlowReaderGetsItsWholeResponseAlthoughTheConnectionEnds() throws {
        let server = try TestServer {
            $0.lingerTimeout = .milliseconds(20)
            $0.sweepInterval = .milliseconds(20)
        }
        defer { server.stop() }
        // One of these responses is a little longer than the buffers of the kernel.
        let sizes = Array(stride(from: 400_000, to: 5_000_000, by: 400_000))
        let peers = try sizes.map { size in
            let peer = try RawPeer(port: server.port, receiveBuffer: 64 << 10)
            peer.sendHello(settings: [0, 4] + bigEndian(1 << 30))
            peer.write(.init(type: RawFrame.windowUpdate, payload: bigEndian(1 << 30)))
            peer.request(1, TestMethod.big.path, grpcMessage(Array("\(size)".utf8)))
            peer.write(.init(type: RawFrame.goAway, payload: bigEndian(0) + bigEndian(0)))
            return peer
        }
        usleep(400_000)
        for (peer, size) in zip(peers, sizes) {
            var received = 0
            while let bytes = peer.readBytes(seconds: 20) { received += bytes.count }
            #expect(received > size)
        }
    }

    @Test func openCallsFinishAndStreamsAreNotified() throws {
        let server = try TestServer()
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.sendHello()
        peer.request(1, TestMethod.delayed.path, grpcMessage([7]))
        peer.request(3, TestMethod.stream.path, grpcMessage([1]), ends: false)
        var goAways: [RawFrame] = []
        var statuses: [UInt32: String] = [:]
        var data: [UInt8] = []
        while let frame = peer.readFrame() {
            switch frame.type {
            case RawFrame.goAway: goAways.append(frame)
            case RawFrame.ping:
                // A request that was on its way when the first GOAWAY was sent is still served.
                peer.request(5, TestMethod.echo.path, grpcMessage([9]))
                peer.write(.init(type: RawFrame.ping, flags: 1, payload: frame.payload))
            case RawFrame.headers:
                if let status = peer.decode(frame)["grpc-status"] { statuses[frame.stream] = status }
            case RawFrame.data where frame.stream == 1: data += frame.payload
            // The stream's echo shows that the server has both requests.
            case RawFrame.data where frame.stream == 3: server.server.beginDrain()
            default: break
            }
        }
        #expect(statuses == [1: "0", 3: "14", 5: "0"])
        #expect(data == grpcMessage([7]))
        #expect(goAways.count == 2)
        #expect(goAways.first?.payload.prefix(4) == [0x7F, 0xFF, 0xFF, 0xFF])
        #expect(goAways.last?.payload.prefix(4) == [0, 0, 0, 5])
        #expect(goAways.allSatisfy { $0.errorCode == 0 })
        #expect(peer.isClosed())
        #expect(server.journal.count("draining") == 1 && server.journal.count("closed") == 1)
        #expect(throws: (any Error).self) { try RawPeer(port: server.port) }
    }

    @Test func whoDoesNotLeaveIsCutOff() throws {
        let server = try TestServer { $0.drainTimeout = .milliseconds(300) }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.sendHello()
        peer.request(1, TestMethod.never.path, grpcMessage([1]))
        #expect(server.journal.waitFor("never called"))
        let begun = Date()
        try server.server.drainAndClose()
        #expect(Date().timeIntervalSince(begun) < 3)
        #expect(peer.isClosed())
    }

    @Test func clientsSeeUnavailable() throws {
        let server = try TestServer()
        let client = try server.client()
        let stream = client.openStream(TestMethod.drainable.path)
        stream.send([1])
        _ = stream.receive(timeout: .seconds(5))
        try server.server.drainAndClose()
        guard case .closed(let status, _) = stream.receive(timeout: .seconds(5)) else {
            Issue.record("stream did not end")
            return
        }
        #expect(status == RPCStatus(.unavailable, "etcdserver: server stopped"))
        guard case .failure(let late) = client.unary(TestMethod.echo.path, [1]) else {
            Issue.record("a call succeeded after the server was closed")
            return
        }
        #expect(late.code == .unavailable)
        server.stop()
    }
}
