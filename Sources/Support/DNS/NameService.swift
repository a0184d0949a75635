import CMoonraftSupport
import Glibc
import NIOCore

/// The target of an SRV record (RFC 2782).
package struct ServiceRecord: Equatable, Sendable {
    private static let maxRecords: Int32 = 64
    private static let maxResponseBytes = 64 << 10

    /// Without the dot at its end.
    package let host: String
    package let port: Int

    package init(host: String, port: Int) {
        self.host = host
        self.port = port
    }

    /// Asks the system's name servers, and blocks until they respond. Empty after an error.
    package static func query(_ name: String) -> [ServiceRecord] {
        var response = [UInt8](repeating: 0, count: maxResponseBytes)
        let length = moonraft_srv_query(name, &response, Int32(response.count))
        return length > 0 ? parse(Array(response.prefix(Int(length)))) : []
    }

    /// The records of a DNS response, the preferred ones first.
    package static func parse(_ response: [UInt8]) -> [ServiceRecord] {
        var records = [moonraft_srv](repeating: moonraft_srv(), count: Int(maxRecords))
        let count = moonraft_srv_parse(response, Int32(response.count), &records, maxRecords)
        return records.prefix(max(0, Int(count)))
            .sorted { ($0.priority, $1.weight) < ($1.priority, $0.weight) }
            .map { record in
                let target = withUnsafeBytes(of: record.target) { bytes in
                    String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
                }
                return ServiceRecord(
                    host: target.hasSuffix(".") ? String(target.dropLast()) : target, port: Int(record.port))
            }
    }
}

/// Blocking lookups for the first start of a member, when it has nothing else to do.
package struct NameService: Sendable {
    /// The IP addresses of a host name or an address; empty if it has none.
    package let addresses: @Sendable (_ host: String) -> Set<String>
    package let services: @Sendable (_ name: String) -> [ServiceRecord]

    package init(
        addresses: @escaping @Sendable (String) -> Set<String>,
        services: @escaping @Sendable (String) -> [ServiceRecord]
    ) {
        self.addresses = addresses
        self.services = services
    }

    /// The system's resolver.
    ///
    /// - Parameter seconds: for how long from now on it asks again for a host without an address. The name of a new pod
    ///   appears with a delay.
    package static func system(patience seconds: Int = 0) -> NameService {
        let deadline = ContinuousClock.now + .seconds(seconds)
        return NameService { host in
            while true {
                if let found = try? systemLookUp(host).get() { return Set(found.compactMap(\.ipAddress)) }
                guard ContinuousClock.now < deadline else { return [] }
                sleep(1)
            }
        } services: {
            ServiceRecord.query($0)
        }
    }
}

// The system's resolver.

/// Why a lookup found no address.
package struct NameFailure: Error, Equatable {
    let reason: String

    package init(_ reason: String) { self.reason = reason }
}

/// The addresses of `host`, in the order that the system prefers. Blocks as long as `/etc/resolv.conf` allows.
@Sendable func systemLookUp(_ host: String) -> Result<[SocketAddress], NameFailure> {
    var hints = addrinfo()
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var list: UnsafeMutablePointer<addrinfo>?
    let status = getaddrinfo(host, nil, &hints, &list)
    guard status == 0, let list else { return .failure(NameFailure(String(cString: gai_strerror(status)))) }
    defer { freeaddrinfo(list) }
    let addresses = sequence(first: list, next: \.pointee.ai_next).compactMap { entry -> SocketAddress? in
        guard let address = UnsafeRawPointer(entry.pointee.ai_addr) else { return nil }
        switch entry.pointee.ai_family {
        case AF_INET: return SocketAddress(address.load(as: sockaddr_in.self), host: host)
        case AF_INET6: return SocketAddress(address.load(as: sockaddr_in6.self), host: host)
        default: return nil
        }
    }
    return addresses.isEmpty ? .failure(NameFailure("it has no IP address")) : .success(addresses)
}
