// A call without a socket. It can come from any address with any certificate, and its client reads only when the test
// says so.

import MoonraftBase
import NIOCore
import SwiftProtobuf
import Synchronization
import Testing

@testable import MoonraftAPI
@testable import MoonraftRPC

final class InProcessCall: CallTransport, @unchecked Sendable {
    // Unchecked: only the event loop uses the variables.
    private var call: ServerCall?
    private(set) var isWritable = true
    private(set) var partCount = 0
    private var parts: [UInt8] = []
    private let loop: ServerLoop
    private let messages = Mutex([[UInt8]]())
    private let status = Mutex<RPCStatus?>(nil)

    /// - Parameters:
    ///   - isCancelled: whether the client cancels the call together with its first message.
    ///   - atOnce: runs after the call has begun, before its loop does anything else.
    init(
        _ served: some Serving, _ method: MoonraftAPI.Method, _ message: [UInt8] = [],
        from address: String = "127.0.0.1",
        certificate: String? = nil, as token: CallHeaders = [], isCancelled: Bool = false,
        atOnce: @escaping @Sendable () -> Void = {}
    ) throws {
        loop = try #require(served.server.rpc.loops.first)
        var peer = PeerAddress(try SocketAddress(ipAddress: address, port: 4711))
        peer.certificateName = certificate
        let metadata = token.map { (name: Array($0.0.utf8), value: Array($0.1.utf8)) }
        try served.onLoop { [self, peer] services in
            let routes = RouteTable(services.path.handlers.map { Route($0.path, $0.id, $1) })
            loop.batch {
                call = ServerCall.begin(
                    method.id, routes, on: loop, transport: self, metadata: metadata, timeout: nil,
                    peer: peer)
                call?.receive(framed: [0, 0, 0, 0, 0] + message, ends: method.flow != .bidirectional)
                if isCancelled { call.take()?.cancel() }
            }
            atOnce()
        }
    }

    func send(_ message: UnsafeRawBufferPointer) { messages.withLock { $0.append([UInt8](message)) } }

    func send(part: UnsafeRawBufferPointer, isLast: Bool) {
        parts += part
        partCount += 1
        if isLast { exchange(&parts, with: []).withUnsafeBytes(send) }
    }

    /// Waits until the call holds so much for a client that does not read that it takes no more. Returns these bytes.
    @discardableResult
    func waitUntilFull() throws -> Int {
        #expect(eventually { (try? loop.eventLoop.submit { self.call?.isWritable }.wait()) == false })
        return try loop.eventLoop.submit { self.call?.bufferedBytes ?? 0 }.wait()
    }

    func finish(_ status: RPCStatus, trailers: [(String, String)]) {
        call = nil
        self.status.withLock { $0 = status }
    }

    /// The next message, which must come.
    func take<Response: SwiftProtobuf.Message>(_ type: Response.Type = Response.self) throws -> Response {
        _ = eventually { messages.withLock { !$0.isEmpty } }
        let first: [UInt8]? = messages.withLock { $0.isEmpty ? nil : $0.removeFirst() }
        return try Response(serializedBytes: try #require(first))
    }

    /// Nil if the call does not end.
    func end() -> RPCStatus? {
        _ = eventually { status.withLock { $0 != nil } }
        return status.withLock { $0 }
    }

    func request(_ message: [UInt8]) throws {
        try act { $0.call?.receive(framed: [0, 0, 0, 0, 0] + message, ends: false) }
    }

    func read(_ reads: Bool) throws {
        try act {
            $0.isWritable = reads
            if reads { $0.call?.transportIsWritable() }
        }
    }

    /// Stops reading, and writes the key until its changes have filled the buffer of the call.
    ///
    /// - Returns: the number of writes.
    func clog(with key: String, of served: ServedNode) throws -> Int64 {
        try read(false)
        let size = 1_000_000
        let count = loop.configuration.writeBufferHighWaterBytes / size + 1
        for _ in 0..<count { #expect(served.write(key, String(repeating: "x", count: size)) == .ok) }
        return Int64(count)
    }

    /// Tells the call that the server stops.
    func drain() throws { try act { $0.call?.drain() } }

    func cancel() throws {
        try act {
            $0.call?.cancel()
            $0.call = nil
        }
    }

    private func act(_ body: @escaping @Sendable (InProcessCall) -> Void) throws {
        try loop.eventLoop.submit { [self] in loop.batch { body(self) } }.wait()
    }
}
