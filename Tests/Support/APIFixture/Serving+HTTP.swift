// Requests over HTTP/1.1, each on a connection of its own.

import Foundation
import MoonraftRPC
import Testing

@testable import MoonraftAPI

struct HTTPResponseWriter {
    var status = 0
    /// By name in lower case.
    var headers: [String: String] = [:]
    var body = ""

    /// Status and body, to compare both at once.
    var summary: String { "\(status) \(body)" }

    init(_ bytes: [UInt8]) {
        let parts = String(decoding: bytes, as: UTF8.self).components(separatedBy: "\r\n\r\n")
        let head = (parts.first ?? "").components(separatedBy: "\r\n")
        status = head.first?.split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0
        for line in head.dropFirst() {
            guard let colon = line.firstIndex(of: ":") else { continue }
            headers[line[..<colon].lowercased()] = String(line[colon...].dropFirst(2))
        }
        body = parts.dropFirst().joined(separator: "\r\n\r\n")
    }
}

extension Serving {
    /// - Parameter rpc: the server to ask, if it is not the one for clients.
    func http(
        _ method: String, _ path: String, _ headers: [String: String] = [:], body: String = "", on rpc: RPCServer? = nil
    ) throws -> HTTPResponseWriter {
        let port = try #require(try (rpc ?? server.rpc).bind(host: "127.0.0.1", port: 0)?.port)
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(descriptor) }
        var patience = timeval(tv_sec: 30, tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &patience, socklen_t(MemoryLayout<timeval>.size))
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = UInt16(port).bigEndian
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        let connected = withUnsafePointer(to: address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        try #require(connected == 0)
        let usual = ["Host": "localhost:2379", "Connection": "close", "Content-Length": "\(body.utf8.count)"]
        let lines = usual.merging(headers) { $1 }.map { "\($0.key): \($0.value)\r\n" }.joined()
        let request = Array("\(method) \(path) HTTP/1.1\r\n\(lines)\r\n\(body)".utf8)
        let sent = send(descriptor, request, request.count, Int32(MSG_NOSIGNAL))
        try #require(sent == request.count)
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        // After a change of protocol the connection stays open.
        while !(bytes.starts(with: "HTTP/1.1 101".utf8) && bytes.suffix(4).elementsEqual("\r\n\r\n".utf8)) {
            let count = recv(descriptor, &chunk, chunk.count, 0)
            if count < 0 && errno == EINTR { continue }
            if count <= 0 { break }
            bytes += chunk.prefix(count)
        }
        return HTTPResponseWriter(bytes)
    }

    func metrics() throws -> [String: Double] { samples(of: Array(try http("GET", "/metrics").body.utf8)) }
}

/// The values of a scrape, by name and labels.
func samples(of text: [UInt8]) -> [String: Double] {
    var samples: [String: Double] = [:]
    for line in text.split(separator: UInt8(ascii: "\n")) where line.first != UInt8(ascii: "#") {
        guard let space = line.lastIndex(of: UInt8(ascii: " ")) else { continue }
        let value = String(decoding: line[space...].dropFirst(), as: UTF8.self)
        samples[String(decoding: line[..<space], as: UTF8.self)] = Double(value)
    }
    return samples
}

/// Checks some samples of a scrape. Nil means that there must be no such sample.
func expect(
    _ samples: [String: Double], toHave expected: [String: Double?], sourceLocation: SourceLocation = #_sourceLocation
) {
    for (name, value) in expected { #expect(samples[name] == value, "\(name)", sourceLocation: sourceLocation) }
}
