import Glibc
import NIOCore

/// The size of the buffers of a connection's socket, which no ``MemoryAccount`` counts.
///
/// A connection keeps its buffers until it ends, and fills them before back-pressure can act. So only the first ones get large
/// buffers. The others need more system calls and round trips for a large message, and are as quick with small ones.
enum SocketBuffers {
    case large, small

    private static let largeReadBytes = 64 << 10
    private static let largeReadsPerCycle = 4
    private static let smallReadBytes = 8 << 10
    /// The kernel doubles this. A smaller buffer would not take a packet of the loopback interface.
    private static let smallUnreadBytes: SocketOptionValue = 32 << 10
    /// Output that the kernel takes although it cannot send it yet. The rest stays in the pool.
    private static let smallUnsentBytes: SocketOptionValue = 32 << 10

    /// - Parameter connections: those that are open, with the new one.
    init(connections: Int, poolBytes: Int) {
        self = connections * Self.largeReadBytes * Self.largeReadsPerCycle <= poolBytes / 4 ? .large : .small
    }

    func apply(to channel: any Channel) throws {
        let bytes = self == .large ? Self.largeReadBytes : Self.smallReadBytes
        let allocator = AdaptiveRecvByteBufferAllocator(minimum: 2048, initial: bytes / 4, maximum: bytes)
        try channel.syncOptions?.setOption(.recvAllocator, value: allocator)
        // SwiftNIO keeps one buffer for each read of a cycle.
        let reads = UInt(self == .large ? Self.largeReadsPerCycle : 1)
        try channel.syncOptions?.setOption(.maxMessagesPerRead, value: reads)
        guard self == .small else { return }
        try channel.syncOptions?.setOption(.socketOption(.so_rcvbuf), value: Self.smallUnreadBytes)
        // This fails for a Unix socket, whose buffer does not grow.
        try? channel.syncOptions?.setOption(
            .tcpOption(.init(rawValue: TCP_NOTSENT_LOWAT)), value: Self.smallUnsentBytes)
    }
}
