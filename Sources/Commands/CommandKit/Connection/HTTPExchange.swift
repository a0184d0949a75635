import CMoonraftCurl
import Moonraft
import MoonraftTLS
import NIOPosix
import Synchronization

/// Sends HTTP requests to one endpoint with libcurl, one at a time. It keeps its connection, because a TLS handshake
/// costs far more than a request.
package final class HTTPExchange: Sendable {
    package struct Response {
        package let status: Int
        package let body: [UInt8]

        /// Of `/readyz`: one line for each check that has failed.
        package var failedChecks: [String] {
            let lines = String(decoding: body, as: UTF8.self).split(separator: "\n")
            return status == 503 ? lines.filter { $0.hasPrefix("[-]") }.map { String($0.dropFirst(3)) } : []
        }
    }

    /// Far more than any response of the node.
    private static let maxResponseBytes = 16 << 20

    private let endpoint: Endpoint
    private let tls: TLSOptions?
    private let curl = Mutex(moonraft_curl_create())

    /// - Parameter tls: with files as its sources.
    package init(_ endpoint: Endpoint, tls: TLSOptions?) {
        self.endpoint = endpoint
        self.tls = tls
    }

    deinit { curl.withLock { if let curl = $0 { moonraft_curl_free(curl) } } }

    /// Sends a request and reads the whole response. The content type proves to the node that the
    /// request does not come from a browser.
    /// - Parameter token: the user's, for pages that need one.
    package func send(
        _ method: String, _ path: String, body: [UInt8] = [], contentType: String = "application/json",
        token: String? = nil, timeout: Duration
    ) async throws(ConnectError) -> Response {
        let headers =
            ["Host: \(endpoint.authority)", "User-Agent: \(Program.name)", "Content-Type: \(contentType)", "Expect:"]
            + (token.map { ["Authorization: \($0)"] } ?? [])
        let milliseconds = max(Int(min(timeout, .maxWait) / .milliseconds(1)), 1)
        do {
            return try await NIOThreadPool.singleton.runIfActive {
                try self.curl.withLock { curl in
                    guard let curl else { throw ConnectError("libcurl cannot start") }
                    for header in headers { moonraft_curl_add_header(curl, header) }
                    moonraft_curl_limit_time(curl, milliseconds, 0)
                    let response = moonraft_curl_send(
                        curl, method, try self.route(curl) + path, body, body.count, Self.maxResponseBytes,
                        milliseconds / 1000 + 1)
                    guard response.status != 0 else { throw ConnectError(String(cString: response.error)) }
                    let bytes = UnsafeRawBufferPointer(start: response.body, count: response.count)
                    return Response(status: response.status, body: Array(bytes))
                }
            }
        } catch {
            throw ConnectError(error).at(endpoint)
        }
    }

    /// Makes the next request connect as the calls of the library do, and returns the origin of its URL.
    private func route(_ curl: OpaquePointer) throws -> String {
        moonraft_curl_bypass_proxy(curl)
        switch endpoint.address {
        case .tcp: moonraft_curl_connect_to(curl, endpoint.authority)
        case .unix(let path): moonraft_curl_connect_to_socket(curl, path)
        }
        guard endpoint.usesTLS(hasOptions: tls != nil) else { return "http://\(endpoint.authority)" }
        if case .file(let path) = tls?.trustRoots {
            let authorities = try TLSFiles.read(.authorities, path)
            moonraft_curl_trust_only_pem(curl, authorities, authorities.count)
        } else if environment("SSL_CERT_FILE") != nil || environment("SSL_CERT_DIR") != nil {
            // libcurl does not read OpenSSL's variables.
            moonraft_curl_trust_only(curl, environment("SSL_CERT_FILE"), environment("SSL_CERT_DIR"))
        }
        if case .file(let chain) = tls?.identity?.certificateChain, case .file(let key) = tls?.identity?.privateKey {
            let certificate = try TLSFiles.read(.certificate, chain)
            let privateKey = try TLSFiles.read(.key, key)
            moonraft_curl_identify_pem(curl, certificate, certificate.count, privateKey, privateKey.count)
        }
        if tls?.insecureSkipVerify == true { moonraft_curl_skip_verification(curl) }
        if let name = tls?.serverName { return "https://\(name)" }
        if case .unix = endpoint.address { return "https://\(endpoint.host)" }
        return "https://\(endpoint.authority)"
    }
}
