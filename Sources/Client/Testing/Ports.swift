import NIOCore
import NIOPosix
import Synchronization

/// Finds free TCP ports for members.
enum Ports {
    /// Below the ports that systems give to outgoing connections, so a stopped member finds its port free again.
    private static let range = 10_000..<32_000
    private static let last = Mutex(Int.random(in: range))

    static func reserve(_ count: Int) async throws -> [Int] {
        var ports: [Int] = []
        for _ in range where ports.count < count {
            let port = last.withLock { last in
                last = last + 1 < range.upperBound ? last + 1 : range.lowerBound
                return last
            }
            // A connection and not a bind: a process that starts at this moment would keep the listening socket.
            let probe = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).connect(
                host: "127.0.0.1", port: port)
            if let taken = try? await probe.get() { taken.close(promise: nil) } else { ports.append(port) }
        }
        guard ports.count == count else { throw TestClusterError("there are no free ports") }
        return ports
    }
}
