import MoonraftHTTPClient
import MoonraftPluginSinks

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
        }
    }
}
