import MoonraftBase
import MoonraftRaftCore
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix

@testable import MoonraftPeering

/// Accepts connections and responses the handshake as configured. After that it reads nothing.
final class SilentPeer {
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let channel: any Channel

    init(
        id: MemberID, cluster: UInt64 = clusterID, rejection: Rejection? = nil, responses: Bool = true
    ) throws {
        var own = identity(id)
        own.clusterID = cluster
        let hello = Hello(purpose: .messages, sender: own, targetID: 1, rejection: rejection)
        let response = frame(rejection == nil ? .welcome : .rejection, hello.encoded())
        channel = try ServerBootstrap(group: group)
            .childChannelOption(.autoRead, value: false)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Responder(response: responses ? response : []))
                }
            }
            .bind(host: "127.0.0.1", port: 0).wait()
    }

    var url: String { "http://127.0.0.1:\(channel.localAddress?.port ?? 0)" }

    func close() {
        try? channel.close().wait()
        try? group.syncShutdownGracefully()
    }

    private final class Responder: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer
        let response: [UInt8]
        init(response: [UInt8]) { self.response = response }

        func channelActive(context: ChannelHandlerContext) {
            context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: response)), promise: nil)
        }
    }
}
