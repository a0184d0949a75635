import Foundation
import NIOCore
import Testing

@testable import MoonraftRPC

/// The same port serves HTTP/1.1: keep-alive, pipelining, bodies, streaming, and limits.
/// Method: requests written by hand, responses compared as text.
@Suite struct HTTP1Tests {
    /// Reads until `text` arrives or no more data does.
    private func read(_ peer: RawPeer, until text: String, seconds: Double = 3) -> String {
        var all = ""
        while !all.contains(text), let bytes = peer.readBytes(seconds: seconds) {
            all += String(decoding: bytes, as: UTF8.self)
        }
        return all
    }

    @Test func keepAlivePipeliningAndBodies() throws {
        let server = try TestServer()
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.write(Array("GET /a?x=1 HTTP/1.1\r\nHost: h\r\n\r\n".utf8))
        let first = read(peer, until: "GET /a?x=1 0")
        #expect(first.hasPrefix("HTTP/1.1 200 OK\r\n") && first.contains("content-length: 12"))
        #expect(first.contains("x-test: 1"))
        let post = "POST /b HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\nhello"
        let chunked =
            "POST /c HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n4\r\ndefg\r\n0\r\n\r\n"
        let last = "GET /d HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"
        peer.write(Array((post + chunked + last).utf8))
        let rest = read(peer, until: "GET /d 0")
        #expect(rest.contains("POST /b 5") && rest.contains("POST /c 7"))
        #expect(peer.isClosed())
    }

    /// `nc -N` and some proxies close their side after the request.
    @Test func aHalfClosedClientGetsItsResponses() throws {
        let server = try TestServer()
        defer { server.stop() }
        let get = "GET /v3/late HTTP/1.1\r\nHost: h\r\n\r\n"
        let withBody = "POST /v3/late HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\n{}"
        for requests in [[get], [withBody], [get, withBody], [withBody, withBody], [withBody, get]] {
            let peer = try RawPeer(port: server.port)
            peer.write(Array(requests.joined().utf8))
            peer.closeOutput()
            let responses = read(peer, until: "never")
            let count = responses.components(separatedBy: "late answer").count - 1
            #expect(count == requests.count, "\(requests) \(responses)")
            #expect(peer.isClosedByPeer)
        }
        // Nobody responds to half a request, and a response that may never come is not waited for.
        for request in [String(withBody.dropLast()), "GET /watch HTTP/1.1\r\nHost: h\r\n\r\n"] {
            let peer = try RawPeer(port: server.port)
            peer.write(Array(request.utf8))
            peer.closeOutput()
            #expect(peer.isClosed())
        }
        #expect(server.journal.waitFor("http closed"))
    }

    /// A client that reads slowly gets the whole response, although the connection ends after it.
    @Test func theLastResponseIsNotCutShort() throws {
        let server = try TestServer { $0.lingerTimeout = .milliseconds(50) }
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.write(Array("GET /long HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n".utf8))
        usleep(300_000)
        var response: [UInt8] = []
        while let bytes = peer.readBytes() { response += bytes }
        #expect(response.suffix(7) == Array("the end".utf8)[...])
    }

    @Test func bytesMayComeOneByOne() throws {
        let server = try TestServer()
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        for byte in Array("PUT /slow HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\n\r\nabc".utf8) {
            peer.write([byte])
            usleep(500)
        }
        #expect(read(peer, until: "PUT /slow 3").contains("200 OK"))
    }

    @Test func headResponsesHaveNoBody() throws {
        let server = try TestServer()
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.write(
            Array("HEAD /x HTTP/1.1\r\nHost: h\r\n\r\nGET /y HTTP/1.1\r\nHost: h\r\n\r\n".utf8))
        let text = read(peer, until: "GET /y 0")
        #expect(text.contains("content-length: 9") && !text.contains("HEAD /x 0"))
    }

    @Test func streamedResponsesAndLostConnections() throws {
        let server = try TestServer()
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.write(Array("GET /stream HTTP/1.1\r\nHost: h\r\n\r\n".utf8))
        let text = read(peer, until: "0\r\n\r\n")
        #expect(text.contains("transfer-encoding: chunked"))
        #expect(text.contains("4\r\none \r\n") && text.contains("3\r\ntwo\r\n"))
        do {
            let lost = try RawPeer(port: server.port)
            lost.write(Array("GET /watch HTTP/1.1\r\nHost: h\r\n\r\n".utf8))
            #expect(server.journal.waitFor("http open"))
        }
        #expect(server.journal.waitFor("http closed"))
    }

    private func post(_ path: String) -> [UInt8] {
        Array("POST \(path) HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\n{}".utf8)
    }

    /// The bytes that arrive until the connection ends or is silent.
    private func countBytes(_ peer: RawPeer, upTo enough: Int = .max) -> Int {
        var count = 0
        while count < enough, let bytes = peer.readBytes() { count += bytes.count }
        return count
    }

    @Test func aClientThatDoesNotReadGetsNoFurtherResponses() throws {
        let server = try TestServer()
        defer { server.stop() }
        let peer = try RawPeer(port: server.port, receiveBuffer: 64 << 10)
        peer.write(post("/long"))
        #expect(server.journal.waitFor("long answer"))
        peer.write(post("/long"))
        #expect(!server.journal.waitFor("long answer", times: 2, seconds: 0.3))
        #expect(countBytes(peer, upTo: 16 << 20) >= 16 << 20)
    }

    @Test func aWatchEndsWithItsClientEvenIfAnotherRequestFollows() throws {
        let server = try TestServer()
        defer { server.stop() }
        let peer = try RawPeer(port: server.port)
        peer.write(post("/watch"))
        #expect(server.journal.waitFor("http open"))
        peer.write(post("/v3/late"))
        peer.closeOutput()
        #expect(server.journal.waitFor("http closed"))
    }

    @Test func aDrainLetsTheLastResponseArrive() throws {
        let server = try TestServer()
        defer { server.stop() }
        let peer = try RawPeer(port: server.port, receiveBuffer: 64 << 10)
        peer.write(post("/long"))
        #expect(server.journal.waitFor("long answer"))
        server.server.beginDrain()
        usleep(100_000)
        #expect(countBytes(peer) > 8 << 20)
        #expect(peer.isClosedByPeer)
    }

    @Test func boundsHold() throws {
        let server = try TestServer {
            $0.maxHTTPBodyBytes = 1000
            $0.maxHTTPHeadBytes = 8000
        }
        defer { server.stop() }
        let announced = try RawPeer(port: server.port)
        announced.write(Array("POST /x HTTP/1.1\r\nHost: h\r\nContent-Length: 1001\r\n\r\n".utf8))
        #expect(read(announced, until: "\r\n\r\n").hasPrefix("HTTP/1.1 413"))
        #expect(announced.isClosed())
        let chunked = try RawPeer(port: server.port)
        chunked.write(Array("POST /x HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n".utf8))
        let chunk = "1f4\r\n" + String(repeating: "x", count: 500) + "\r\n"
        for _ in 0..<3 { chunked.write(Array(chunk.utf8)) }
        #expect(read(chunked, until: "\r\n\r\n").hasPrefix("HTTP/1.1 413"))
        #expect(chunked.isClosed())
        let header = try RawPeer(port: server.port)
        header.write(Array("GET /x HTTP/1.1\r\n".utf8))
        for _ in 0..<20 { header.write(Array("a: \(String(repeating: "b", count: 1000))\r\n".utf8)) }
        // The server checks the limit at the read after the one that went over it.
        #expect((0..<15).contains { _ in !header.write([0x61]) || header.isClosed(seconds: 0.2) })
        #expect(server.serves())
    }

    @Test func malformedRequestsAreRejected() throws {
        let server = try TestServer()
        defer { server.stop() }
        let requests = [
            "\u{1}\u{2}\u{3}\u{4} nonsense\r\n\r\n", "GET / HTTP/9.9\r\n\r\n",
            "GET / HTTP/1.1\r\nContent-Length: -5\r\n\r\n",
            "POST / HTTP/1.1\r\nContent-Length: five\r\n\r\n", "GET / HTTP/1.1\r\nno colon\r\n\r\n",
        ]
        for request in requests {
            let peer = try RawPeer(port: server.port)
            peer.write(Array(request.utf8))
            #expect(peer.isClosed(), "\(request)")
        }
        #expect(server.serves())
    }

    @Test func otherProtocolsAndOversizedHeadsHurtNobody() throws {
        let server = try TestServer()
        defer { server.stop() }
        let long = String(repeating: "a", count: 70_000)
        let texts = [
            "SSH-2.0-x\r\n", "GET\r\n\r\n", String(repeating: "\r\n", count: 1000),
            "POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 99999999999999999999\r\n\r\n",
            "GET /\(long) HTTP/1.1\r\n\r\n", "GET /health HTTP/1.1\r\nX: \(long)",
        ]
        let tlsHello: [UInt8] = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xFC, 3, 3]
        let zeros = [UInt8](repeating: 0, count: 64)
        for bytes in [tlsHello, zeros] + texts.map({ Array($0.utf8) }) {
            let peer = try RawPeer(port: server.port)
            peer.write(bytes)
            peer.closeOutput()
            #expect(peer.isClosed(), "\(bytes.prefix(16))")
        }
        #expect(server.serves())
    }

    @Test func idleAndSlowConnectionsAreCutOff() throws {
        let server = try TestServer {
            $0.idleTimeout = .milliseconds(2500)
            $0.handshakeTimeout = .milliseconds(200)
            $0.requestReceiveTimeout = .milliseconds(200)
        }
        defer { server.stop() }
        let idle = try server.peer { $0.write(Array("GET /a HTTP/1.1\r\nHost: h\r\n\r\n".utf8)) }
        _ = read(idle, until: "GET /a 0")
        // Longer than the handshake limit, shorter than the idle limit.
        usleep(280_000)
        idle.write(Array("GET /b HTTP/1.1\r\nHost: h\r\n\r\n".utf8))
        #expect(read(idle, until: "GET /b 0").contains("200 OK"))
        idle.write(Array("GET /c HT".utf8))
        #expect(idle.isClosed(seconds: 1.5), "a later head may not be slow either")
        let unused = try server.peer { $0.write(Array("GET /a HTTP/1.1\r\nHost: h\r\n\r\n".utf8)) }
        _ = read(unused, until: "GET /a 0")
        #expect(unused.isClosed(seconds: 6))
        let body = try RawPeer(port: server.port)
        body.write(Array("POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\nhalf".utf8))
        #expect(body.isClosed(seconds: 2))
    }
}
