import FoundationEssentials
import MoonraftCryptography
import MoonraftHTTPClient
import NIOCore
import NIOHTTP1

/// Sends batches to a webhook, over one persistent connection. Confined to its event loop.
final class WebhookTransport: ExportTransport {
    private static let maxRedirects = 5
    private static let maxResponseBytes = 1 << 20

    private let dialer: Dialer
    private let target: WebhookTarget
    private let key: HMACKey?
    private var connection: (exchange: HTTPClientConnection, url: SinkURL)?
    /// The URL for the next request; a redirect changes it.
    private var url: SinkURL
    /// The request in flight.
    private var work: Work?

    private struct Work {
        let request: WebhookRequest
        let count: Int
        let timer: Scheduled<Void>
        let done: (ExportOutcome) -> Void
        var redirects = 0
        /// Identifies the request, so late events of an earlier one are ignored.
        let number: Int
    }
    private var number = 0

    init(_ target: WebhookTarget, _ dialer: Dialer) {
        self.target = target
        self.dialer = dialer
        key = WebhookRequest.key(target.signingKey)
        url = target.url
    }

    func send(_ batch: ExportBatch, _ done: @escaping (ExportOutcome) -> Void) {
        number += 1
        let number = number
        let seconds = target.delivery.timeout
        let timer = dialer.loop.assumeIsolated().scheduleTask(in: dialer.timeout) { [self] in
            guard work?.number == number else { return }
            disconnect()
            finish(.failed("no response within \(seconds) s", after: nil))
        }
        work = Work(
            request: WebhookRequest(batch, target, key), count: batch.count, timer: timer, done: done, number: number)
        attempt()
    }

    func close() {
        work?.timer.cancel()
        work = nil
        disconnect()
    }

    private func disconnect() {
        connection?.exchange.close()
        connection = nil
    }

    private func attempt() {
        guard let number = work?.number else { return }
        if let connection, connection.url.origin == url.origin, connection.exchange.isFree {
            return exchange(connection.exchange)
        }
        disconnect()
        let url = url
        let exchange = HTTPClientConnection(maxResponseBytes: Self.maxResponseBytes, collectsBody: false)
        let connected = dialer.connect(url.host, url.port, isSecure: url.isSecure) { exchange.makeHandlers() }
        connected.assumeIsolated().whenComplete { [self] result in
            guard work?.number == number else { return exchange.close() }
            switch result {
            case .success:
                connection = (exchange, url)
                self.exchange(exchange)
            case .failure(let error): finish(.failed(Dialer.reason(error), after: nil))
            }
        }
    }

    private func exchange(_ exchange: HTTPClientConnection) {
        guard let work else { return }
        let wasUsed = exchange.isUsed
        let head = work.request.head(to: url, seconds: Int(Date().timeIntervalSince1970))
        exchange.send(head, body: work.request.body) { [self] result in
            guard self.work?.number == work.number else { return }
            switch result {
            case .success(let response): evaluate(response.head)
            case .failure(let error):
                connection = nil
                // The receiver may close an idle connection at any time. That is not a failure of this request.
                if wasUsed, error as? HTTPClientConnection.Failure == .closed { return attempt() }
                finish(.failed(Dialer.reason(error), after: nil))
            }
        }
    }

    private func evaluate(_ head: HTTPResponseHead) {
        guard let work else { return }
        switch WebhookOutcome(head, from: url, of: work.count) {
        case .final(let outcome): finish(outcome)
        case .redirect(let next):
            self.work?.redirects += 1
            guard work.redirects < Self.maxRedirects else {
                return finish(.failed("more than \(Self.maxRedirects) redirects", after: nil))
            }
            url = next
            attempt()
        }
    }

    private func finish(_ outcome: ExportOutcome) {
        guard let work else { return }
        self.work = nil
        work.timer.cancel()
        // Start again at the configured address, because the redirect may be the problem.
        if case .failed = outcome { url = target.url }
        work.done(outcome)
    }
}
