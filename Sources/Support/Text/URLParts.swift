import FoundationEssentials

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
