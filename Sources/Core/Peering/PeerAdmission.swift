// Decides who may connect. It is a pure function. Both sides check: the acceptor checks the hello, and the dialler
// checks the welcome. A foreign process at a member's URL therefore does no harm.
//
// The acceptor admits an unknown peer if the peer's `membership_index` is higher than its own. It dials the URLs in the
// Hello message to send its responses. Once it knows the membership at that index, its log decides. An emptied data
// directory knows at most the initial membership, so it is never admitted this way.
//
// With TLS, the certificates are checked before the Hello message. The dialler checks that the acceptor's certificate
// is valid for the host in the URL. The acceptor checks the dialler's, if it asks for one. After the hello it also
// checks that this certificate is valid for the remote address or for a host in the peer URLs of the member that
// `member_id` names. The URLs are those of the membership, not those in the Hello message; only for a member that was
// added meanwhile, the URLs of the Hello message are used. For a lookup, the host of any member is enough.
//
// Admitting an unknown peer is safe, because a member may follow and elect anyone in Raft, but counts only the votes of
// members in its own log. A member that was away needs it, because its leader may have been added in the meantime.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

/// The other members that a member knows.
struct PeerDirectory {
    /// The hosts in the peer URLs of each member.
    private let hosts: [MemberID: [String]]
    let removed: Set<MemberID>

    init(_ members: [Member] = [], removed: Set<MemberID> = []) {
        hosts = Dictionary(
            members.map { ($0.id, Self.hosts(in: $0.peerURLs)) },
            uniquingKeysWith: { first, _ in first })
        self.removed = removed
    }

    static func hosts(in urls: [String]) -> [String] { urls.compactMap { PeerEndpoint(url: $0)?.host } }

    func hasMember(_ id: MemberID) -> Bool { hosts[id] != nil }

    func hosts(of id: MemberID) -> [String] { hosts[id] ?? [] }

    var allHosts: [String] { hosts.values.flatMap { $0 } }
}

enum PeerAdmission {
    /// Checks a dialler's hello.
    static func acceptor(
        _ hello: Hello, own: PeerIdentity, directory: PeerDirectory
    ) throws(Rejection) {
        let peer = hello.sender
        // A joining member knows neither the cluster id nor its own id.
        if hello.purpose == .lookup { return }
        if own.asksToJoin { throw Rejection(code: .waiting, message: "\(own.name) is not a member yet") }
        try cluster(peer, own)
        // All members that the peer knew may have been replaced, so their successors tell it too.
        if directory.removed.contains(peer.memberID) {
            throw Rejection(code: .removed, message: removalText(peer.description, own))
        }
        guard hello.targetID == own.memberID else {
            throw Rejection(
                code: .targetMismatch,
                message: "\(peer.description) wants to reach member \(hello.targetID), this is \(own.description)")
        }
        // This member may have been offline while the peer was added. The peer may then be the only member that can
        // send it the entry that says so, so the peer must be admitted. Raft needs no list of senders: the log decides
        // whose votes count.
        guard directory.hasMember(peer.memberID) || peer.peerInfo.knowsLaterMembership(than: own.peerInfo) else {
            throw Rejection(
                code: .unknownMember,
                message: """
                    \(peer.description) is not a member of the cluster \(own.clusterID.hexadecimal) as far as \
                    \(own.description) knows
                    """)
        }
    }

    /// Checks that the dialler's certificate is its own. It must be valid for one of the hosts at which the member is
    /// known, or for the address that the connection comes from. Otherwise a member could impersonate another one.
    ///
    /// A member that looks up the cluster has no id yet, so its host may be that of any member. For a member that was
    /// added while this one was offline, only its Hello gives the address.
    static func certificate(
        _ hello: Hello, at remote: String, directory: PeerDirectory, permits: (_ host: String) -> Bool
    ) throws(Rejection) {
        let isLookup = hello.purpose == .lookup
        let id = hello.sender.memberID
        let hosts =
            isLookup
            ? directory.allHosts
            : directory.hasMember(id) ? directory.hosts(of: id) : PeerDirectory.hosts(in: hello.sender.peerURLs)
        if permits(remote) || hosts.contains(where: permits) { return }
        throw Rejection(
            code: .otherCertificate,
            message: """
                the certificate of \(hello.sender.description) is valid neither for its address \(remote) nor for \
                \(isLookup ? "a host of this cluster" : "a host in its peer URLs (\(hosts.joined(separator: ", ")))")
                """)
    }

    /// Checks the certificate of a process that asks to join. The leader may replace the member at its URLs, so the
    /// certificate must name all their hosts; the address that it comes from is not enough.
    static func certificate(ofJoining peer: PeerIdentity, permits: (_ host: String) -> Bool) throws(Rejection) {
        guard let host = PeerDirectory.hosts(in: peer.peerURLs).first(where: { !permits($0) }) else { return }
        throw Rejection(
            code: .otherCertificate,
            message: "\(peer.description) asks to join, but its certificate is not valid for \(printable(host))")
    }

    /// The message for a removed member.
    static func removalText(_ member: String, _ own: PeerIdentity) -> String {
        "\(member) was removed from the cluster \(own.clusterID.hexadecimal); reported by \(own.description)"
    }

    /// Checks an acceptor's welcome.
    static func dialler(
        _ welcome: Hello, target: MemberID, own: PeerIdentity
    ) throws(Rejection) {
        let peer = welcome.sender
        try cluster(peer, own)
        guard peer.memberID == target else {
            throw Rejection(
                code: .targetMismatch,
                message: "\(peer.description) responds in place of member \(target)")
        }
    }

    /// The token only goes into the ids at the bootstrap. Here it can explain why they differ.
    private static func cluster(_ peer: PeerIdentity, _ own: PeerIdentity) throws(Rejection) {
        guard peer.clusterID != own.clusterID else { return }
        var text = """
            cluster id mismatch: \(peer.description) has cluster \(peer.clusterID.hexadecimal), this member \
            (\(own.name)) has \(own.clusterID.hexadecimal)
            """
        if peer.clusterToken != own.clusterToken {
            text += "; the cluster tokens are \"\(printable(peer.clusterToken))\" and \"\(own.clusterToken)\""
        }
        throw Rejection(code: .clusterMismatch, message: text)
    }
}

extension RejectionCode {
    init(_ reason: HandshakeRejection.Reason) {
        switch reason {
        case .otherDirectory: self = .otherDirectory
        case .otherLineage: self = .otherLineage
        case .removed: self = .removed
        case .oldRelease: self = .oldRelease
        case .waiting: self = .waiting
        }
    }
}
