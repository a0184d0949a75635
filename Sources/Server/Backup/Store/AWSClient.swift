import CMoonraftCurl
import Glibc
import MoonraftBase
import MoonraftCryptography
import MoonraftText
import Synchronization

/// Makes calls of S3 and STS, and repeats those that have failed on the way or in the server. Any thread.
final class AWSClient: Sendable {
    struct Request {
        var method: String
        var url: String
        /// Names and values, not encoded.
        var query: [String: String] = [:]
        var headers: [String] = []
        var body: [UInt8] = []
        /// How long the server may send nothing.
        var silenceSeconds = usualSilenceSeconds
        /// Nil for a request without a signature.
        var signature: (scope: String, credentials: AWSCredentials)?
    }

    struct Response {
        let status: Int
        let etag: String
        let body: [UInt8]

        /// The texts of the XML elements, by their names; empty if the body is not XML.
        var elements: [String: [String]] {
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
    }

    private final class Handle {
        let pointer: OpaquePointer

        init() throws {
            guard let pointer = moonraft_curl_create() else { throw ArchiveError("libcurl does not start") }
            self.pointer = pointer
        }

        deinit { moonraft_curl_free(pointer) }
    }

    static let usualSilenceSeconds = 8
    private static let maxResponseBytes = 16 << 20
    private static let maxAttempts = 3

    private let authoritiesFile: String?
    /// One for each thread that has made calls at the same time.
    private let idle = Mutex<[Handover<Handle>]>([])

    init(environment: [String: String]) { authoritiesFile = environment["AWS_CA_BUNDLE"] }

    /// - Throws: if there is no response. A response may have any status.
    func send(_ request: Request) throws -> Response {
        var backoff = Backoff(first: .milliseconds(200), max: .seconds(1))
        while backoff.failures + 1 < Self.maxAttempts {
            if let response = try? attempt(request), response.status < 500, response.status != 429 { return response }
            usleep(UInt32(backoff.next().wholeMicroseconds))
        }
        return try attempt(request)
    }

    private func attempt(_ request: Request) throws -> Response {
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
        let url = request.query.isEmpty ? request.url : "\(request.url)?\(Self.encode(request.query))"
        let response = moonraft_curl_send(
            handle.pointer, request.method, url, request.body, request.body.count, Self.maxResponseBytes,
            request.silenceSeconds)
        guard response.status != 0 else { throw ArchiveError("\(request.url): \(String(cString: response.error))") }
        return Response(
            status: response.status, etag: String(cString: response.etag).filter { !$0.isWhitespace },
            body: [UInt8](UnsafeRawBufferPointer(start: response.body, count: response.count)))
    }

    /// The canonical form of a query. libcurl 7 signs the query as it is given.
    static func encode(_ query: [String: String]) -> String {
        query.sorted { $0.key < $1.key }.map { "\($0.key)=\(Percent.encodeComponent($0.value))" }.joined(separator: "&")
    }
}
