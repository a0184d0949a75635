import NIOCore

/// Precedes the HTTP/2 handler, and delays its acknowledgements of pings.
///
/// etcd measures the link with a ping for each request, unless its last ping is still unacknowledged. SwiftNIO closes a
/// connection after 200 pings in 30 seconds, and grpc-swift has no setting for that limit. With the delay, etcd sends
/// at most 170.
final class PingAckDelayHandler: ChannelOutboundHandler {
    typealias OutboundIn = IOData
    typealias OutboundOut = IOData

    /// With the first measurements, the server sizes its flow-control window.
    private static let maxImmediateAcks = 50
    private static let delay = TimeAmount.milliseconds(250)

    // RFC 9113, sections 3.4, 4.1 and 6.7.
    private static let prefaceBytes = 24
    private static let frameHeaderBytes = 9
    private static let pingType: UInt32 = 6

    /// What is left of the preface or of the current frame. The HTTP/2 handler begins each frame with a new write, but
    /// writes the payload of DATA separately.
    private var remainingBytes = prefaceBytes
    private var acks = 0

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        // The client sends no pings of its own.
        guard advance(over: unwrapOutboundIn(data)) == Self.pingType else {
            return context.write(data, promise: promise)
        }
        acks += 1
        if acks <= Self.maxImmediateAcks { return context.write(data, promise: promise) }
        context.eventLoop.assumeIsolated().scheduleTask(in: Self.delay) {
            context.writeAndFlush(data, promise: promise)
        }
    }

    /// Returns the type of the frame if `data` is exactly one frame.
    private func advance(over data: IOData) -> UInt32? {
        guard remainingBytes <= 0, case .byteBuffer(let buffer) = data,
            let lengthAndType = buffer.getInteger(at: buffer.readerIndex, as: UInt32.self)
        else {
            remainingBytes -= data.readableBytes
            return nil
        }
        remainingBytes = Self.frameHeaderBytes + Int(lengthAndType >> 8) - buffer.readableBytes
        return remainingBytes == 0 ? lengthAndType & 0xFF : nil
    }
}
