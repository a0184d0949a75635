// Property: a request completes once, with a whole response or with the reason why there is none.

import MoonraftHTTPClient
import MoonraftRPC
import NIOCore
import NIOEmbedded
import NIOHTTP1
import Testing

@Suite struct HTTPClientConnectionTests {
    /// The results of a request whose server sends `chunks` and then closes the connection.
    private func results(_ chunks: String..., limit: Int = 1024) throws -> [String] {
        let connection = HTTPClientConnection(maxResponseBytes: limit)
        let channel = EmbeddedChannel(handlers: connection.makeHandlers())
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        var results: [String] = []
        connection.send(HTTPRequestHead(version: .http1_1, method: .GET, uri: "/")) { result in
            switch result {
            case .success(let response):
                results.append("\(response.head.status.code) \(String(decoding: response.body, as: UTF8.self))")
            case .failure(let error): results.append("\(error)")
            }
        }
        for chunk in chunks { try channel.writeInbound(ByteBuffer(string: chunk)) }
        _ = try channel.finish(acceptAlreadyClosed: true)
        return results
    }

    @Test func aBodyEndsWithItsLengthItsLastChunkOrTheConnection() throws {
        #expect(try results("HTTP/1.1 200 OK\r\nContent-Length: 2\r\nX: y\r\n\r\no", "k", "more") == ["200 ok"])
        #expect(try results("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n") == ["200 ok"])
        #expect(try results("HTTP/1.1 404 Not Found\r\n\r\ngone") == ["404 gone"])
    }

    @Test(arguments: [
        "HTTP/1.1 200 OK\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nok", "SSH-2.0\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n", "HTTP/1.1 x\r\n\r\n",
    ])
    func aMalformedResponseFails(_ text: String) throws {
        #expect(try results(text) == [HTTPClientConnection.Failure.malformed.description])
    }

    @Test func aSilentServerIsDistinguishedFromAMalformedResponse() throws {
        #expect(try results() == [HTTPClientConnection.Failure.closed.description])
    }

    @Test func aResponseOverTheLimitIsNotCutButFails() throws {
        let head = "HTTP/1.1 200 OK\r\n\r\n"
        let limit = head.utf8.count + 2
        #expect(try results(head, "ok", limit: limit) == ["200 ok"])
        #expect(try results(head, "ok", "!", limit: limit) == [HTTPClientConnection.Failure.tooLong.description])
    }
}
