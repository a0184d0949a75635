// Finds the members of a cluster with managed membership, and the name of this one. Unlike the initial members, they
// count at every start.

import Glibc
import MoonraftReplica
import MoonraftTOML
import MoonraftText

package struct MembershipSection: ResolvingSection {
    package static let sizeKey = "cluster.size"

    package let size = Setting.integer(
        sizeKey, default: 0, in: 0...ClusterMember.maxCount, unit: "members",
        """
        Turns managed membership on: the cluster adds, promotes, replaces and removes members until it has the \
        first SIZE of cluster.peer-pattern, [[cluster.member]] or cluster.initial. A running member notices when \
        its file changes this. 0 leaves the membership to the operator.
        """
    ).belonging(to: .member, .live)
    let peerPattern = Setting.string(
        "cluster.peer-pattern",
        """
        The peer URL of every member, with {name} or {index} in it, such as https://{name}.store:2380. Names end \
        with their index, as store-0 does. The name of this member defaults to that of its host. Needs cluster.size.
        """
    ).keepingPlaceholders
    let firstIndex = Setting.integer(
        "cluster.first-index", default: 0, in: 0...1_000_000, unit: "members",
        "The index of the first member of cluster.peer-pattern. A StatefulSet counts from 0, Compose from 1.")
    package let stopWait = Setting.duration(
        "cluster.stop-wait", default: .zero, in: .zero...(.seconds(3600)),
        """
        How long a member keeps voting after SIGTERM if the quorum needs it. It stops earlier when it is removed, \
        when all members stop, or at a second signal. Kubernetes stops surplus pods before the others learn the \
        new size.
        """)

    package func prepare(_ loaded: inout LoadedConfiguration) { loaded.prepareManaged() }

    package func resolve(_ loaded: inout LoadedConfiguration) throws(ConfigurationError) {
        let members = try loaded.resolvePeerPattern()
        let size = loaded.managed.size
        if size == 0 { return }
        let entries = try loaded.resolveManaged(members).map {
            WantedMembers.Entry(name: $0.name, peerURLs: $0.peerURLs.map(\.description))
        }
        loaded.configuration.wantedMembers = WantedMembers(
            Array(entries.prefix(size)), spares: Array(entries.dropFirst(size)))
    }
}

extension LoadedConfiguration {
    private static let patternKey = "cluster.peer-pattern"
    /// How many members beyond the size a pattern names. The first member asks them before it founds a cluster.
    private static let spareCount = 4

    package var managed: SectionValues<MembershipSection> { configuration.membership }

    /// The first label of this machine's name. A pod of a StatefulSet has its own name there.
    private static var hostName: String {
        var bytes = [UInt8](repeating: 0, count: 256)
        guard gethostname(&bytes, bytes.count - 1) == 0 else { return "" }
        return String(decoding: bytes.prefix { $0 != 0 && $0 != UInt8(ascii: ".") }, as: UTF8.self)
    }

    /// Sets what the core would otherwise derive for a member on its own. `resolve` reports the errors.
    fileprivate mutating func prepareManaged() {
        if managed.size > 0 { configuration.wantedMembers = WantedMembers([]) }
        if managed.peerPattern.isEmpty { return }
        if origin(of: "member.name") == .standard { configuration.member.name = Self.hostName }
        if origin(of: "peers.advertise") == .standard,
            let own = try? member(Placeholders(name: configuration.member.name))
        {
            configuration.peers.advertise = own.peerURLs
        }
    }

    /// The members that the pattern names; nil without one.
    fileprivate mutating func resolvePeerPattern() throws(ConfigurationError) -> [InitialMember]? {
        let cluster = managed
        let own = Placeholders(name: configuration.member.name)
        if cluster.peerPattern.isEmpty { return nil }
        guard cluster.size > 0 else { throw failure(Self.patternKey, "needs cluster.size") }
        guard Placeholders.occur(in: cluster.peerPattern) else {
            throw failure(Self.patternKey, "must contain {name} or {index}")
        }
        guard configuration.cluster.initial.isEmpty else {
            throw failure(Self.patternKey, "takes the place of cluster.initial and [[cluster.member]]; choose one")
        }
        guard let index = Int(own.digits), index >= cluster.firstIndex, own.sibling(index).name == own.name else {
            throw failure(
                Self.patternKey,
                "needs a name that ends with the member's index, from cluster.first-index (\(cluster.firstIndex)) on, "
                    + "found \"\(own.name)\"; give one with --name")
        }
        var members: [InitialMember] = []
        for offset in 0..<cluster.size + Self.spareCount {
            // A spare may have no valid URL, for example if the index is the last digit of a port.
            do { members.append(try member(own.sibling(cluster.firstIndex + offset))) } catch {
                if offset < cluster.size { throw error }
            }
        }
        try advertise(try member(own), from: Self.patternKey)
        return members
    }

    private func member(_ placeholders: Placeholders) throws(ConfigurationError) -> InitialMember {
        do {
            let urls = try EndpointURL.list(placeholders.fill(managed.peerPattern))
            return InitialMember(name: placeholders.name, peerURLs: urls.sorted())
        } catch {
            throw failure(Self.patternKey, error.message)
        }
    }

    /// The leader recognizes a member by the exact URLs of its own list.
    private mutating func advertise(_ own: InitialMember, from key: String) throws(ConfigurationError) {
        guard origin(of: "peers.advertise") == .standard || configuration.peers.advertise == own.peerURLs else {
            throw failure("peers.advertise", "differs from \(key), which has \(InitialMember.text([own]))")
        }
        configuration.peers.advertise = own.peerURLs
    }

    /// - Returns: the members in the order in which the cluster grows, also some beyond the size.
    fileprivate mutating func resolveManaged(_ ofPattern: [InitialMember]?) throws(ConfigurationError)
        -> [InitialMember]
    {
        let key = "cluster.size"
        let cluster = managed
        guard configuration.cluster.discoveryDomain.isEmpty, unsupportedDiscovery.isEmpty else {
            throw failure(key, "cannot be combined with discovery; name the members with cluster.peer-pattern")
        }
        var listed = ofPattern ?? []
        if ofPattern == nil {
            listed = try listedMembers() ?? configuration.initialMembers
            if !memberNames.isEmpty { listed = memberNames.compactMap { name in listed.first { $0.name == name } } }
            guard cluster.size <= listed.count else {
                throw failure(
                    key,
                    "\(cluster.size) members are wanted, but \(listed.count) are named; add cluster.peer-pattern, or "
                        + "more members to [[cluster.member]] or cluster.initial")
            }
            if let own = listed.first(where: { $0.name == configuration.member.name }) {
                try advertise(own, from: "cluster.initial")
                configuration.initialMembers = [own]
            }
        }
        let isAuthenticated =
            configuration.peers.listen.allSatisfy(\.isSecure) && configuration.peerTLS.asksForCertificates
        if !isAuthenticated {
            warn(key, "without peer certificates, whoever reaches the peer port can take the place of a silent member")
        }
        return listed
    }
}
