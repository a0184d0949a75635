// Collects the data for `/metrics` from the threads that own it.

import MoonraftNode
import MoonraftPeering
import MoonraftPluginHost
import MoonraftRPC
import NIOCore
import Synchronization

/// Adds the counters of an event loop's services to those of the RPC server. Called on that loop.
protocol LoopReporter: AnyObject {
    func report(into statistics: inout LoopStatistics)
}

/// Collects the statistics of all event loops for `/metrics`.
final class MetricsCollector: Sendable {
    /// Set before the server listens.
    let loops = Mutex<[ServerLoop]>([])
    private let node: Node
    private let options: APIOptions
    private let policy: PolicyEngine?

    private let sharedCounters: SharedCounters
    private let peers: @Sendable () -> [PeerCounters]

    init(
        node: Node, options: APIOptions, policy: PolicyEngine?,
        sharedCounters: SharedCounters, peers: @escaping @Sendable () -> [PeerCounters]
    ) {
        self.peers = peers
        self.sharedCounters = sharedCounters
        self.node = node
        self.options = options
        self.policy = policy
    }

    func collect(on eventLoop: any EventLoop) -> EventLoopFuture<[UInt8]> {
        let parts = loops.withLock { $0 }.map { loop in
            loop.eventLoop.submit { () -> LoopStatistics in
                var statistics = LoopStatistics(rpc: loop.statistics)
                (loop.userState as? any LoopReporter)?.report(into: &statistics)
                return statistics
            }
        }
        let node = node
        let options = options
        let sharedCounters = sharedCounters
        let peers = peers()
        let extra = policy?.metricsText(on: eventLoop) ?? eventLoop.makeSucceededFuture("")
        return EventLoopFuture.whenAllSucceed(parts, on: eventLoop).and(extra).map { loops, extra in
            MetricsEndpoint.text(
                node: node, options: options, loops: loops, sharedCounters: sharedCounters, peers: peers,
                extra: extra)
        }
    }
}
