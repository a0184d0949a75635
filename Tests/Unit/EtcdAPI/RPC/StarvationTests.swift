import Foundation
import MoonraftBlockingClient
import NIOCore
import Testing

@testable import MoonraftRPC

/// Peers that do not read, or send very slowly, use limited memory and time and do not affect others. Method:
/// sockets that stall on purpose, with limits lowered to milliseconds.
@Suite struct StarvationTests {
    @Test func zeroWindowHoldsABoundedAmount() throws {
        let server = try TestServer { $0.maxBufferedBytesPerConnection = 4 << 20 }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        // SETTINGS_INITIAL_WINDOW_SIZE 0: no response byte may ever be sent.
        peer.sendHello(settings: [0, 4, 0, 0, 0, 0])
        for number in 0..<40 {
            peer.request(
                UInt32(number) * 2 + 1, TestMethod.big.path, grpcMessage(Array("1000000".utf8)))
        }
        for number in 40..<60 {
            peer.request(
                UInt32(number) * 2 + 1, TestMethod.source.path,
                grpcMessage(Array("1000000".utf8)), ends: false)
        }
        #expect(server.serves())
        let rejected = peer.find { $0.type == RawFrame.headers && $0.flags & 1 != 0 }
        #expect(rejected.map(peer.decode)?["grpc-status"] == "14")
        let held = try server.bufferedBytes()
        // Five responses of 1 MB fit before the bound; each stream may hold its high-water mark and one message.
        #expect(held < 6 << 20 + 20 * (RPCServerConfiguration().writeBufferHighWaterBytes + 4096))
    }

    /// Responses that wait for capacity are produced as the peer reads; none is rejected.
    @Test func largeResponsesWaitUntilThePeerReads() throws {
        let server = try TestServer { $0.maxBufferedBytesPerConnection = 2 << 20 }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.sendHello(settings: [0, 4, 0, 0, 0, 0])
        let count: UInt32 = 50
        for number in 0..<count {
            peer.request(number * 2 + 1, TestMethod.patient.path, grpcMessage(Array("100000".utf8)))
        }
        #expect(server.serves())
        #expect(server.journal.waitFor("no room"))
        let held = try server.bufferedBytes()
        #expect(held <= 1 << 20 + 100_005)
        // SETTINGS_INITIAL_WINDOW_SIZE opens every stream, WINDOW_UPDATE the connection.
        peer.write(.init(type: RawFrame.windowUpdate, payload: bigEndian(100_000_000)))
        peer.write(.init(type: RawFrame.settings, payload: [0, 4, 0x7F, 0xFF, 0xFF, 0xFF]))
        var answered = 0
        while UInt32(answered) < count, let frame = peer.readFrame() {
            guard frame.type == RawFrame.headers else { continue }
            let headers = peer.decode(frame)
            if let status = headers["grpc-status"] {
                #expect(status == "0")
                answered += 1
            }
        }
        #expect(UInt32(answered) == count)
    }

    @Test func aPeerThatNeverReadsIsDroppedInTheEnd() throws {
        let server = try TestServer { $0.stalledConnectionTimeout = .milliseconds(300) }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port, receiveBuffer: 4096)
        peer.sendHello(settings: [0, 4, 0x7F, 0xFF, 0xFF, 0xFF])
        peer.write(.init(type: RawFrame.windowUpdate, payload: bigEndian(0x7000_0000)))
        var rejected = false
        for number in 0..<4000 where !rejected {
            let stream = UInt32(number) * 2 + 1
            let bytes = RawFrame(
                type: RawFrame.headers, flags: 4, stream: stream,
                payload: hpack(requestHeaders(TestMethod.big.path))
            ).bytes
            rejected = !peer.write(
                bytes
                    + RawFrame(
                        type: RawFrame.data, flags: 1, stream: stream,
                        payload: grpcMessage(Array("100000".utf8))
                    ).bytes)
        }
        // The server stopped reading with the socket full. Then the connection is closed and all memory is
        // released.
        #expect(server.serves())
        #expect(waitUntil { (try? server.server.statistics().connectionsOpen) == 0 })
        let held = try server.bufferedBytes()
        #expect(held == 0)
    }

    @Test func anUnreadStreamIsResetAndTheOthersGoOn() throws {
        let server = try TestServer { $0.stalledStreamTimeout = .milliseconds(200) }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.sendHello(settings: [0, 4, 0, 0, 0, 100])
        server.paused {
            peer.request(1, TestMethod.big.path, grpcMessage(Array("1000".utf8)))
            peer.request(3, TestMethod.echo.path, grpcMessage([1]))
        }
        #expect(peer.response(3).headers["grpc-status"] == "0")
        #expect(peer.response(1).reset == 2)
    }

    @Test func incompleteRequestsHoldABoundedAmount() throws {
        let server = try TestServer { $0.memory = MemoryPool { 1 << 20 } }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.sendHello()
        // 200 requests that lack only their last byte. The peer ignores the back-pressure.
        let body = Array(grpcMessage([UInt8](repeating: 1, count: 10_000)).dropLast())
        for number in 0..<200 {
            peer.request(UInt32(number) * 2 + 1, TestMethod.echo.path, body, ends: false)
        }
        let rejected = peer.find { $0.type == RawFrame.headers }
        #expect(rejected.map(peer.decode)?["grpc-message"] == "etcdserver: too many requests")
        let held = try server.callBytes()
        #expect(held <= 1 << 20 + 10 * MemoryShare.callBytes)
        #expect(server.serves())
    }

    @Test func incompleteRequestsEndInTime() throws {
        let server = try TestServer { $0.requestReceiveTimeout = .milliseconds(200) }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.sendHello()
        peer.request(1, TestMethod.echo.path, [0, 0, 0], ends: false)
        peer.request(3, TestMethod.stream.path, grpcMessage([1]), ends: false)
        #expect(peer.response(1).headers["grpc-status"] == "4")
        // Streams may be silent for any time.
        peer.write(.init(type: RawFrame.data, flags: 1, stream: 3, payload: grpcMessage([2])))
        #expect(peer.response(3).headers["grpc-status"] == "0")
    }

    @Test func slowHandshakesAreCutOff() throws {
        let starts: [(String, [UInt8])] = [
            ("nothing", []), ("half a method", Array("PR".utf8)),
            ("half a preface", Array("PRI * HTTP/2.0\r\n".utf8)),
            ("preface without SETTINGS", Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)),
            ("half an HTTP/1 head", Array("GET / HTTP/1.1\r\nHost: x\r\n".utf8)),
        ]
        let server = try TestServer { $0.handshakeTimeout = .milliseconds(300) }
        defer { server.stop() }
        for (name, bytes) in starts {
            let peer = try RawPeer(port: server.port)
            peer.write(bytes)
            #expect(peer.isClosed(seconds: 3), "\(name)")
        }
        // Sending byte by byte does not help: the time limit is for the whole request head.
        let peer = try RawPeer(port: server.port)
        for byte in Array("GET / HTTP/1.1\r\nHost: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\r\n".utf8) {
            if !peer.write([byte]) { break }
            usleep(20_000)
        }
        #expect(peer.isClosed(seconds: 1))
    }

    @Test func slowHeaderBlocksAreCutOff() throws {
        let server = try TestServer { $0.handshakeTimeout = .milliseconds(300) }
        defer { server.stop() }
        let peer = try server.peer { $0.sendHello() }
        peer.request(1, TestMethod.echo.path, grpcMessage([1]))
        #expect(peer.response(1).headers["grpc-status"] == "0")
        // An established connection may be silent for longer than the handshake limit …
        usleep(500_000)
        peer.request(3, TestMethod.echo.path, grpcMessage([1]))
        #expect(peer.response(3).headers["grpc-status"] == "0")
        // … but not in the middle of a header block.
        peer.write(.init(type: RawFrame.headers, flags: 0, stream: 5, payload: hpack(requestHeaders("/x"))))
        #expect(peer.findGoAway()?.errorCode == 4)
        #expect(peer.isClosed())
    }

    @Test func manyHalfOpenSocketsLeaveRoomForOthers() throws {
        let server = try TestServer { $0.handshakeTimeout = .milliseconds(800) }
        defer { server.stop() }
        var peers: [RawPeer] = []
        for _ in 0..<400 { peers.append(try RawPeer(port: server.port)) }
        #expect(server.serves())
        #expect(waitUntil { (try? server.server.statistics().connectionsOpen) ?? 999 <= 1 })
        #expect(server.serves())
    }

    @Test func connectionsAreBounded() throws {
        let server = try TestServer { $0.maxConnections = 5 }
        defer { server.stop() }
        var peers: [RawPeer] = []
        for _ in 0..<5 {
            let peer = try RawPeer(port: server.port)
            peer.sendHello()
            #expect(peer.readFrame() != nil)
            peers.append(peer)
        }
        let sixth = try RawPeer(port: server.port)
        #expect(sixth.isClosed(seconds: 2))
        #expect(try server.server.statistics().rejections[ConnectionRefusal.limit.rawValue] == 1)
        #expect(server.journal.waitFor("refused limit: 5 connections are open"))
        peers.removeLast()
        #expect(waitUntil { server.serves() })
    }

    @Test func streamsAreBounded() throws {
        let server = try TestServer { $0.maxConcurrentStreams = 10 }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.sendHello()
        for number in 0..<11 {
            peer.request(
                UInt32(number) * 2 + 1, TestMethod.stream.path, grpcMessage([1]), ends: false)
        }
        let reset = peer.find { $0.type == RawFrame.reset || $0.type == RawFrame.goAway }
        // nghttp2 treats it as a connection error once the limit has been acknowledged.
        #expect(reset?.errorCode == 7 || reset?.errorCode == 1)
        // Our own client waits for a free stream once it knows the limit.
        let client = try server.client()
        defer { client.close() }
        _ = client.unary(TestMethod.echo.path, [1])
        let responses = (0..<50).map { _ in client.begin(TestMethod.delayed.path, [1]) }
        for response in responses { #expect(try response.response().get().message == [1]) }
    }

    @Test func idleConnectionsAreClosedGracefully() throws {
        let server = try TestServer { $0.idleTimeout = .milliseconds(200) }
        defer { server.stop() }
        let idle = try RawPeer(port: server.port)
        idle.sendHello()
        let busy = try server.peer {
            $0.sendHello()
            $0.request(1, TestMethod.stream.path, grpcMessage([1]), ends: false)
        }
        #expect(idle.findGoAway()?.errorCode == 0)
        busy.write(.init(type: RawFrame.data, flags: 1, stream: 1, payload: grpcMessage([2])))
        #expect(busy.response(1).headers["grpc-status"] == "0")
    }

    @Test func aDeadPeerIsFoundByKeepalive() throws {
        let server = try TestServer {
            $0.keepaliveInterval = .milliseconds(200)
            // This test must get its turn to respond within this time.
            $0.keepaliveTimeout = .milliseconds(1500)
        }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.sendHello()
        let ping = peer.find { $0.type == RawFrame.ping }
        #expect(ping != nil)
        // A peer that responds stays connected; a silent one does not.
        if let ping { peer.write(.init(type: RawFrame.ping, flags: 1, payload: ping.payload)) }
        #expect(peer.find { $0.type == RawFrame.ping } != nil)
        #expect(peer.isClosed())
    }
}
