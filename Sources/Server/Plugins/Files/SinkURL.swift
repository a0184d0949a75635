/// The address of a receiver: `http://HOST[:PORT][/PATH]` or `https://…`.
///
/// Its path and query may contain a token, so only ``origin`` may be shown.
package struct SinkURL: Sendable, Equatable {
    package let isSecure: Bool
    /// A name or an address; an IPv6 address without its brackets.
    package let host: String
    package let port: Int
    /// Path and query as the request line has them.
    package private(set) var target: String

    package struct Problem: Error { package let message: String }

    package init(_ text: String) throws(Problem) {
        let schemes = [(name: "https://", isSecure: true), (name: "http://", isSecure: false)]
        guard let scheme = schemes.first(where: { text.lowercased().hasPrefix($0.name) }) else {
            throw Problem(message: "must begin with http:// or https://")
        }
        isSecure = scheme.isSecure
        let rest = text.dropFirst(scheme.name.count).prefix { $0 != "#" }
        // A space or line break would change the request, and NIO sends what it gets.
        guard rest.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) else {
            throw Problem(message: "must be ASCII text without spaces; write other characters as %XX")
        }
        let authority = rest.prefix { $0 != "/" && $0 != "?" }
        guard !authority.contains("@") else {
            throw Problem(message: "must not contain a user; send an Authorization header instead")
        }
        (host, port) = try Self.hostAndPort(authority, isSecure ? 443 : 80)
        let path = rest.dropFirst(authority.count)
        target = path.hasPrefix("/") ? String(path) : "/\(path)"
    }

    /// Reads `HOST`, `HOST:PORT` or `[ADDRESS]:PORT`.
    package static func hostAndPort(_ text: Substring, _ standard: Int) throws(Problem) -> (String, Int) {
        var host = text
        var port = standard
        let end = text.lastIndex(of: "]") ?? text.startIndex
        if let colon = text[end...].lastIndex(of: ":") {
            guard let number = UInt16(text[text.index(after: colon)...]), number > 0 else {
                throw Problem(message: "has no valid port")
            }
            port = Int(number)
            host = text[..<colon]
        }
        if host.hasPrefix("["), host.hasSuffix("]") {
            host = host.dropFirst().dropLast()
        } else if host.contains(":") {
            throw Problem(message: "must have an IPv6 address in brackets")
        }
        guard !host.isEmpty else { throw Problem(message: "has no host") }
        return (String(host), port)
    }

    /// Scheme, host and port, for the log.
    package var origin: String { "\(isSecure ? "https" : "http")://\(authority)" }

    /// Host and port, as in the `Host` header.
    package var authority: String {
        let name = host.contains(":") ? "[\(host)]" : host
        return port == (isSecure ? 443 : 80) ? name : "\(name):\(port)"
    }

    /// The URL that a `Location` header of this receiver names.
    package func redirected(to location: String) throws(Problem) -> SinkURL {
        if location.hasPrefix("/") && !location.hasPrefix("//") { return try SinkURL(origin + location) }
        return try SinkURL(location)
    }
}
