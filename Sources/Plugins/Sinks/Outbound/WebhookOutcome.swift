import NIOHTTP1

/// What a response means for the lines that were sent.
enum WebhookOutcome: Equatable {
    case final(ExportOutcome)
    /// Send the request to this address of the same host.
    case redirect(SinkURL)

    /// Statuses that reject the content. The same lines would be rejected again.
    private static let rejections: Set<UInt> = [400, 413, 415, 422]
    /// Redirects that keep the method and the body.
    private static let redirects: Set<UInt> = [307, 308]

    init(_ head: HTTPResponseHead, from url: SinkURL, of count: Int) {
        let status = head.status.code
        switch status {
        case 200..<300: self = .final(.received(count))
        case 300..<400: self = Self.follow(head, url)
        case _ where Self.rejections.contains(status): self = .final(.rejected("HTTP \(status)"))
        default:
            let after = head.headers.first(name: "retry-after").flatMap(Double.init)
            let wait = after.flatMap { $0.isFinite && $0 >= 0 ? $0 : nil }
            self = .final(.failed("HTTP \(status)", after: wait))
        }
    }

    private static func follow(_ head: HTTPResponseHead, _ url: SinkURL) -> WebhookOutcome {
        let status = head.status.code
        guard let location = head.headers.first(name: "location"), let next = try? url.redirected(to: location) else {
            return .final(.failed("HTTP \(status) without an address", after: nil))
        }
        // Another host must not get the headers and the lines, and a browser would turn other redirects into GET.
        guard redirects.contains(status), next.host == url.host, next.isSecure || !url.isSecure else {
            let text = "HTTP \(status): it redirects to \(next.origin); set the url of the new receiver"
            return .final(.failed(text, after: nil))
        }
        return .redirect(next)
    }
}
