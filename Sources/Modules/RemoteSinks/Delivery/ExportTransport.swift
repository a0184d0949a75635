import MoonraftDNS
import MoonraftPluginSinks
import MoonraftTLS
import NIOCore
import NIOPosix

/// The outcome of sending a batch.
enum ExportOutcome: Sendable, Equatable {
    /// The receiver has the first lines.
    case received(Int)
    /// Some of the lines are accepted or abandoned. There is one verdict for each line.
    case mixed([RecordVerdict], after: Double?)
    /// The receiver is reachable, but rejects at least one of these lines, and has none of them.
    case rejected(String)
    /// The same, because of their size.
    case tooLarge(String)
    /// The receiver limits the rate of requests.
    case throttled(String, after: Double?)
    /// There was no usable response, but a smaller batch might get one.
    case unanswered(String)
    /// The batch was probably not received. The receiver may say how many seconds to wait.
    case failed(String, after: Double?)
    /// The receiver cannot keep up. Retry after this many seconds.
    case busy(Double)

    /// Why lines have to be sent again.
    var problem: String? {
        switch self {
        case .received, .busy: return nil
        case .mixed(let verdicts, _):
            for case .retry(let reason) in verdicts { return reason }
            return nil
        case .rejected(let reason), .tooLarge(let reason), .throttled(let reason, _), .unanswered(let reason),
            .failed(let reason, _):
            return reason
        }
    }
}

/// Sends batches to a receiver. Confined to the event loop of its exporter.
protocol ExportTransport: AnyObject {
    /// Sends one batch and calls `done` once, at the latest after the timeout. Only one batch is in flight at a time.
    func send(_ batch: ExportBatch, _ done: @escaping (ExportOutcome) -> Void)
    /// Closes the connection until the next batch. A batch in flight gets no outcome.
    func close()
    /// Waits no longer than this for a batch, if the sink's own timeout would outlast `moonctl sink test`.
    func limitTimeout(to limit: TimeAmount)
    /// What the receiver has said to the last batch that it took, without the secrets of the sink.
    var receipt: String { get }
    /// What went wrong with the last batch, for the log and for pages without a login. A receiver may quote the batch, so this
    /// has none of its words.
    func summary(of outcome: ExportOutcome) -> String?
}

extension ExportTransport {
    func limitTimeout(to limit: TimeAmount) {}
    var receipt: String { "sent" }
    func summary(of outcome: ExportOutcome) -> String? { outcome.problem }
}

/// Opens connections to one receiver.
struct Dialer: Sendable {
    let loop: any EventLoop
    let timeout: TimeAmount
    let resolver: HostResolver
    private let credentials: TLSCredentials
    private let threads: HandshakeThreads

    /// Reads the certificates, so that an error in them is found when the sink is opened.
    init(
        on loop: any EventLoop, _ options: DeliveryOptions, threads: HandshakeThreads,
        resolver: HostResolver
    ) throws(SinkError) {
        self.loop = loop
        self.threads = threads
        self.resolver = resolver
        timeout = TimeAmount(Duration.seconds(options.timeout))
        credentials = try Self.credentials(options)
    }

    static func credentials(_ options: DeliveryOptions) throws(SinkError) -> TLSCredentials {
        var files = TLSFiles()
        files.authorities = options.tls.authorities
        files.certificate = options.tls.certificate
        files.key = options.tls.key
        do throws(TLSFiles.Problem) {
            return try TLSCredentials(TLSContext.Options(.client), files: files)
        } catch {
            throw SinkError(error.description)
        }
    }

    /// It is another object after the files have been replaced.
    var certificates: TLSContext { credentials.material.context }

    /// Connects, and puts `handlers` into the pipeline, behind TLS if the connection is secure.
    func connect(
        _ host: String, _ port: Int, isSecure: Bool, _ handlers: @escaping () -> [any ChannelHandler]
    ) -> EventLoopFuture<any Channel> {
        let handlers = NIOLoopBound(handlers, eventLoop: loop)
        return resolver.resolve(host, port: port, on: loop).flatMap { addresses in
            bootstrap(host, isSecure: isSecure, handlers).connect(host: host, port: port, at: addresses, on: loop)
        }
    }

    private func bootstrap(
        _ host: String, isSecure: Bool, _ handlers: NIOLoopBound<() -> [any ChannelHandler]>
    ) -> ClientBootstrap {
        ClientBootstrap(group: loop)
            .connectTimeout(timeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelInitializer { [credentials, threads] channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if isSecure {
                        var transport = TLSTransport(.client, on: threads) { credentials.newest() }
                        transport.host = host
                        try pipeline.addHandler(transport.makeHandler())
                    }
                    try pipeline.addHandlers(handlers.value())
                }
            }
    }

    /// A human-readable description of the error.
    static func reason(_ error: any Error) -> String {
        (error as? TLSRejection).map { "TLS: \($0.description)" } ?? SocketFailure(error).description
    }
}
