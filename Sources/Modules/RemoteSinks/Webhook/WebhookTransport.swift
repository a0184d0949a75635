import CMoonraftCurl
import Glibc
import MoonraftBase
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

/// Posts batches to a webhook with libcurl, over one persistent connection. It blocks.
///
/// Unchecked: its owner, a ``WebhookTransport``, runs one ``send(_:addresses:)`` at a time. Any thread may cancel.
final class WebhookClient: @unchecked Sendable {
    static let maxRedirects = 5
    /// Leaves room for a verdict on each record of a batch.
    static let maxResponseBytes = 4 << 20
    /// How long to wait for a body that only explains the status.
    private static let maxExplanationMilliseconds = 500

    private let owner = ThreadOwner()
    private let target: WebhookTarget
    private let credentials: TLSCredentials?
    private let text: ReceiverText
    private let curl = moonraft_curl_create()
    /// Those of the last batch.
    private var addresses: Set<String> = []
    /// A redirect changes it.
    private var url: HTTPURL
    /// The response to the last batch, if it got one.
    private(set) var lastResponse: ReceiverResponse?

    init(_ target: WebhookTarget, _ credentials: TLSCredentials?) {
        self.credentials = credentials
        self.target = target
        text = ReceiverText(target)
        url = target.url
    }

    deinit { if let curl { moonraft_curl_free(curl) } }

    private var judge: (any BatchFormat)? { target.format.flatMap { $0.hasJudge ? $0 : nil } }

    func cancel() { if let curl { moonraft_curl_cancel(curl) } }

    /// - Parameter addresses: of the host, IPv6 in brackets. Without any, libcurl looks them up.
    func send(_ batch: ExportBatch, addresses: [String]) -> ExportOutcome {
        owner.assertCurrent()
        defer { owner.release() }
        lastResponse = nil
        guard let curl else { return .failed("libcurl cannot start", after: nil) }
        // The old address may go on accepting requests.
        if !exchange(&self.addresses, with: Set(addresses)).isSubset(of: addresses) { moonraft_curl_disconnect(curl) }
        let request: WebhookRequest
        do {
            request = try WebhookRequest(batch, target, seconds: time(nil))
        } catch {
            return .rejected("the format cannot encode: \(error.message)")
        }
        let deadline = ContinuousClock.now + .seconds(target.delivery.timeout)
        for _ in 0...Self.maxRedirects {
            let response = post(request, curl, addresses, within: deadline - .now)
            guard (300..<400).contains(response.head_status) else { return outcome(of: response, to: batch) }
            switch WebhookOutcome(redirect: response.head_status, to: String(cString: response.location), from: url) {
            case .final(let outcome): return outcome
            case .redirect(let next): url = next
            }
        }
        return .failed("more than \(Self.maxRedirects) redirects", after: nil)
    }

    private func post(
        _ request: WebhookRequest, _ curl: OpaquePointer, _ addresses: [String], within timeout: Duration
    ) -> moonraft_curl_response {
        // For libcurl, "name:" removes a header, and "name;" is an empty one.
        moonraft_curl_add_header(curl, "Expect:")
        for (name, value) in request.headers {
            moonraft_curl_add_header(curl, value.isEmpty ? "\(name);" : "\(name): \(value)")
        }
        if !addresses.isEmpty {
            moonraft_curl_resolve(curl, "\(url.host):\(url.port):\(addresses.joined(separator: ","))")
        }
        let tls = credentials?.newestMaterial().options ?? TLSContext.Options(.client)
        Curl.use(authorities: tls.authorities, certificate: tls.certificate, key: tls.key, curl)
        moonraft_curl_limit_time(
            curl, max(1, Int(timeout / .milliseconds(1))), judge == nil ? Self.maxExplanationMilliseconds : 0)
        return moonraft_curl_send(
            curl, "POST", url.origin + url.target, request.body, request.body.count, Self.maxResponseBytes,
            Int(target.delivery.timeout) + 1)
    }

    private func outcome(of raw: moonraft_curl_response, to batch: ExportBatch) -> ExportOutcome {
        guard raw.head_status != 0 else { return failure(raw) }
        let response = ReceiverResponse(
            status: raw.head_status, body: Array(UnsafeRawBufferPointer(start: raw.body, count: raw.count)))
        lastResponse = response
        let retryAfter = raw.retry_after_seconds > 0 ? Double(raw.retry_after_seconds) : nil
        let byStatus = ExportOutcome(
            status: response.status, explanation: text.clean(response.body), retryAfter: retryAfter, of: batch.count)
        guard let format = judge else { return byStatus }
        do throws(SinkError) {
            guard raw.status != 0 else { throw SinkError("it is incomplete or too long") }
            guard let verdicts = try format.judge(response, to: batch) else { return byStatus }
            guard verdicts.count == batch.count else {
                throw SinkError("\(verdicts.count) verdicts for \(batch.count) records")
            }
            return ExportOutcome(verdicts.map(text.clean), status: response.status, retryAfter: retryAfter)
        } catch {
            // The error page of a proxy is not in the receiver's format, and its status says enough.
            guard case .received = byStatus else { return byStatus }
            return .unanswered("the format cannot judge the response: \(text.clean(Array(error.message.utf8)))")
        }
    }

    private func failure(_ raw: moonraft_curl_response) -> ExportOutcome {
        if raw.is_unanswered != 0 { return .unanswered("no response within \(target.delivery.timeout) s") }
        var reason = String(cString: raw.error)
        if raw.connect_errno != 0 {
            // With a proxy, libcurl's text says which of the two is out of reach.
            reason = String(cString: strerror(raw.connect_errno)) + (Curl.mayUseProxy(for: url) ? " (\(reason))" : "")
        }
        return .failed(raw.is_tls_error != 0 ? "TLS: \(reason)" : reason, after: nil)
    }
}
