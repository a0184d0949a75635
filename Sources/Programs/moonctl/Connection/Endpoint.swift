import Glibc
import MoonraftRPC
import MoonraftText
import NIOCore
import NIOPosix

/// The address of a server.
struct Endpoint: Sendable {
    enum Address: Sendable {
        case tcp(host: String, port: Int)
        case unix(path: String)
    }

    /// Whether connections use TLS. The scheme decides, as in etcd's client (client/v3/internal/endpoint).
    enum Protection: Sendable {
        case none, required
        /// If the flags ask for TLS.
        case asAsked
    }

    /// The text as the user wrote it. Outputs contain it unchanged.
    let text: String
    let address: Address
    let protection: Protection

    /// Accepts `host:port`, `[v6]:port`, `http://host:port`, `https://host:port`, `unix:path` and `unix://path`, and
    /// `unixs` for a Unix socket with TLS.
    init(_ text: String) throws(CommandError) {
        self.text = text
        var url = URLParts(text)
        switch url.scheme {
        case "unix", "unixs":
            protection = url.scheme == "unixs" ? .required : .asAsked
            address = .unix(path: url.socketPath)
            return
        case "http" where url.authority != nil: protection = .none
        case "https" where url.authority != nil: protection = .required
        default:
            protection = .asAsked
            url = URLParts("tcp://" + text)
        }
        guard let authority = url.authority, let port = authority.port, !authority.hasUser,
            url.tail.isEmpty || url.tail == "/"
        else { throw .badArguments("endpoint \(GoText.quote(text)) is not of the form HOST:PORT") }
        address = .tcp(host: authority.host.isEmpty ? "127.0.0.1" : authority.host, port: port)
    }

    /// The part that two spellings of the same endpoint have in common: host and port, or a path.
    static func place(_ text: String) -> String {
        switch (try? Endpoint(text))?.address {
        case .tcp(let host, let port): URLParts.authority(host: host, port: port)
        case .unix(let path): path
        case nil: text
        }
    }

    /// The value of the `Host` header.
    var authority: String {
        guard case .tcp(let host, let port) = address else { return "localhost" }
        return URLParts.authority(host: host, port: port)
    }

    /// The name for which the server's certificate must be valid. For a Unix socket it is that of the file, as in
    /// etcd's client.
    var host: String {
        switch address {
        case .tcp(let host, _): host
        case .unix(let path): path.split(separator: "/").last.map(String.init) ?? path
        }
    }

    /// Connects to the endpoint. With TLS, the connection is ready when the handshake is complete.
    func connect(
        _ configuration: RPCClientConfiguration, _ security: ClientSecurity
    ) async -> Result<RPCClient, ConnectError> {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        do throws(ConnectError) {
            let handshake = try security.handshake(with: self, speaking: .http2, on: loop)
            do {
                let client = try await connect(configuration, handshake?.transport, on: loop)
                do {
                    try await handshake?.complete(before: client.closed, timeout: configuration.connectTimeout)
                } catch {
                    client.close()
                    throw error
                }
                return .success(client)
            } catch {
                handshake?.cancel()
                throw ConnectError("\(text): \(Self.reason(error))")
            }
        } catch {
            return .failure(error)
        }
    }

    private func connect(
        _ configuration: RPCClientConfiguration, _ transport: TransportHandlers?, on loop: any EventLoop
    ) async throws -> RPCClient {
        switch address {
        case .tcp(let host, let port):
            try await RPCClient.connect(
                host: host, port: port, configuration: configuration, group: loop, transport: transport
            ).get()
        case .unix(let path):
            try await RPCClient.connect(
                unixPath: path, configuration: configuration, group: loop, transport: transport
            ).get()
        }
    }

    /// A readable description of the error.
    static func reason(_ error: any Error) -> String {
        switch error {
        case let error as IOError: String(cString: strerror(error.errnoCode))
        case let all as NIOConnectionError:
            if let first = all.connectionErrors.first {
                reason(first.error)
            } else {
                "\(all.dnsAError ?? all.dnsAAAAError ?? error)"
            }
        default: "\(error)"
        }
    }
}

/// Why a connection failed. The message names the endpoint and the reason.
struct ConnectError: Error, Sendable {
    let reason: String

    init(_ reason: String) { self.reason = reason }
}
