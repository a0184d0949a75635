import MoonraftHTTPClient
import MoonraftPluginSinks

/// What a response means for the lines that were sent.
enum WebhookOutcome: Equatable {
    case final(ExportOutcome)
    /// Send the request to this address of the same host.
    case redirect(HTTPURL)

    /// Redirects that keep the method and the body.
    private static let redirects: Set<Int> = [307, 308]

    init(redirect status: Int, to location: String, from url: HTTPURL) {
        guard let next = try? url.redirected(to: location) else {
            self = .final(.failed("HTTP \(status) without an address", after: nil))
            return
        }
        // Another host must not get the headers and the lines, and a browser would turn other redirects into GET.
        if Self.redirects.contains(status), next.host == url.host, next.isSecure || !url.isSecure {
            self = .redirect(next)
        } else {
            let text = "HTTP \(status): it redirects to \(next.origin); set the url of the new receiver"
            self = .final(.failed(text, after: nil))
        }
    }
}

extension ExportOutcome {
    /// What a status means for all `count` lines of a request.
    init(status: Int, explanation: String, retryAfter: Double?, of count: Int) {
        let reason = explanation.isEmpty ? "HTTP \(status)" : "HTTP \(status): \(explanation)"
        self =
            switch status {
            case 200..<300: .received(count)
            case 400, 415, 422: .rejected(reason)
            case 413: .tooLarge(reason)
            case 429: .throttled(reason, after: retryAfter)
            case 408, 504: retryAfter == nil ? .unanswered(reason) : .failed(reason, after: retryAfter)
            default: .failed(reason, after: retryAfter)
            }
    }

    /// What a format's verdicts mean.
    init(_ verdicts: [RecordVerdict], status: Int, retryAfter: Double?) {
        let mixed = ExportOutcome.mixed(verdicts, after: retryAfter)
        if verdicts.allSatisfy({ $0 == .accepted }) {
            self = .received(verdicts.count)
        } else if verdicts.contains(where: \.isFinal) {
            self = mixed
        } else if let reason = mixed.problem {
            self = status == 429 ? .throttled(reason, after: retryAfter) : .failed(reason, after: retryAfter)
        } else if case .rejected(let reason) = verdicts[0] {
            self = status == 413 ? .tooLarge(reason) : .rejected(reason)
        } else {
            preconditionFailure("the verdicts \(verdicts) have no outcome")
        }
    }
}

extension RecordVerdict {
    /// Whether it holds whatever happens to the other records.
    fileprivate var isFinal: Bool {
        switch self {
        case .accepted, .abandoned: true
        case .retry, .rejected: false
        }
    }
}

/// Makes what a receiver says fit for its status: one short line, without the sink's secrets. Error pages often repeat the
/// path or a token.
struct ReceiverText {
    static let maxBytes = 512
    /// Shorter parts of a path are ordinary words.
    private static let minSecretBytes = 8
    /// For the values of headers and of the query, where credentials usually are.
    private static let minValueBytes = 4

    private let secrets: [[UInt8]]

    init(_ target: WebhookTarget) {
        let urlParts = target.url.target.split { "?&=".contains($0) }
        let segments = urlParts.flatMap { $0.split(separator: "/") }
        let parts = urlParts + segments + target.headers.flatMap { $0.value.split(separator: " ") }
        let query = target.url.target.drop { $0 != "?" }.split(separator: "&")
        let values =
            query.compactMap { $0.split(separator: "=").last }
            + target.headers.compactMap { $0.value.split(separator: " ").last }
        let long = parts.filter { $0.utf8.count >= Self.minSecretBytes }
        secrets = (long + values.filter { $0.utf8.count >= Self.minValueBytes }).map { Array($0.utf8) }
            .sorted { $0.count > $1.count }
    }

    func clean(_ bytes: [UInt8]) -> String {
        let space = UInt8(ascii: " ")
        var rest = bytes[...]
        var text: [UInt8] = []
        while let byte = rest.first, text.count < Self.maxBytes {
            let secret = secrets.first { rest.starts(with: $0) }
            rest = rest.dropFirst(secret?.count ?? 1)
            if secret != nil {
                text += "***".utf8
            } else if byte > space, byte != 0x7F {
                text.append(byte)
            } else if let last = text.last, last != space {
                text.append(space)
            }
        }
        if text.last == space { text.removeLast() }
        return String(decoding: text, as: UTF8.self)
    }

    func clean(_ verdict: RecordVerdict) -> RecordVerdict {
        switch verdict {
        case .accepted: .accepted
        case .retry(let text): .retry(clean(Array(text.utf8)))
        case .rejected(let text): .rejected(clean(Array(text.utf8)))
        case .abandoned(let text): .abandoned(clean(Array(text.utf8)))
        }
    }
}
