// Builds the services of all event loops and runs the server.

import Glibc
import Logging
import MoonraftAPIOptions
import MoonraftBase
import MoonraftNode
import MoonraftPeering
import MoonraftPluginHost
import MoonraftRPC
import MoonraftReplica
import MoonraftThreads
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import Synchronization

/// The gRPC and HTTP server of a node.
package final class APIServer: Sendable {
    package let rpc: RPCServer
    private let group: MultiThreadedEventLoopGroup
    private let node: Node
    private let shared: SharedServices
    /// A loop forgets its services when the server closes, but their requests still have to end then.
    private let services: [NIOLoopBound<APILoop>]
    private let metricsServer = Mutex<RPCServer?>(nil)

    /// Builds all services. The node must be open and not started.
    package init(
        _ shared: SharedServices, extensions: [any APIExtension], configuration: RPCServerConfiguration, loopCount: Int,
        admin: PluginAdministration?, logger: Logger
    ) throws {
        let node = shared.node
        let options = shared.options
        let policy = shared.policy
        let collector = shared.metrics
        self.node = node
        self.shared = shared
        let throttling = ThrottlingReport(logger)
        let sources: [any StatusSource] = [
            MemoryMetrics(budget: node.options.memory, pool: configuration.memory), throttling,
        ]
        (sources + extensions).forEach(collector.register)
        let routes = extensions.flatMap(\.routes)
        let pages = extensions.flatMap(\.pages)
        collector.methods.withLock { $0 = Method.builtIn + routes.map(\.method) }
        group = MultiThreadedEventLoopGroup(numberOfThreads: loopCount)
        let problem = NIOLockedValueBox<(any Error)?>(nil)
        let built = NIOLockedValueBox<[NIOLoopBound<APILoop>]>([])
        let slow = options.slowRequestTime
        let window = SharedWindow(maxBytes: options.maxProposalWindowBytes) {
            [status = node.status, limit = options.maxBacklogBytes] in
            status.pendingBytes.load(ordering: .relaxed) > limit
        } onLateWrite: { [status = node.status] in
            status.background.noteLateWrite()
        }
        let indexShares = NIOLockedValueBox(IndexShares(node.store.configuration))
        let rejections = ConnectionRefusals(logger)
        var configuration = configuration
        configuration.connectionRefused = { rejections.note($0) }
        configuration.sizeError = { [limit = options.maxRequestBytes] method, bytes in
            // A transaction may only read, and then has no such limit.
            bytes > limit && [Method.put.id, Method.deleteRange.id].contains(method) ? .requestTooLarge : nil
        }
        configuration.throttled = { [background = node.status.background] in
            throttling.note($0)
            // The window sees only the time after a proposal. A request can be late before that too.
            if $0.resource == .time, !$0.flow.isLarge { background.noteLateWrite() }
        }
        rpc = try RPCServer(group: group, configuration: configuration) { loop in
            do {
                let context = LoopContext(
                    node: node, loop: loop, options: options, reader: try node.makeReader(),
                    observer: RequestObserver(report: node.report, slowTime: slow),
                    sharedCounters: shared.counters, window: window, indexShares: indexShares)
                let served = APILoop(
                    context, try policy.map { try PolicyGate($0, context) }, shared, admin)
                for each in extensions { each.attach(to: context) }
                built.withLockedValue { $0.append(NIOLoopBound(served, eventLoop: loop.eventLoop)) }
                loop.userState = served
                loop.loginPolicy = served.path
                return served.services(adding: routes, pages)
            } catch {
                problem.withLockedValue { $0 = error }
                return LoopServices(routes: RouteTable([]))
            }
        }
        if let problem = problem.withLockedValue({ $0 }) { throw problem }
        services = built.withLockedValue { $0 }
        let loops = rpc.loops
        collector.loops.withLock { $0 = loops }
        collector.maxConnections.store(rpc.maxConnections, ordering: .relaxed)
    }

    /// Changes the weights on all event loops, without waiting for them.
    package func setWeights(_ clients: ClientWeights, prefixes: [String: Double]) {
        for served in services {
            served.eventLoop.execute {
                served.value.context.loop.setWeights(clients)
                served.value.path.classifier = RequestClassifier(prefixWeights: prefixes)
            }
        }
    }

    /// Receivers of the replica's responses, one for each event loop.
    package var sinks: [any ResponseSink] { rpc.loops.map { LoopResponses($0) } }

    /// The event loop, if there is only one.
    package var onlyLoop: (any TurnLoop)? { rpc.loops.count == 1 ? LoopTurns(rpc.loops[0].eventLoop, node: node) : nil }

    /// Waits until this member has applied everything that the cluster has acknowledged by now. Returns false when that
    /// takes longer than `seconds`. Call it before the server listens.
    package func waitUntilCaughtUp(seconds: Int) -> Bool {
        let deadline = Instant.now + .seconds(seconds)
        while Instant.now < deadline {
            let read = StartupRead()
            if node.status.hasLeader, node.confirmRead(read) {
                while read.isConfirmed == nil, Instant.now < deadline { usleep(500) }
                if read.isConfirmed == true { return true }
            }
            usleep(5_000)
        }
        return false
    }

    /// A second server on the same loops that serves only `/metrics` and the health pages. It is for scrapers that must
    /// not have access to the data.
    package func makeMetricsServer() throws -> RPCServer {
        let loops = rpc.loops
        let server = try RPCServer(group: group, configuration: rpc.configuration) { [shared] loop in
            guard let served = loops[loop.index].userState as? APILoop else {
                preconditionFailure("no services on loop \(loop.index)")
            }
            loop.loginPolicy = NoLoginPolicy()
            let http = HTTPEndpoints(served.path, gateway: nil, metrics: served.metrics, sources: shared.metrics)
            return LoopServices(routes: RouteTable([])) { request, loop, responder in
                http.handleMonitoring(request, loop, responder)
            }
        }
        metricsServer.withLock { $0 = server }
        return server
    }

    /// Closes all connections gracefully and stops the range thread. The loops keep running so that pending responses
    /// and audit records still arrive.
    package func drain() throws {
        try metricsServer.withLock { $0 }?.close()
        try rpc.drainAndClose()
        for served in services {
            try served.eventLoop.submit { served.value.context.loop.batch(served.value.stopWaiting) }.wait()
        }
        // The waits for the window end one round later.
        for served in services { try served.eventLoop.submit {}.wait() }
        shared.rangeThread.stop()
        shared.passwords.stop()
    }

    /// Stops the loops after they have done all work posted to them. Nothing may post to them after this call.
    package func stop() throws {
        for loop in rpc.loops { try loop.eventLoop.submit {}.wait() }
        try group.syncShutdownGracefully()
        shared.metrics.removeSources()
    }
}

/// Treats every client of the metrics port as unauthenticated.
private final class NoLoginPolicy: LoginPolicy {
    var requiresLogin: Bool { true }
}

/// Requests a read index before the server accepts clients.
private final class StartupRead: ResponseWaiter {
    let loopIndex = 0
    private let outcome = Mutex<Bool?>(nil)

    /// Nil until the replica responds.
    var isConfirmed: Bool? { outcome.withLock { $0 } }

    func replicaResponded(_ response: Result<UInt64, NodeError>) {
        if case .success = response { outcome.withLock { $0 = true } } else { outcome.withLock { $0 = false } }
    }
}
