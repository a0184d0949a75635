import MoonraftBase
import MoonraftRPC
import NIOConcurrencyHelpers
import NIOCore
import NIOHPACK
import NIOHTTP2
import NIOPosix

package struct UnaryResponse: Sendable {
    package let message: [UInt8]
    package let trailers: [(name: String, value: String)]
}

/// One connection for the tests of the server. It sends any bytes to any path, and never reconnects.
///
/// It uses SwiftNIO's HTTP/2 and not grpc-swift, because these tests block the threads that grpc-swift's tasks need.
package final class BlockingClient: Sendable {
    /// How much of a stream may arrive before it is read.
    private static let windowBytes = 4 << 20

    private let channel: any Channel
    private let failure = FailureRecorder()
    private let multiplexer: NIOHTTP2Handler.StreamMultiplexer

    package init(_ address: SocketAddress, transport: TransportHandlers? = nil) throws {
        let multiplexer = MultiThreadedEventLoopGroup.singleton.any().makePromise(
            of: NIOHTTP2Handler.StreamMultiplexer.self)
        let bootstrap = ClientBootstrap(group: multiplexer.futureResult.eventLoop).channelInitializer {
            [failure] channel in
            channel.eventLoop.makeCompletedFuture {
                var connection = NIOHTTP2Handler.ConnectionConfiguration()
                var stream = NIOHTTP2Handler.StreamConfiguration()
                connection.initialSettings = [
                    .init(parameter: .initialWindowSize, value: Self.windowBytes),
                    .init(parameter: .maxHeaderListSize, value: 64 << 10),
                ]
                stream.targetWindowSize = Self.windowBytes
                let pipeline = channel.pipeline.syncOperations
                try pipeline.addHandlers(transport?(channel) ?? [])
                multiplexer.succeed(
                    try pipeline.configureHTTP2Pipeline(
                        mode: .client, connectionConfiguration: connection, streamConfiguration: stream
                    ) { $0.close() })
                try pipeline.addHandler(failure)
            }
        }
        channel = try bootstrap.connect(to: address).wait()
        self.multiplexer = try multiplexer.futureResult.wait()
    }

    package convenience init(port: Int, transport: TransportHandlers? = nil) throws {
        try self.init(SocketAddress(ipAddress: "127.0.0.1", port: port), transport: transport)
    }

    package var isActive: Bool { channel.isActive }
    package var closed: EventLoopFuture<Void> { channel.closeFuture }

    /// Does not wait.
    package func close() { channel.close(promise: nil) }

    package func openStream(_ path: String, metadata: [(String, String)] = [], timeout: TimeAmount? = nil)
        -> BlockingStream
    {
        var headers: HPACKHeaders = [
            ":method": "POST", ":scheme": "http", ":path": path, ":authority": "localhost",
            "content-type": "application/grpc", "te": "trailers",
        ]
        if let timeout { headers.add(name: "grpc-timeout", value: "\(max(1, timeout.nanoseconds / 1_000_000))m") }
        headers.add(contentsOf: metadata.map { ($0.lowercased(), $1) })
        let stream = BlockingStream(multiplexer, headers, failure)
        if let timeout {
            channel.eventLoop.scheduleTask(in: timeout) {
                stream.end(RPCStatus(.deadlineExceeded, "context deadline exceeded"))
            }
        }
        return stream
    }

    /// Sends one message, and returns the stream from which ``BlockingStream/response()`` reads the result.
    package func begin(
        _ path: String, _ message: [UInt8], metadata: [(String, String)] = [], timeout: TimeAmount? = nil
    ) -> BlockingStream {
        let stream = openStream(path, metadata: metadata, timeout: timeout)
        stream.send(message, isLast: true)
        return stream
    }

    package func unary(
        _ path: String, _ message: [UInt8], metadata: [(String, String)] = [], timeout: TimeAmount? = nil
    ) -> Result<UnaryResponse, RPCStatus> {
        begin(path, message, metadata: metadata, timeout: timeout).response()
    }
}

/// Closes the connection at its first error, and keeps that as the reason for the end of its calls.
final class FailureRecorder: ChannelInboundHandler, Sendable {
    typealias InboundIn = HTTP2Frame

    private let reason = NIOLockedValueBox<String?>(nil)

    var status: RPCStatus { RPCStatus(.unavailable, reason.withLockedValue { $0 } ?? "the stream was closed") }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if error is NIOHTTP2Errors.StreamError { return }
        reason.withLockedValue { $0 = $0 ?? "\(error)" }
        context.close(promise: nil)
    }
}
