// Property: a request that breaks a rule of RFC 9113 reaches no service, and costs only its stream. Method: one change at
// a time to a valid request, on a connection without a socket.

import Testing

@testable import MoonraftRPC

@Suite struct MalformedRequestTests {
    private typealias Fields = [(String, String)]
    private let valid = requestHeaders(EmbeddedServer.unary)
    private let message = grpcMessage([1])
    private let server: EmbeddedServer

    init() throws {
        server = try EmbeddedServer()
        try server.sendHello()
    }

    private func headers(_ fields: Fields, stream: UInt32 = 1, ends: Bool = false) -> RawFrame {
        RawFrame(
            type: RawFrame.headers, flags: RawFrame.endHeaders | (ends ? RawFrame.endStream : 0), stream: stream,
            payload: hpack(fields))
    }

    private func data(_ bytes: [UInt8], stream: UInt32 = 1, ends: Bool = true) -> RawFrame {
        RawFrame(type: RawFrame.data, flags: ends ? RawFrame.endStream : 0, stream: stream, payload: bytes)
    }

    private func with(_ name: String, _ value: String) -> Fields { valid.map { $0.0 == name ? (name, value) : $0 } }

    @Test func malformedHeadersResetTheirStream() throws {
        var cases: [Fields] = [with(":path", ""), with(":scheme", ""), with(":method", "PO ST"), with("te", "gzip")]
        cases += [with(":authority", "a\u{1}"), with(":method", "CONNECT"), valid.reversed()]
        for name in [":method", ":scheme", ":path"] { cases.append(valid.filter { $0.0 != name }) }
        for repeated in valid.prefix(4) { cases.append([repeated] + valid) }
        for name in [":status", ":other"] { cases.append([(name, "200")] + valid) }
        for name in ["connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade", "Upper", ""] {
            cases.append(valid + [(name, "x")])
        }
        for length in ["", "+6", "six"] { cases.append(valid + [("content-length", length)]) }
        cases.append(valid + [("content-length", "6"), ("content-length", "7")])
        for (index, fields) in cases.enumerated() {
            let stream = UInt32(2 * index + 1)
            try server.send(headers(fields, stream: stream), data(message, stream: stream))
            #expect(try server.lines() == ["\(stream): reset 1"], "\(fields)")
        }
        #expect(server.service.messages.isEmpty)
    }

    @Test func whatGRPCClientsSendIsAccepted() throws {
        let cases = [
            with(":authority", "etcd-endpoints://0xc000/#initially=[a:2379]"), valid + [("token", "abc ")],
            valid.filter { $0.0 != "te" && $0.0 != ":authority" }, valid + [("content-length", "6")],
        ]
        for (index, fields) in cases.enumerated() {
            let stream = UInt32(2 * index + 1)
            try server.send(headers(fields, stream: stream), data(message, stream: stream))
        }
        #expect(try server.lines().isEmpty && server.service.messages.count == cases.count)
    }

    @Test(arguments: ["5", "7"]) func theContentMustHaveItsAnnouncedLength(length: String) throws {
        let fields = valid + [("content-length", length)]
        try server.send(headers(fields), data(Array(message[..<3]), ends: false), data(Array(message[3...])))
        try server.send(headers(fields, stream: 3, ends: true))
        try server.send(headers(fields, stream: 5), headers([("a", "b")], stream: 5, ends: true))
        #expect(try server.lines() == ["1: reset 1", "3: reset 1", "5: reset 1"] && server.service.messages.isEmpty)
    }

    @Test(arguments: [":method", "connection", "Upper"]) func trailersFollowTheSameRules(name: String) throws {
        try server.send(headers(valid), headers([(name, "POST")], ends: true))
        #expect(try server.lines() == ["1: reset 1"])
    }

    @Test func dataOnAStreamThatTheClientHasClosedGetsOneReset() throws {
        try server.send(headers(valid), RawFrame(type: RawFrame.reset, stream: 1, payload: bigEndian(8)))
        try server.send(data([1], ends: false), data([1]))
        #expect(try server.lines() == ["1: reset 5"])
    }

    @Test func headersOnASkippedStreamEndTheConnection() throws {
        try server.send(headers(valid, stream: 3), headers(valid, stream: 1))
        #expect(try server.lines() == ["goodbye after 3: 1"])
    }

    @Test func framesThatCrossAResetOfTheServerAreIgnored() throws {
        try server.send(headers(with("te", "gzip")))
        #expect(try server.lines() == ["1: reset 1"])
        try server.send(data(message, ends: false), headers([("a", "b")], ends: true))
        #expect(try server.lines().isEmpty)
    }

    @Test(arguments: [RawFrame.priority, RawFrame.headers]) func aStreamCannotDependOnItself(type: UInt8) throws {
        try server.send(RawFrame(type: type, flags: 0x24, stream: 1, payload: bigEndian(1) + [16]))
        #expect(try server.lines() == ["goodbye after 0: 1"])
    }
}
