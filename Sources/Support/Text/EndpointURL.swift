import FoundationEssentials
import Glibc

/// An address in URL form, `http://HOST:PORT` or `unix:///PATH`, as listeners and advertised addresses are written.
///
/// Rules and error messages follow etcd's `client/pkg/types/urls.go`.
package struct EndpointURL: Equatable, Hashable, Comparable, Sendable, CustomStringConvertible {
    package enum Scheme: String, Sendable { case http, https, unix, unixs }

    package let scheme: Scheme
    /// A host name or an IP address, IPv6 without brackets. Empty for all addresses, and for a Unix socket.
    package let host: String
    /// 0 for a Unix socket.
    package let port: Int
    /// The path of a Unix socket; otherwise empty.
    package let path: String

    package init(_ scheme: Scheme = .http, host: String, port: Int) {
        self.scheme = scheme
        self.host = host
        self.port = port
        path = ""
    }

    /// Reads one URL.
    package init(_ text: String) throws(SettingText.Problem) {
        let text = SettingText.trimmed(text)
        let url = URLParts(text)
        guard let scheme = Scheme(rawValue: url.scheme) else {
            throw .init(message: "URL scheme must be http, https, unix, or unixs: \(text)")
        }
        self.scheme = scheme
        if scheme == .unix || scheme == .unixs {
            // Longer paths do not fit into the address of a socket (unix(7)).
            guard (1...107).contains(url.socketPath.utf8.count), !url.socketPath.utf8.contains(0) else {
                throw .init(message: "expected a path of 1 to 107 bytes, as in unix:///path/to/socket: \(text)")
            }
            host = ""
            port = 0
            path = url.socketPath
            return
        }
        guard let authority = url.authority, let port = authority.port, !authority.hasUser,
            !authority.isBracketed || Self.isAddress(authority.host)
        else { throw .init(message: "URL address does not have the form \"host:port\": \(text)") }
        guard url.tail.isEmpty else { throw .init(message: "URL must not contain a path: \(text)") }
        host = authority.host
        self.port = port
        path = ""
    }

    /// Parses a comma-separated list, as in flags.
    package static func list(_ text: String) throws(SettingText.Problem) -> [EndpointURL] {
        var urls: [EndpointURL] = []
        for part in text.split(separator: ",", omittingEmptySubsequences: false) {
            urls.append(try EndpointURL(String(part)))
        }
        return urls
    }

    package var description: String {
        "\(scheme.rawValue)://\(isUnixSocket ? path : URLParts.authority(host: host, port: port))"
    }

    package var isUnixSocket: Bool { scheme == .unix || scheme == .unixs }

    /// Whether connections use TLS.
    package var isSecure: Bool { scheme == .https || scheme == .unixs }

    /// The address to bind a listener to. As in etcd, `localhost` becomes the IPv4 loopback address, whatever the
    /// resolver returns first. The wildcard address is `::`, which accepts IPv4 too, even if it was written as
    /// `0.0.0.0`. Go, and so etcd, does the same.
    package var bindHost: String {
        if isUnspecified { return "::" }
        return host == "localhost" ? "127.0.0.1" : host
    }

    /// Whether a listener can be bound to this: an address or `localhost`, not a name.
    package var canBeBound: Bool { isUnixSocket || host.isEmpty || host == "localhost" || Self.isAddress(host) }

    /// The URLs to bind, each address and port once: a listener on all addresses covers the others of its port.
    package static func listeners(_ urls: [EndpointURL]) -> [EndpointURL] {
        var kept: [EndpointURL] = []
        for url in urls.filter(\.isUnspecified) + urls.filter({ !$0.isUnspecified }) {
            let isCovered = kept.contains { $0.covers(url) }
            if !isCovered { kept.append(url) }
        }
        return kept
    }

    /// Whether a listener on this URL also accepts the connections to the other.
    package func covers(_ other: EndpointURL) -> Bool {
        if isUnixSocket || other.isUnixSocket { return isUnixSocket && path == other.path }
        // Port 0 asks the system for a free port, which differs each time.
        return port != 0 && port == other.port && (isUnspecified || bindHost == other.bindHost)
    }

    /// Whether this is the wildcard address, which others cannot connect to.
    package var isUnspecified: Bool { !isUnixSocket && isAnyHost }

    private var isAnyHost: Bool { host.isEmpty || host == "0.0.0.0" || host == "::" }

    /// Order of the printed form, which is the order in which etcd lists URLs.
    package static func < (left: EndpointURL, right: EndpointURL) -> Bool {
        left.description.utf8.lexicographicallyPrecedes(right.description.utf8)
    }

    private static func isAddress(_ host: String) -> Bool {
        var storage = in6_addr()
        return inet_pton(AF_INET, host, &storage) == 1 || inet_pton(AF_INET6, host, &storage) == 1
    }
}

/// One member that `initial-cluster` names.
package struct InitialMember: Equatable, Sendable {
    package let name: String
    /// Sorted.
    package let peerURLs: [EndpointURL]

    package init(name: String, peerURLs: [EndpointURL]) {
        self.name = name
        self.peerURLs = peerURLs
    }

    /// Reads `NAME=URL,NAME=URL,…`; a name may occur several times, each time with one URL.
    package static func list(_ text: String) throws(SettingText.Problem) -> [InitialMember] {
        var urls: [String: [EndpointURL]] = [:]
        for part in SettingText.list(text) {
            let chunks = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let url = try EndpointURL(chunks.count == 2 ? String(chunks[1]) : "")
            urls[SettingText.trimmed(String(chunks[0])), default: []].append(url)
        }
        return urls.sorted { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }
            .map { InitialMember(name: $0.key, peerURLs: $0.value.sorted()) }
    }

    /// The form that ``list(_:)`` reads.
    package static func text(_ members: [InitialMember]) -> String {
        members.flatMap { member in member.peerURLs.map { "\(member.name)=\($0)" } }.joined(separator: ",")
    }
}

/// The parts of a URL. Each kind of address (listener, peer, endpoint, sink) applies its own rules to them.
///
/// `URLComponents` parses the authority. The rest stays as written: `URLComponents` would percent-encode it again, which
/// changes a token in a query, and etcd allows any file name after `unix://`.
package struct URLParts: Sendable {
    /// `HOST`, `HOST:PORT` or `[ADDRESS]:PORT`.
    package struct Authority: Sendable {
        /// A name or an address; an IPv6 address without its brackets. May be empty.
        package let host: String
        package let isBracketed: Bool
        /// From 0 to 65535.
        package let port: Int?
        package let hasUser: Bool
    }

    /// The text before the first colon; empty if there is no colon.
    package let scheme: String
    /// The text after `SCHEME:` or `SCHEME://`, which is the path of a Unix socket.
    package let socketPath: String
    /// Nil if it is malformed, or if `//` is missing.
    package let authority: Authority?
    /// Path, query and fragment.
    package let tail: String

    package init(_ text: String) {
        let colon = text.firstIndex(of: ":")
        scheme = String(text[..<(colon ?? text.startIndex)])
        let rest = colon.map { text[$0...].dropFirst() } ?? ""
        let hasSlashes = rest.hasPrefix("//")
        socketPath = String(rest.dropFirst(hasSlashes ? 2 : 0))
        let address = socketPath.prefix { $0 != "/" && $0 != "?" && $0 != "#" }
        authority = hasSlashes ? Authority(address) : nil
        tail = String(socketPath[address.endIndex...])
    }

    /// Host and port as they appear in a URL or a `Host` header.
    package static func authority(host: String, port: Int?) -> String {
        (host.contains(":") ? "[\(host)]" : host) + (port.map { ":\($0)" } ?? "")
    }
}

extension URLParts.Authority {
    fileprivate init?(_ text: Substring) {
        guard text.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }), !text.hasSuffix(":"),
            let url = URLComponents(string: "//\(text)"), let name = url.encodedHost
        else { return nil }
        if url.rangeOfPort != nil, url.port.flatMap(UInt16.init(exactly:)) == nil { return nil }
        port = url.port
        hasUser = text.contains("@")
        isBracketed = name.hasPrefix("[") && name.hasSuffix("]")
        // The zone of an IPv6 address must be decoded. A name must not be, because resolvers expect Punycode.
        host = isBracketed ? String((url.host ?? name).dropFirst().dropLast()) : name
        if isBracketed ? host.isEmpty : host.contains("%") { return nil }
    }
}
