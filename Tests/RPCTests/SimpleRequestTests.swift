import NIOCore
import Testing

@testable import RPC

/// Requests that go around the general parser, and those that must not.
@Suite struct SimpleRequestTests {
    private static let request = "POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}"

    private func read(_ text: String) -> HTTP1SimpleRequest.Reading {
        HTTP1SimpleRequest.read(ByteBuffer(string: text))
    }

    @Test func aWholeRequest() throws {
        let text = Self.request.replacing(
            "Host", with: "connection: Keep-Alive\r\nAccept: */*\r\nAuthorization:  x y \r\nhost")
        guard case .whole(let request) = HTTP1SimpleRequest.read(ByteBuffer(string: text)) else {
            Issue.record("not whole")
            return
        }
        #expect(request.target == "/v3/kv/put" && request.body == Array("{}".utf8))
        #expect(request.headers.map { "\($0.name)=\($0.value)" } == ["Authorization=x y", "host=a"])
    }

    @Test func everyBeginningIsIncomplete() {
        for count in 0..<Self.request.utf8.count {
            #expect(
                read(String(decoding: Array(Self.request.utf8).prefix(count), as: UTF8.self)).isIncomplete,
                "\(count) bytes")
        }
    }

    @Test(arguments: [
        "GET /v3/watch HTTP/1.1\r\n\r\n", "POST /health HTTP/1.1\r\n\r\n", request + "P",
        request.replacing("HTTP/1.1", with: "HTTP/1.0"), request.replacing("Content-Length: 2\r\n", with: ""),
        request.replacing("Host: a", with: "Content-Length: 2"),
        request.replacing("Host: a", with: "Transfer-Encoding: chunked"),
        request.replacing("Host: a", with: "Connection: close"),
        request.replacing("Host: a", with: "Expect: 100-continue"),
        request.replacing("Host: a", with: "Host : a"), request.replacing("Host: a", with: " folded"),
        request.replacing("Host: a", with: "Host: a\rb"), request.replacing("Length: 2", with: "Length: +2"),
        request.replacing("\r\nHost", with: "\nHost"), request.replacing("/put", with: "/p ut"),
    ]) func leftToTheParser(_ text: String) {
        #expect(read(text).isOther, "\(text)")
    }
}

extension HTTP1SimpleRequest.Reading {
    fileprivate var isIncomplete: Bool { if case .incomplete = self { true } else { false } }
    fileprivate var isOther: Bool { if case .other = self { true } else { false } }
}
