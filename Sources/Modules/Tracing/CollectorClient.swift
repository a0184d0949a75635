import CMoonraftCurl
import MoonraftBase

/// Sends spans to a collector, by gRPC or by HTTP. It blocks, and belongs to one thread.
final class CollectorClient {
    private static let maxResponseBytes = 64 << 10

    private let options: TracingOptions
    private let curl = moonraft_curl_create()
    /// The routes that may be right. The first success leaves one.
    private var routes: [TracingOptions.Route]

    init(_ options: TracingOptions) {
        self.options = options
        routes = options.routes
    }

    deinit { if let curl { moonraft_curl_free(curl) } }

    /// - Returns: the number of spans that the collector has rejected.
    func export(_ message: [UInt8]) throws(CollectorFailure) -> Int {
        var failures: [CollectorFailure] = []
        for route in routes {
            do {
                let response = try send(message, route)
                routes = [route]
                return Int(
                    clamping: (try? Otlp_ExportResponse(serializedBytes: response))?.partialSuccess.rejectedSpans ?? 0)
            } catch {
                var failure = error
                failure.reason = "\(route.isGRPC ? "gRPC" : "HTTP"): \(error.reason)"
                failures.append(failure)
            }
        }
        throw CollectorFailure(all: failures)
    }

    private func send(_ message: [UInt8], _ route: TracingOptions.Route) throws(CollectorFailure) -> [UInt8] {
        guard let curl else { throw CollectorFailure(reason: "libcurl cannot start") }
        var lines = options.headers.map { "\($0): \($1)" }
        var body = message
        if route.isGRPC {
            moonraft_curl_use_http2(curl)
            lines += ["Content-Type: application/grpc", "TE: trailers"]
            // A message begins with its flag for compression and its length.
            body = [0] + withUnsafeBytes(of: UInt32(message.count).bigEndian, Array.init) + message
        } else {
            lines += ["Content-Type: application/x-protobuf", "Expect:"]
        }
        for line in lines { moonraft_curl_add_header(curl, line) }
        if let file = options.authoritiesFile { moonraft_curl_trust(curl, file) }
        if let certificate = options.certificateFile {
            moonraft_curl_identify(curl, certificate, options.keyFile ?? certificate)
        }

        let response = moonraft_curl_send(
            curl, "POST", route.url, body, body.count, Self.maxResponseBytes, options.timeoutSeconds)
        guard response.status != 0 else { throw CollectorFailure(reason: String(cString: response.error)) }
        let content = UnsafeRawBufferPointer(start: response.body, count: response.count)
        guard (200..<300).contains(response.status) else {
            throw CollectorFailure(
                httpStatus: response.status, retryAfterSeconds: response.retry_after_seconds, body: content)
        }
        guard !route.isGRPC || response.grpc_status == 0 else {
            throw CollectorFailure(grpcCode: Int(response.grpc_status))
        }
        return Array(content.dropFirst(route.isGRPC ? 5 : 0))
    }
}

/// Why an export has failed, and whether OTLP permits a retry (its specification, "Failures" and "Throttling").
struct CollectorFailure: Error {
    /// The spans that wait meanwhile are mostly dropped, so a longer pause would only hide a collector that is back.
    static let maxRetryAfter = Duration.seconds(300)
    private static let maxExplanationBytes = 200

    var reason: String
    var isRetryable = true
    /// What the collector has asked for.
    var retryAfter = Duration.zero
    var isResponse = false
}

extension CollectorFailure {
    /// - Parameter body: text, or a message of protobuf with the explanation in it.
    init(httpStatus status: Int, retryAfterSeconds: Int, body: some Collection<UInt8>) {
        let printable = body.prefix(Self.maxExplanationBytes).filter { (0x20..<0x7F).contains($0) }
        self.init(
            reason: "status \(status)" + (printable.isEmpty ? "" : ": " + String(decoding: printable, as: UTF8.self)),
            isRetryable: [429, 502, 503, 504].contains(status), isResponse: true)
        if isRetryable { retryAfter = min(.seconds(max(0, retryAfterSeconds)), Self.maxRetryAfter) }
    }

    init(grpcCode number: Int) {
        let retryable: [RPCCode] = [.cancelled, .deadlineExceeded, .aborted, .outOfRange, .unavailable, .dataLoss]
        self.init(reason: "code \(number)", isRetryable: retryable.contains { $0.rawValue == number }, isResponse: true)
    }

    /// The failure of all routes. A collector closes a connection with the wrong protocol, so responses count first.
    init(all failures: [CollectorFailure]) {
        let responses = failures.filter(\.isResponse)
        self.init(
            reason: failures.map(\.reason).joined(separator: "; "),
            isRetryable: (responses.isEmpty ? failures : responses).contains(where: \.isRetryable),
            retryAfter: responses.map(\.retryAfter).max() ?? .zero, isResponse: !responses.isEmpty)
    }
}
