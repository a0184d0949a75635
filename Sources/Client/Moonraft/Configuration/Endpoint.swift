#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// The address at which a member serves clients.
public struct Endpoint: Sendable, Hashable, CustomStringConvertible {
    package enum Address: Sendable, Hashable {
        case tcp(host: String, port: Int)
        case unix(path: String)
    }

    /// The text from which the endpoint was made.
    public let description: String
    package let address: Address
    /// Nil if the text has no scheme that decides it.
    private let schemeUsesTLS: Bool?

    /// Reads an endpoint in one of the forms of etcd's Go client.
    ///
    /// | Form | TLS |
    /// |---|---|
    /// | `host:port`, `[v6]:port`, `unix:path`, `unix://path` | if the configuration has TLS options |
    /// | `https://host:port`, `unixs://path` | always |
    /// | `http://host:port` | never |
    ///
    /// - Throws: ``MoonraftError`` with the code `invalidArgument` for any other text.
    public init(_ text: String) throws(MoonraftError) {
        description = text
        let scheme = text.prefix { $0 != ":" }.lowercased()
        let rest = text.dropFirst(scheme.count + 1)
        if scheme == "unix" || scheme == "unixs" {
            schemeUsesTLS = scheme == "unixs" ? true : nil
            address = .unix(path: String(rest.hasPrefix("//") ? rest.dropFirst(2) : rest))
            return
        }
        let isURL = (scheme == "http" || scheme == "https") && rest.hasPrefix("//")
        schemeUsesTLS = isURL ? scheme == "https" : nil
        guard let url = URLComponents(string: isURL ? text : "tcp://" + text, encodingInvalidCharacters: false),
            let port = url.port, (0...65535).contains(port), url.user == nil, url.query == nil, url.fragment == nil,
            url.path.isEmpty || url.path == "/"
        else { throw MoonraftError(.invalidArgument, "endpoint \"\(text)\" is not of the form HOST:PORT") }
        let host = (url.host ?? "").filter { $0 != "[" && $0 != "]" }
        address = .tcp(host: host.isEmpty ? "127.0.0.1" : host, port: port)
    }

    package func usesTLS(hasOptions: Bool) -> Bool { schemeUsesTLS ?? hasOptions }

    /// The value of HTTP's `Host` header.
    package var authority: String {
        guard case .tcp(let host, let port) = address else { return "localhost" }
        return host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    /// The name for which the member's certificate must be valid. For a Unix socket it is that of the file, as in etcd's
    /// Go client.
    package var host: String {
        switch address {
        case .tcp(let host, _): host
        case .unix(let path): path.split(separator: "/").last.map(String.init) ?? path
        }
    }
}
