// The settings of a member, its addresses and its cluster.

extension Setting {
    static let member: [Setting] = [
        .string(
            "member.name", \.member.name, flag: "name",
            """
            Name of this member, shown in member lists and used in cluster.initial. Unique in a cluster.
            """),
        .string(
            "member.data-dir", \.member.dataDirectory, flag: "data-dir",
            """
            Folder of the write-ahead log and the database, created with mode 0700 and locked while the node runs. One \
            that others can read is warned about, one that they can write to is refused. Relative paths start at the \
            working directory. Empty means NAME.moonraft if the node has a configuration file. Otherwise it means \
            NAME.etcd, as in etcd.
            """),
    ]

    static let clients: [Setting] = [
        .urls(
            "clients.listen", \.clients.listen, flag: "listen-client-urls",
            """
            Addresses to accept clients on. An IP address or localhost, never a name, so that it is plain which \
            interface is open; 0.0.0.0 opens all of them, IPv6 included.
            """),
        .urls(
            "clients.listen-http", \.clients.listenHTTP, flag: "listen-client-http-urls",
            """
            More addresses to accept clients on. etcd serves HTTP there and only gRPC on the others; here every address \
            serves both.
            """),
        .urls(
            "clients.advertise", \.clients.advertise, flag: "advertise-client-urls",
            """
            Addresses that member lists tell clients to use. Empty means those of clients.listen; must be given when \
            clients.listen opens all interfaces, since clients cannot connect to 0.0.0.0.
            """),
        .boolean(
            "clients.json-gateway", \.clients.hasGateway, flag: "enable-grpc-gateway",
            """
            Serves the API as JSON over HTTP, under /v3/ on the same addresses.
            """),
        .string(
            "clients.admin-socket", \.clients.adminSocket,
            """
            Path of a Unix socket that only the server's own system user can open. Its clients may manage plugins without \
            a login, and are root while users are on. Never let a proxy forward to it. Empty opens none.
            """),
        .boolean(
            "clients.console", \.clients.hasConsole,
            """
            Serves a page for operators under /console on the same addresses. It needs the JSON gateway.
            """),
        .strings(
            "clients.cors", \.clients.origins, flag: "cors",
            """
            Web sites whose pages may use the JSON gateway, such as https://admin.example.org. An asterisk or an empty \
            list allows all.
            """),
        .strings(
            "clients.hosts", \.clients.hosts, flag: "host-whitelist",
            """
            Host names that HTTP requests without TLS may ask for; others get status 421. This protects browsers on this \
            machine against web pages that let their own name point here. An asterisk or an empty list allows all.
            """),
    ]

    static let peers: [Setting] = [
        .urls(
            "peers.listen", \.peers.listen, flag: "listen-peer-urls",
            """
            Addresses to accept other members on. An IP address or localhost, never a name, as with clients.
            """),
        .urls(
            "peers.advertise", \.peers.advertise, flag: "initial-advertise-peer-urls",
            """
            Addresses that other members use, part of the member's identity at the first start. Empty means those of \
            peers.listen.
            """),
        .boolean(
            "peers.skip-client-san-verification", \.peers.skipsAddressCheck, flag: "peer-skip-client-san-verification",
            """
            Lets a member connect from an address that its certificate does not name, as behind address translation.
            """),
        .choice(
            "peers.plugin-mismatch", \.peers.pluginMismatch,
            """
            Members with other plugins go on voting and replicating, and the difference is told in the log, by /readyz \
            and by a metric. "refuse" is still read, for files written before 0.3.0, and means the same.
            """),
        .duration(
            "peers.dial-timeout", \.peers.dialTimeout, in: .milliseconds(100)...(.seconds(60)),
            """
            Time in which a connection to another member must come about before it is tried again.
            """),
        .integer(
            "peers.queue-messages", \.peers.queueMessages, in: 64...1_000_000, unit: "messages",
            """
            Messages that may wait for one member. Beyond it the newest are dropped, which consensus makes good.
            """),
        .size(
            "peers.queue-bytes", \.peers.queueBytes, in: (1 << 20)...(4 << 30),
            """
            The same in bytes: the memory that one slow member may cost.
            """),
        .duration(
            "peers.snapshot-timeout", \.peers.snapshotTimeout, in: .seconds(1)...(.seconds(3600)),
            """
            Time without progress after which a snapshot on its way to a member is broken off; the leader then sends \
            another.
            """),
        .size(
            "peers.snapshot-rate", \.peers.snapshotRate, in: (1 << 20)...(1 << 40),
            """
            Bytes of a snapshot sent to one member in a second. A member that is behind is caught up in the background; \
            faster, and the clients of a busy machine or disk wait for it.
            """),
    ]

    static let cluster: [Setting] = [
        .string(
            "cluster.initial", \.cluster.initial, flag: "initial-cluster",
            """
            Members at the first start, as NAME=URL pairs joined by commas; must name this member with the URLs of \
            peers.advertise. Empty means this member alone. Ignored once the data folder exists.
            """),
        .choice(
            "cluster.initial-state", \.cluster.initialState, flag: "initial-cluster-state",
            """
            Whether the first start makes a new cluster or joins an existing one. Ignored once the data folder exists.
            """),
        .string(
            "cluster.initial-token", \.cluster.initialToken, flag: "initial-cluster-token",
            """
            Goes into the cluster id at the first start, so that two clusters made from the same addresses never mix.
            """),
        .boolean(
            "cluster.strict-reconfig-check", \.cluster.strictReconfigurationCheck, flag: "strict-reconfig-check",
            """
            Refuse changes of the membership that would leave too few started and connected members to commit \
            anything. Off only to repair a cluster by hand.
            """),
        .integer(
            "cluster.max-learners", \.cluster.maximumLearners, in: 1...64, unit: "members", flag: "max-learners",
            """
            Members without a vote at one time. Each costs the leader another copy of everything. The leader's setting \
            counts.
            """),
        .duration(
            "cluster.founding-wait", \.cluster.foundingWait, in: .zero...(.seconds(86_400)),
            """
            How long a founding member with an empty data folder waits for the greetings of all others before it votes. \
            They tell it whether it lost its data; who is not up cannot. 0s waits until all have greeted it.
            """),
    ]

    static let raft: [Setting] = [
        .duration(
            "raft.heartbeat-interval", \.raft.heartbeatInterval, in: .milliseconds(1)...(.seconds(10)),
            flag: Flag("heartbeat-interval", plainNumberIsMilliseconds: true),
            """
            Time between two heartbeats of the leader, and the tick of the node's clock. About the round trip between \
            members. The flag takes plain milliseconds too.
            """),
        .duration(
            "raft.election-timeout", \.raft.electionTimeout, in: .milliseconds(5)...(.seconds(50)),
            flag: Flag("election-timeout", plainNumberIsMilliseconds: true),
            """
            Time without a heartbeat after which a member stands for election; at least five heartbeat intervals. \
            Also bounds the shortest lease. The flag takes plain milliseconds too.
            """),
        .boolean(
            "raft.pre-vote", \.raft.preVote, flag: "pre-vote",
            """
            Ask for votes before raising the term, so that a member that was cut off does not disturb the leader.
            """),
        .integer(
            "raft.snapshot-count", \.raft.snapshotCount, in: 1...100_000_000, unit: "entries",
            flag: Flag("snapshot-count", zeroIsDefault: true),
            """
            Applied entries between two snapshots, after which older parts of the log are given up. Lower restarts \
            faster, higher writes less.
            """),
        .integer(
            "raft.snapshot-catchup-entries", \.raft.snapshotCatchUpEntries, in: 1...100_000_000, unit: "entries",
            flag: Flag("snapshot-catchup-entries", zeroIsDefault: true),
            """
            Entries kept behind a snapshot, so that a member that is a little late needs no snapshot.
            """),
    ]
}
