// The settings of a member, its addresses and its cluster.

import MoonraftNode
import MoonraftPeering
import MoonraftReplica
import MoonraftStateMachine
import MoonraftText
import NIOCore

package struct MemberSection: SettingsSection {
    package let summary = "This member's name and data directory."

    package let name = Setting.string(
        "member.name", sets: \NodeOptions.name, flag: "name",
        """
        Name of this member, shown in member lists and used in cluster.initial. Unique in a cluster.
        """
    ).keepingPlaceholders
    package let dataDirectory = Setting.string(
        "member.data-dir", flag: "data-dir",
        """
        Directory of the write-ahead log and the database. It is created with mode 0700 and locked while the node \
        runs. The node warns if others have access to it. Empty means a directory in the working directory: \
        NAME.moonraft if the node has a configuration file, and otherwise NAME.etcd, as in etcd.
        """)
}

package struct ClientsSection: SettingsSection {
    package let summary = "Where clients connect: gRPC and HTTP/1.1 on the same port."

    package let listen = Setting.urls(
        "clients.listen", default: [EndpointURL(host: "localhost", port: 2379)], flag: "listen-client-urls",
        """
        Addresses to accept clients on. An IP address or localhost, never a name, so it is clear which interface \
        is open; 0.0.0.0 opens all of them, IPv6 included.
        """)
    package let listenHTTP = Setting.urls(
        "clients.listen-http", flag: "listen-client-http-urls",
        """
        More addresses to accept clients on. etcd serves HTTP there and only gRPC on the others; here every address \
        serves both.
        """)
    package let takeOver = Setting.urls(
        "clients.take-over",
        """
        More addresses to accept clients on, which another process still uses. The member opens each as soon as it \
        is free, but not before the migration that cluster.await-migration waits for. Clients of etcd then keep \
        their endpoints.
        """)
    package let advertise = Setting.urls(
        "clients.advertise", flag: "advertise-client-urls",
        """
        Client URLs that the member list advertises. Empty means those of clients.listen. Required if \
        clients.listen opens all interfaces, because clients cannot connect to 0.0.0.0.
        """)
    package let hasGateway = Setting.boolean(
        "clients.json-gateway", default: true, flag: "enable-grpc-gateway",
        """
        Serves the API as JSON over HTTP, under /v3/ on the same addresses.
        """)
    package let adminSocket = Setting.string(
        "clients.admin-socket",
        """
        Path of a Unix socket that only the server's own system user can open. Its clients may manage plugins \
        without a login, and are root while authentication is enabled. Never let a proxy forward to it. Empty \
        opens none.
        """
    ).withPaths { path, resolve in path.hasPrefix("unix:") ? path : resolve(path) }
    package let origins = Setting.strings(
        "clients.cors", flag: "cors",
        """
        Other origins whose web pages may send requests, such as https://admin.example.org. An asterisk allows \
        all, so every page that is open in a browser can then use the member.
        """)
    package let hosts = Setting.strings(
        "clients.hosts", flag: "host-whitelist",
        """
        Host names that HTTP requests without TLS may use; others get status 421. An asterisk allows all. If it is \
        empty, programs may use any name, and browsers on this machine only an address, localhost, the name of \
        the machine or an advertised name.
        """)
}

package struct PeersSection: SettingsSection {
    package let summary = "Where other members connect."

    package let listen = Setting.urls(
        "peers.listen", default: [EndpointURL(host: "localhost", port: 2380)], flag: "listen-peer-urls",
        """
        Addresses to accept other members on. An IP address or localhost, never a name, as with clients.
        """)
    package let advertise = Setting.urls(
        "peers.advertise", flag: "initial-advertise-peer-urls",
        """
        Addresses that other members use, part of the member's identity at the first start. Empty means those of \
        peers.listen.
        """)
    package let skipsAddressCheck = Setting.boolean(
        "peers.skip-client-san-verification", flag: "peer-skip-client-san-verification",
        """
        Lets a member connect from an address that its certificate does not name, for example behind NAT.
        """)
    package let dialTimeout = Setting.duration(
        "peers.dial-timeout", default: Duration(PeerConfiguration().connectTimeout),
        in: .milliseconds(100)...(.seconds(60)),
        """
        Timeout for connecting to another member. The connection is then retried.
        """)
    package let snapshotRate = Setting.size(
        "peers.snapshot-rate", default: PeerConfiguration().snapshotBytesPerSecond, in: (1 << 20)...(1 << 40),
        """
        Highest rate of a snapshot transfer to one member, in bytes per second. The leader slows down by itself \
        when its clients are delayed, so set this only to spare a network or disk that others use. It does not \
        apply while the quorum waits for that member, or when the log would outrun the transfer.
        """)
}

package struct ClusterSection: SettingsSection {
    package enum InitialState: String, CaseIterable, Sendable { case new, existing }

    static let maxLeaderPriority = 100
    private static let newestLevelName = "newest"

    package let summary = "Bootstrap of the cluster, and the rules for membership changes."

    package let initial = Setting.string(
        "cluster.initial", flag: "initial-cluster",
        """
        Members at the first start, as NAME=URL pairs joined by commas; must name this member with the URLs of \
        peers.advertise. Empty means this member alone. Ignored once the data directory exists.
        """
    ).belonging(to: .member, .startOnly)
    package let initialState = Setting.choice(
        "cluster.initial-state", default: InitialState.new, flag: "initial-cluster-state",
        """
        Whether the first start bootstraps a new cluster or joins an existing one. Ignored once the data directory \
        exists. With cluster.size, members find that out themselves, and "existing" only forbids a new cluster.
        """
    ).belonging(to: .member, .startOnly)
    package let initialToken = Setting.string(
        "cluster.initial-token", sets: \NodeOptions.clusterToken, flag: "initial-cluster-token",
        """
        Used to derive the cluster id at the first start, so two clusters with the same addresses never mix. A member that \
        joins or has data needs none.
        """
    ).belonging(to: .member, .startOnly)
    package let discoveryDomain = Setting.string(
        "cluster.discovery-srv", flag: "discovery-srv",
        """
        A domain whose SRV records _etcd-server-ssl._tcp and _etcd-server._tcp name the members at the first start, \
        in place of cluster.initial.
        """
    ).belonging(to: .member, .startOnly)
    package let discoveryService = Setting.string(
        "cluster.discovery-srv-name", flag: "discovery-srv-name",
        "NAME for the records _etcd-server-NAME._tcp, if one domain has several clusters."
    ).belonging(to: .member, .startOnly)
    package let leaderPriority = Setting.integer(
        "cluster.leader-priority", default: ReplicaConfiguration().handOver.priority, in: 0...maxLeaderPriority,
        unit: "points",
        """
        The healthy member with the highest priority leads, unless its disk is clearly slower than another's. Among \
        equals, disk and distance decide.
        """
    ).belonging(to: .member, .live)
    package let preferredLeader = Setting.string(
        "cluster.preferred-leader",
        """
        The name of a member that ranks above every cluster.leader-priority. Empty prefers none.
        """
    ).belonging(to: .cluster, .live)
    package let maxFeatureLevelName = Setting.string(
        "cluster.max-feature-level", default: newestLevelName,
        kind: .choice([newestLevelName] + FeatureLevel.all.map { $0.name }),
        """
        The cluster does not rise above this feature level while any member has this setting. Set it to the previous \
        release during an upgrade, and every member can go back. It never lowers the level.
        """)
    package let awaitsMigration = Setting.boolean(
        "cluster.await-migration", sets: \NodeOptions.replica.awaitsMigration,
        """
        While the cluster has no data, it serves only `moonctl migrate`, and is not ready. No client can then \
        mistake it for the etcd that it will replace.
        """)
    package let forcedMember = Setting.string(
        "cluster.force-new-cluster-on",
        """
        Like cluster.force-new-cluster, but only on the member with this name, so all members can keep the same \
        configuration. It works once, until the member has started without it.
        """
    ).belonging(to: .member, .startOnly)
    package let forcesNewCluster = Setting.boolean(
        "cluster.force-new-cluster", flag: "force-new-cluster",
        """
        Makes this member the only one of its cluster, after the others are lost for good. It works once, until \
        the member has started without it. It raises the revision if the member may have missed writes.
        """
    ).belonging(to: .member, .startOnly)
    package let strictReconfigurationCheck = Setting.boolean(
        "cluster.strict-reconfig-check", sets: \NodeOptions.replica.strictReconfiguration,
        flag: "strict-reconfig-check",
        """
        Rejects membership changes that would leave too few started and connected members for a quorum. Disable it \
        only to repair a cluster by hand.
        """
    ).belonging(to: .cluster, .restart)
    package let maxLearners = Setting.integer(
        "cluster.max-learners", sets: \NodeOptions.replica.maxLearners, in: 1...64, unit: "members",
        flag: "max-learners",
        """
        Maximum number of learners (non-voting members). The leader replicates all data to each of them. The \
        leader's setting applies.
        """
    ).belonging(to: .cluster, .restart)
    package let bootstrapWait = Setting.duration(
        "cluster.founding-wait", sets: \NodeOptions.replica.bootstrapWait, in: .zero...(.seconds(86_400)),
        """
        How long an initial member with an empty data directory waits to hear from all other members before it \
        votes. They report whether it has lost its data, which a member that is down cannot do. 0s waits until all \
        have connected, or for 10 s after a member of the running cluster has. With any other value, a majority of \
        empty members can begin an empty cluster.
        """
    ).belonging(to: .member, .startOnly)
}

package struct RaftSection: SettingsSection {
    package let summary = "Raft timing and log retention."

    package let heartbeatInterval = Setting.duration(
        "raft.heartbeat-interval", default: ReplicaConfiguration().tickInterval, in: .milliseconds(1)...(.seconds(10)),
        flag: Setting.Flag("heartbeat-interval", plainNumberIsMilliseconds: true, beyondBounds: .error),
        """
        Time between two heartbeats of the leader, and the tick of the node's clock. About the round trip between \
        members. The flag takes plain milliseconds too.
        """
    ).belonging(to: .cluster, .restart)
    package let electionTimeout = Setting.duration(
        "raft.election-timeout", default: ReplicaConfiguration().electionTimeout, in: .milliseconds(5)...(.seconds(50)),
        flag: Setting.Flag("election-timeout", plainNumberIsMilliseconds: true, beyondBounds: .error),
        """
        Time without a heartbeat after which a member starts an election; at least five heartbeat intervals. Also \
        bounds the shortest lease. The flag takes plain milliseconds too.
        """
    ).belonging(to: .cluster, .restart)
    package let preVote = Setting.boolean(
        "raft.pre-vote", sets: \NodeOptions.preVote, flag: "pre-vote",
        """
        Asks for votes before incrementing the term, so a partitioned member does not disrupt the leader.
        """
    ).belonging(to: .cluster, .restart)
    package let offersCommits = Setting.boolean(
        "raft.commit-offers", sets: \NodeOptions.replica.offersCommits,
        """
        Saves a round trip for writes through a follower, if three voters are distant and their disks are fast. \
        Linearizable reads then also wait while a disk pauses. The leader's setting applies.
        """)
    package let snapshotCount = Setting.integer(
        "raft.snapshot-count", default: Int(ReplicaConfiguration().snapshotCount), in: 1...100_000_000, unit: "entries",
        flag: Setting.Flag("snapshot-count", zeroIsDefault: true),
        """
        Applied entries between two snapshots. Older log entries are then discarded. A lower value restarts \
        faster; a higher one writes less.
        """)
    package let snapshotCatchUpEntries = Setting.integer(
        "raft.snapshot-catchup-entries", default: Int(ReplicaConfiguration().catchUpEntries), in: 1...100_000_000,
        unit: "entries",
        flag: Setting.Flag("snapshot-catchup-entries", zeroIsDefault: true),
        """
        Log entries kept behind a snapshot, so a member that lags slightly needs no snapshot.
        """)
}

extension SectionValues<ClientsSection> {
    /// The URLs of all listeners for clients.
    package var listeners: [EndpointURL] { self.listen + self.listenHTTP + self.takeOver }
}

extension SectionValues<ClusterSection> {
    /// Nil lets the cluster rise to the newest level.
    package var maxFeatureLevel: FeatureLevel? { FeatureLevel.all.first { $0.name == self.maxFeatureLevelName }?.level }
}
