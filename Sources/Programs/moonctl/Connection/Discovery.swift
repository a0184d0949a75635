import CMoonraftSupport

/// Finds the endpoints of a cluster in DNS, by the names that etcd uses (client/pkg/srv).
enum Discovery {
    private static let maximumRecords: Int32 = 64
    private static let maximumBytes = 64 << 10

    /// - Parameters:
    ///   - service: an addition to the name of the service, for several clusters in one domain; may be empty.
    ///   - acceptsPlain: whether endpoints without TLS are accepted. If there are some with TLS, the others are left
    ///     out: a handshake that fails must not lead to plain text.
    static func endpoints(
        _ domain: String, service: String, acceptsPlain: Bool
    ) throws(CommandError) -> [String] {
        let suffix = service.isEmpty ? "" : "-\(service)"
        let secure = urls("https", at: "_etcd-client-ssl\(suffix)._tcp.\(domain)")
        let plain = urls("http", at: "_etcd-client\(suffix)._tcp.\(domain)")
        let found = secure.isEmpty && acceptsPlain ? plain : secure
        if found.isEmpty {
            let reason = plain.isEmpty ? "no SRV records" : "only insecure SRV records"
            throw CommandError(.error, "\(reason) for etcd clients in the domain \(domain)")
        }
        return found
    }

    private static func urls(_ scheme: String, at name: String) -> [String] {
        var response = [UInt8](repeating: 0, count: maximumBytes)
        let length = moonraft_srv_query(name, &response, Int32(response.count))
        return length > 0 ? urls(scheme, from: Array(response[..<Int(length)])) : []
    }

    /// The URLs in a response, the preferred ones first.
    static func urls(_ scheme: String, from response: [UInt8]) -> [String] {
        var records = [moonraft_srv](repeating: moonraft_srv(), count: Int(maximumRecords))
        let count = moonraft_srv_parse(response, Int32(response.count), &records, maximumRecords)
        return records.prefix(max(0, Int(count)))
            .sorted { ($0.priority, $1.weight) < ($1.priority, $0.weight) }
            .map { record in
                let target = withUnsafeBytes(of: record.target) { bytes in
                    String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
                }
                return "\(scheme)://\(target.trimmingSuffix(".")):\(record.port)"
            }
    }
}
