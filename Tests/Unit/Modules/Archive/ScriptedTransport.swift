import Synchronization

@testable import MoonraftArchive

/// Gives prepared responses in their order, and notes the requests. After the last one, the server is unreachable.
final class ScriptedTransport: AWSTransport {
    private let state = Mutex<(responses: [AWSClient.Response], requests: [AWSClient.Request])>(([], []))

    var client: AWSClient { AWSClient(transport: self, firstPause: .zero) }
    var requests: [AWSClient.Request] { state.withLock { $0.requests } }

    func willSend(_ responses: AWSClient.Response..., times: Int = 1) {
        state.withLock { $0.responses += repeatElement(responses, count: times).joined() }
    }

    func send(_ request: AWSClient.Request) throws -> AWSClient.Response {
        try state.withLock { state in
            state.requests.append(request)
            if state.responses.isEmpty { throw ArchiveError("no connection", kind: .unavailable) }
            return state.responses.removeFirst()
        }
    }

    /// A store with parts of four bytes.
    func store(environment: [String: String] = ["AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"]) throws
        -> S3Store
    {
        var location = ArchiveLocation()
        location.text = "s3://bucket/prefix"
        var store = try S3Store(location, environment: environment, client: client)
        store.partBytes = 4
        return store
    }
}

extension AWSClient.Response {
    static func text(_ body: String = "", status: Int = 200, range: String = "") -> Self {
        Self(status: status, contentRange: ContentRange("bytes \(range)"), body: Array(body.utf8))
    }

    static func failure(_ status: Int, _ code: String, _ message: String = "") -> Self {
        text("<Error><Code>\(code)</Code><Message>\(message)</Message></Error>", status: status)
    }
}
