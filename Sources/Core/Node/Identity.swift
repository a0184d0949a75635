// Cluster and member ids, computed as in etcd: the same flags give the same ids (etcd
// server/etcdserver/api/membership: computeMemberID, genID).

import MoonraftBase
import MoonraftCryptography
import MoonraftDNS
import MoonraftText

/// The ids of a cluster's initial members.
package enum Identity {
    /// The first eight bytes of SHA-1 over the sorted peer URLs, joined, and the cluster token.
    package static func memberID(peerURLs: [String], token: String) -> MemberID {
        var bytes: [UInt8] = []
        for url in peerURLs.sorted() { bytes += Array(url.utf8) }
        bytes += Array(token.utf8)
        return MemberID(firstEightBytes(bytes))
    }

    /// The id of a member that joins a running cluster. The time of the request is part of the hash, so a new
    /// member with the URLs of a removed one gets a new id.
    package static func memberID(peerURLs: [String], joinedAt microseconds: Int64) -> MemberID {
        memberID(peerURLs: peerURLs, token: String(microseconds))
    }

    /// The first eight bytes of SHA-1 over the member ids, ascending, big endian.
    package static func clusterID(memberIDs: [MemberID]) -> UInt64 {
        var bytes: [UInt8] = []
        for id in memberIDs.sorted() {
            withUnsafeBytes(of: id.rawValue.bigEndian) { bytes += Array($0) }
        }
        return firstEightBytes(bytes)
    }

    private static func firstEightBytes(_ bytes: [UInt8]) -> UInt64 {
        HashFunction.sha1.hash(bytes).bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }
}

extension EndpointURL {
    /// Whether one of the URLs leads to the same place, however its host is spelled.
    package func isAmong(_ urls: [EndpointURL], _ names: NameService) -> Bool {
        urls.contains(self)
            || urls.contains {
                $0.scheme == scheme && $0.port == port
                    && !names.addresses($0.host).isDisjoint(with: names.addresses(host))
            }
    }
}
