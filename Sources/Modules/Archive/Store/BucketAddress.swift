import MoonraftText
import Synchronization

/// The URL of a bucket, which has its name in the path or in the host (the virtual-host style). Any thread.
final class BucketAddress: Sendable {
    /// How Alibaba, Tencent, Huawei, Volcengine and CoreWeave reject a name in the path.
    private static let pathRejections: Set<String?> = [
        "SecondLevelDomainForbidden", "PathStyleDomainForbidden", "VirtualHostDomainRequired", "InvalidPathAccess",
        "PathStyleRequestNotAllowed",
    ]

    private let scheme: String
    private let host: String
    private let pathURL: String
    /// Nil if the server has only an IP address.
    private let hostURL: String?
    private let usesHost: Atomic<Bool>

    /// - Parameter endpoint: nil for Amazon's.
    init(bucket: String, endpoint: String?, region: String, isVirtualHost: Bool) throws(ArchiveError) {
        let server = URLParts(endpoint ?? AWSClient.endpoint(of: "s3", in: region))
        guard ["http", "https"].contains(server.scheme), let authority = server.authority, !authority.hasUser else {
            throw ArchiveError(
                endpoint == nil
                    ? "\"\(region)\" is not the name of a region"
                    : "the endpoint of S3 must be http://HOST[:PORT] or https://HOST[:PORT]")
        }
        let hasName = !authority.isBracketed && authority.host.contains(where: \.isLetter)
        guard hasName || !isVirtualHost else {
            throw ArchiveError("backup.s3-virtual-host needs an endpoint with a host name, not an IP address")
        }
        let rest = server.socketPath.dropLast(server.socketPath.hasSuffix("/") ? 1 : 0)
        scheme = server.scheme
        host = authority.host.lowercased()
        pathURL = "\(server.scheme)://\(rest)/\(bucket)"
        hostURL = hasName ? "\(server.scheme)://\(bucket).\(rest)" : nil
        // Amazon's certificates do not cover a name with dots, and most other servers have no host for each bucket.
        usesHost = Atomic(endpoint == nil ? AWSClient.isLabel(bucket) : isVirtualHost)
    }

    var url: String { usesHost.load(ordering: .relaxed) ? hostURL ?? pathURL : pathURL }

    /// Where to repeat a request that has got this response; nil if nowhere. A server's demand for the virtual-host style also
    /// holds for later requests.
    func redirect(from url: String, after response: AWSClient.Response) -> String? {
        if response.status == 307, isOfSameService(URLParts(response.location)) {
            return String(response.location.prefix { $0 != "?" })
        }
        guard Self.pathRejections.contains(response.code), let hostURL, url.hasPrefix(pathURL) else { return nil }
        usesHost.store(true, ordering: .relaxed)
        return hostURL + url.dropFirst(pathURL.count)
    }

    /// A request carries backups and a session's token, so it must neither lose TLS nor leave the endpoint's domain.
    private func isOfSameService(_ target: URLParts) -> Bool {
        guard [scheme, "https"].contains(target.scheme), let other = target.authority, !other.hasUser else {
            return false
        }
        let labels = host.split(separator: ".")
        let domain = labels.dropFirst(labels.count > 2 ? 1 : 0).joined(separator: ".")
        return other.host.lowercased() == host || (hostURL != nil && other.host.lowercased().hasSuffix("." + domain))
    }
}
