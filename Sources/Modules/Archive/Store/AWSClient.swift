import CMoonraftCurl
import Glibc
import MoonraftBase
import MoonraftCryptography
import MoonraftText
import Synchronization

/// Sends one request. Any thread.
protocol AWSTransport: Sendable {
    /// - Throws: if there is no response. A response may have any status.
    func send(_ request: AWSClient.Request) throws -> AWSClient.Response
}

/// Makes calls of S3 and of the services for credentials, and repeats those that have failed on the way or in the server.
struct AWSClient: Sendable {
    struct Request {
        /// The slowest line behind a proxy that buffers a whole body.
        private static let minForwardedBytesPerSecond = 64 << 10

        var method: String
        var url: String
        /// Names and values, not encoded.
        var query: [String: String] = [:]
        var headers: [String] = []
        var body: [UInt8] = []
        /// How long the server may take once it has the body.
        var responseSeconds = 8
        /// For a service on this machine or its link.
        var bypassesProxy = false
        /// Nil for a request without a signature.
        var signature: (scope: String, credentials: AWSCredentials)?

        /// How long no byte may move. The sender cannot see a body move after a proxy has taken it.
        var maxSilenceSeconds: Int { responseSeconds + body.count / Self.minForwardedBytesPerSecond }
    }

    struct Response {
        /// These can come with a status that looks final, or even with 200.
        private static let transientCodes: Set<String?> = [
            "BadDigest", "IDPCommunicationError", "IncompleteBody", "InternalError", "OperationAborted",
            "RequestTimeout", "ServiceUnavailable", "SlowDown", "Throttling",
        ]

        let status: Int
        var etag = ""
        var contentRange: ContentRange?
        /// Where a redirect leads.
        var location = ""
        /// The header `x-amz-bucket-region`.
        var bucketRegion = ""
        var body: [UInt8] = []

        /// S3 may send the status before it knows the result.
        var isSuccess: Bool { (200..<300).contains(status) && elements["Error"] == nil }

        /// The region of the bucket, if the server names it.
        var region: String? {
            [bucketRegion, elements["Region"]?.first ?? ""].first { AWSClient.isLabel($0) }
        }

        /// The server's name for its error.
        var code: String? { elements["Code"]?.first }

        /// Whether the same request may succeed later.
        var isTransient: Bool {
            (status >= 500 && status != 501) || status == 408 || status == 429 || Self.transientCodes.contains(code)
                || (status == 307 && location.isEmpty)
        }

        /// Whether a retention rule protects the object. Servers have no common code for this.
        var isLocked: Bool {
            if ["ObjectLocked", "ObjectLockedByBucketPolicy", "RetentionPolicyNotMet"].contains(code) { return true }
            // The spaces matter: a message may quote the name of the bucket.
            let words = problem.lowercased()
            return ["object lock", "worm protected"].contains { words.firstRange(of: $0) != nil }
        }

        /// The texts of the XML elements, by their names; empty if the body is not XML.
        var elements: [String: [String]] {
            // The content of an object is not a message of the server.
            guard contentRange == nil else { return [:] }
            var elements: [String: [String]] = [:]
            let isSound = withUnsafeMutablePointer(to: &elements) { context in
                moonraft_xml_elements(body, Int32(body.count), context) { context, name, text, count in
                    guard let context, let name else { return }
                    let text = String(decoding: UnsafeRawBufferPointer(start: text, count: count), as: UTF8.self)
                    let elements = context.assumingMemoryBound(to: [String: [String]].self)
                    elements.pointee[String(cString: name), default: []].append(text)
                }
            }
            return isSound == 1 ? elements : [:]
        }

        /// The status, and the server's own words if it has sent any.
        var problem: String {
            let elements = elements
            let words = ["Code", "Message"].compactMap { elements[$0]?.first?.prefix(300) }
            return (["HTTP status \(status)"] + words).joined(separator: ": ")
        }

        func error(_ context: String, advice: String = "") -> ArchiveError {
            ArchiveError("\(context): \(problem)\(advice)", kind: isTransient ? .unavailable : .other)
        }
    }

    static let maxAttempts = 3
    /// The partitions of AWS that have a domain of their own, by the start of their regions' names.
    private static let domains = [
        "cn-": "amazonaws.com.cn", "eusc-": "amazonaws.eu", "us-iso-": "c2s.ic.gov", "us-isob-": "sc2s.sgov.gov",
        "us-isof-": "csp.hci.ic.gov", "eu-isoe-": "cloud.adc-e.uk",
    ]

    let transport: any AWSTransport
    var firstPause = Duration.milliseconds(200)

    /// - Throws: if there is no response. A response may have any status.
    func send(_ request: Request) throws -> Response {
        var backoff = Backoff(first: firstPause, max: .seconds(1))
        while backoff.failures + 1 < Self.maxAttempts {
            if let response = try? transport.send(request), !response.isTransient { return response }
            usleep(UInt32(backoff.next().wholeMicroseconds))
        }
        return try transport.send(request)
    }

    static func endpoint(of service: String, in region: String) -> String {
        "https://\(service).\(region).\(domains.first { region.hasPrefix($0.key) }?.value ?? "amazonaws.com")"
    }

    /// Whether the name can be one part of a host's name.
    static func isLabel(_ name: String) -> Bool {
        (1...63).contains(name.count) && name.allSatisfy { $0.isASCII && ($0.isLowercase || $0.isNumber || $0 == "-") }
    }

    /// The canonical form of a query. libcurl 7 signs the query as it is given.
    static func encode(_ query: [String: String]) -> String {
        query.sorted { $0.key < $1.key }.map { "\($0.key)=\(Percent.encodeComponent($0.value))" }.joined(separator: "&")
    }
}

/// Signs and sends requests with libcurl, and keeps the connections. Any thread.
final class CurlTransport: AWSTransport {
    private final class Handle {
        let pointer: OpaquePointer

        init() throws {
            guard let pointer = moonraft_curl_create() else { throw ArchiveError("libcurl does not start") }
            self.pointer = pointer
        }

        deinit { moonraft_curl_free(pointer) }
    }

    private static let maxResponseBytes = 16 << 20

    private let authoritiesFile: String?
    /// One for each thread that has made calls at the same time.
    private let idle = Mutex<[Handover<Handle>]>([])

    init(authoritiesFile: String?) { self.authoritiesFile = authoritiesFile }

    func send(_ request: AWSClient.Request) throws -> AWSClient.Response {
        let handle = try idle.withLock { $0.popLast() }?.value ?? Handle()
        defer {
            let returned = Handover(handle)
            idle.withLock { $0.append(returned) }
        }
        var headers = request.headers
        if let (scope, credentials) = request.signature {
            moonraft_curl_sign(handle.pointer, scope, credentials.keyID, credentials.secret)
            // The server compares the body with this hash, so nothing arrives damaged.
            headers.append("x-amz-content-sha256: \(Hex.encode(HashFunction.sha256.hash(request.body).bytes))")
            if let token = credentials.token { headers.append("x-amz-security-token: \(token)") }
        }
        for line in headers { moonraft_curl_add_header(handle.pointer, line) }
        if let authoritiesFile { moonraft_curl_trust(handle.pointer, authoritiesFile) }
        if request.bypassesProxy { moonraft_curl_bypass_proxy(handle.pointer) }
        let url = request.query.isEmpty ? request.url : "\(request.url)?\(AWSClient.encode(request.query))"
        let response = moonraft_curl_send(
            handle.pointer, request.method, url, request.body, request.body.count, Self.maxResponseBytes,
            request.maxSilenceSeconds)
        guard response.status != 0 else {
            throw ArchiveError(
                "\(request.url): \(String(cString: response.error))",
                kind: response.is_error_permanent == 0 ? .unavailable : .other)
        }
        return AWSClient.Response(
            status: response.status, etag: String(cString: response.etag).filter { !$0.isWhitespace },
            contentRange: ContentRange(String(cString: response.content_range)),
            location: String(cString: response.location),
            bucketRegion: String(cString: response.bucket_region).filter { !$0.isWhitespace },
            body: [UInt8](UnsafeRawBufferPointer(start: response.body, count: response.count)))
    }
}
