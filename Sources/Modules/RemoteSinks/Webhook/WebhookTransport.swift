import MoonraftDNS
import MoonraftHTTPClient
import MoonraftPluginSinks
import MoonraftTLS
import MoonraftThreads
import NIOCore

/// Sends batches to a webhook. Confined to its event loop.
///
/// The format and libcurl run on a thread of this sink. Nothing waits for that thread, so a receiver that hangs delays
/// neither other sinks nor a stop.
final class WebhookTransport: ExportTransport {
    private let target: WebhookTarget
    private let loop: any EventLoop
    private let resolver: HostResolver
    private let credentials: TLSCredentials?
    private let threads = CachedThreadPool(name: "webhook")
    private var client: WebhookClient?
    private var lookup: (addresses: EventLoopFuture<[String]>, expiry: NIODeadline)?
    /// The response to the last batch, if it got one.
    private(set) var lastResponse: ReceiverResponse?

    init(_ target: WebhookTarget, on loop: any EventLoop, resolver: HostResolver, credentials: TLSCredentials? = nil) {
        self.credentials = credentials
        self.target = target
        self.loop = loop
        self.resolver = resolver
    }

    func send(_ batch: ExportBatch, _ done: @escaping (ExportOutcome) -> Void) {
        if let expiry = lookup?.expiry, expiry <= .now() { lookup = nil }
        let client = self.client ?? WebhookClient(target, credentials)
        let lookup = self.lookup ?? (lookUp(), .now() + HostResolver.refreshInterval)
        self.client = client
        self.lookup = lookup
        let outcome = loop.makePromise(of: ExportOutcome.self)
        lookup.addresses.whenComplete { [threads] result in
            switch result {
            case .failure(let error): outcome.succeed(.failed(Dialer.reason(error), after: nil))
            case .success(let addresses):
                threads.submit { outcome.succeed(client.send(batch, addresses: addresses)) }
            }
        }
        outcome.futureResult.assumeIsolated().whenSuccess { [self] outcome in
            guard client === self.client else { return }
            lastResponse = client.lastResponse
            switch outcome {
            // The trouble may be a redirect or an address, so the next batch starts afresh.
            case .failed, .unanswered: close()
            default: break
            }
            done(outcome)
        }
    }

    var receipt: String {
        guard let response = lastResponse else { return "sent" }
        let body = ReceiverText(target).clean(response.body)
        return "HTTP \(response.status)" + (body.isEmpty ? "" : ": \(body)")
    }

    func summary(of outcome: ExportOutcome) -> String? {
        if case .received = outcome { return nil }
        if let status = lastResponse?.status {
            return (200..<300).contains(status) ? "HTTP \(status) with an error in its body" : "HTTP \(status)"
        }
        // The error of a format may quote a record too.
        if case .rejected = outcome { return "the format cannot encode a record" }
        return outcome.problem
    }

    func close() {
        client.take()?.cancel()
        lookup = nil
    }

    /// Unlike libcurl, the resolver falls back on the last good addresses.
    private func lookUp() -> EventLoopFuture<[String]> {
        let url = target.url
        let isAddress = (try? SocketAddress(ipAddress: url.host, port: url.port)) != nil
        if isAddress || Curl.mayUseProxy(for: url) { return loop.makeSucceededFuture([]) }
        return resolver.resolve(url.host, port: url.port, on: loop).map { addresses in
            addresses.compactMap(\.ipAddress).map { $0.contains(":") ? "[\($0)]" : $0 }
        }
    }
}
