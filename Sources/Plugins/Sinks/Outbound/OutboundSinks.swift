import MoonraftDNS
import MoonraftLogging
import MoonraftTLS
import NIOCore
import NIOPosix
import Synchronization

/// Opens the sinks of all plugins: files, webhooks and syslog servers.
///
/// Lines to other systems are sent on a dedicated event loop. Their queues outlive the sinks, so a reload of the
/// plugins loses nothing.
package final class OutboundSinks: Sendable {
    private struct Network: Sendable {
        let loop: any EventLoop
        let threads: HandshakeThreads
    }

    private let directory: String
    private let log: @Sendable (PluginLogEntry) -> Void
    /// Started with the first sink that needs it.
    private let network = Mutex<Network?>(nil)
    private let exporters = Mutex([String: Exporter]())
    /// One for each plugin, so its log lines name the plugin. The known addresses outlive a reload too.
    private let resolvers = Mutex([String: HostResolver]())

    package init(directory: String, log: @escaping @Sendable (PluginLogEntry) -> Void) {
        self.directory = directory
        self.log = log
    }

    package func open(_ options: SinkOptions) throws(SinkError) -> any PluginSink {
        switch options.target {
        case .file: return try FileSink(directory: directory, options: options)
        case .webhook(let target):
            let network = start()
            try checkReceiver(options)
            let resolver = resolver(of: options.owner)
            let exporter = try exporter(options, "webhook", target.delivery, network)
            exporter.start(
                { WebhookTransport(target, on: network.loop, resolver: resolver) }, most: target.batch,
                patience: target.delivery.patience)
            return RemoteSink(exporter)
        case .syslog(let target):
            let network = start()
            let resolver = resolver(of: options.owner)
            let exporter: Exporter
            let transport: @Sendable () -> any ExportTransport
            if case .tcp(let host, let port, let isSecure) = target.transport {
                let dialer = try Dialer(on: network.loop, target.delivery, threads: network.threads, resolver: resolver)
                transport = { SyslogStream(host, port, isSecure: isSecure, target.framing, dialer) }
            } else {
                transport = { SyslogDatagrams(target.transport, on: network.loop, resolver: resolver) }
            }
            exporter = try self.exporter(options, "syslog", target.delivery, network)
            exporter.start(transport, most: Self.syslogLines, patience: target.delivery.patience)
            return RemoteSink(exporter)
        }
    }

    /// Reads the certificates for a receiver as ``open(_:)`` does, but sends nothing.
    package func checkReceiver(_ options: SinkOptions) throws(SinkError) {
        switch options.target {
        case .file: break
        case .webhook(let target): _ = try Dialer.credentials(target.delivery)
        case .syslog(let target): if case .tcp = target.transport { _ = try Dialer.credentials(target.delivery) }
        }
    }

    private static let syslogLines = 1_000

    private func start() -> Network {
        network.withLock { network in
            if let network { return network }
            let new = Network(
                loop: MultiThreadedEventLoopGroup(numberOfThreads: 1).next(), threads: HandshakeThreads(count: 1))
            network = new
            return new
        }
    }

    private func resolver(of plugin: String) -> HostResolver {
        resolvers.withLock { resolvers in
            if let known = resolvers[plugin] { return known }
            let resolver = HostResolver { [log] event in
                log(
                    PluginLogEntry(
                        plugin: plugin, level: event.isFailure ? .warning : .info, message: event.description,
                        fields: []))
            }
            resolvers[plugin] = resolver
            return resolver
        }
    }

    /// The exporter of a sink with this name, or a new one.
    private func exporter(
        _ options: SinkOptions, _ kind: String, _ delivery: DeliveryOptions, _ network: Network
    ) throws(SinkError) -> Exporter {
        // Lines of another kind would mean nothing to the receiver.
        let key = "\(options.owner)/\(options.path)/\(kind)/\(delivery.isSpooled)"
        if let known = exporters.withLock({ $0[key] }) { return known }
        let state = SinkDelivery(name: options.path, isVolatile: !delivery.isSpooled)
        let backlog: any Backlog
        if delivery.isSpooled {
            let spool = try SpoolBacklog(
                directory: "\(directory)/outbox/\(options.owner)/\(options.path)", maxBytes: delivery.maxSpool)
            let lines = try spool.countLines()
            state.update { $0.accepted = UInt64(lines) }
            backlog = spool
        } else {
            backlog = MemoryBacklog()
        }
        let exporter = Exporter(
            backlog: backlog, delivery: state,
            deadLetters: DeadLetters(
                directory: directory, path: "dead-letters/\(options.owner)/\(options.path).jsonl"),
            on: network.loop
        ) { [log] level, message, fields in
            log(
                PluginLogEntry(
                    plugin: options.owner, level: level, message: message, fields: [("sink", options.path)] + fields))
        }
        exporters.withLock { $0[key] = exporter }
        return exporter
    }
}
