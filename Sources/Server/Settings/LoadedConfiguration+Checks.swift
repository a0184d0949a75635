// Defaults that depend on other settings, and rules between settings. Error messages follow etcd's
// `server/embed/config.go` and `server/config/config.go` where etcd has the rule.

import Glibc
import MoonraftText

extension LoadedConfiguration {
    /// Fills dependent defaults and checks rules between settings.
    mutating func resolve() throws(ConfigurationError) {
        try resolveMember()
        try checkListeners()
        try resolveAdvertised()
        try resolveCluster()
        try checkTiming()
        try resolveCompaction()
        try checkSizes()
        try checkOutputs()
        try checkTLS()
    }

    private mutating func resolveMember() throws(ConfigurationError) {
        let name = configuration.member.name
        guard !name.isEmpty, !name.contains(where: { $0 == "," || $0 == "=" || $0.isWhitespace }) else {
            throw failure("member.name", "must not be empty, nor contain a comma, an equals sign or a space")
        }
        if configuration.member.dataDirectory.isEmpty {
            configuration.member.dataDirectory = name + (file == nil ? ".etcd" : ".moonraft")
        }
        guard !configuration.plugins.directory.isEmpty else { throw failure("plugins.folder", "must not be empty") }
    }

    // MARK: - Addresses

    private func checkListeners() throws(ConfigurationError) {
        let groups = [
            ("clients.listen", configuration.clients.listen), ("peers.listen", configuration.peers.listen),
            ("clients.listen-http", configuration.clients.listenHTTP), ("metrics.listen", configuration.metrics.listen),
        ]
        if configuration.clients.hasConsole && !configuration.clients.hasGateway {
            throw failure("clients.console", "needs clients.json-gateway")
        }
        let adminSocket = configuration.clients.adminSocket
        if adminSocket.hasPrefix("unix:") { throw failure("clients.admin-socket", "takes a path, not a URL") }
        let maxPathBytes = MemoryLayout.size(ofValue: sockaddr_un().sun_path) - 1
        if adminSocket.utf8.count > maxPathBytes {
            throw failure("clients.admin-socket", "the path of a socket has at most \(maxPathBytes) bytes")
        }
        var taken: [EndpointURL: String] = [:]
        for (key, urls) in groups {
            if urls.isEmpty && (key == "clients.listen" || key == "peers.listen") {
                throw failure(key, "needs at least one URL")
            }
            for url in urls {
                if let other = urls.first(where: { $0.covers(url) && $0.isSecure != url.isSecure }) {
                    throw failure(key, "\(url) and \(other) cannot share a port: it is either with TLS or without")
                }
                guard url.canBeBound else { throw failure(key, "expected IP in URL for binding (\(url))") }
                // Port 0 asks the system for any free port.
                if url.port != 0 || url.isUnixSocket, let other = taken.updateValue(key, forKey: url) {
                    throw failure(key, "\(url) is also in \(other)")
                }
            }
        }
    }

    private mutating func resolveAdvertised() throws(ConfigurationError) {
        if configuration.clients.advertise.isEmpty {
            guard !configuration.clients.listen.contains(where: \.isUnspecified) else {
                throw failure(
                    "clients.listen",
                    """
                    --advertise-client-urls is required when --listen-client-urls is set explicitly to all interfaces: \
                    set clients.advertise
                    """)
            }
            configuration.clients.advertise = configuration.clients.listen.sorted()
        }
        if configuration.peers.advertise.isEmpty {
            // Sufficient for a single-member cluster, which is a common way to start etcd.
            let urls = configuration.peers.listen.map {
                EndpointURL(
                    $0.scheme, host: $0.isUnspecified ? "localhost" : $0.host, port: $0.port == 0 ? 2380 : $0.port)
            }
            configuration.peers.advertise = Set(urls).sorted()
            if configuration.peers.listen.contains(where: \.isUnspecified) {
                warnings.append(
                    """
                    this member advertises \(configuration.peers.advertise.map(\.description).joined(separator: ",")): \
                    set --initial-advertise-peer-urls before the cluster gets another member
                    """)
            }
        }
        for (key, urls) in [
            ("clients.advertise", configuration.clients.advertise), ("peers.advertise", configuration.peers.advertise),
        ] {
            for url in urls where url.host.isEmpty && !url.isUnixSocket {
                throw failure(key, "unexpected empty host (\(url))")
            }
        }
    }

    // MARK: - Cluster

    private mutating func resolveCluster() throws(ConfigurationError) {
        let key = "cluster.initial"
        let name = configuration.member.name
        let advertised = configuration.peers.advertise
        if configuration.cluster.initial.isEmpty {
            configuration.cluster.initialMembers = [InitialMember(name: name, peerURLs: advertised)]
            configuration.cluster.initial = InitialMember.text(configuration.cluster.initialMembers)
            return
        }
        let members: [InitialMember]
        do {
            members = try InitialMember.list(configuration.cluster.initial)
        } catch {
            throw failure(key, error.message)
        }
        configuration.cluster.initialMembers = members
        guard let own = members.first(where: { $0.name == name }) else {
            throw failure(key, "couldn't find local name \"\(name)\" in the initial cluster configuration")
        }
        // As in etcd, a member that already has data ignores its old URL here.
        let hasData = access(configuration.member.dataDirectory + "/member", F_OK) == 0
        if configuration.cluster.initialState == .new && !hasData { try checkAdvertised(own, advertised) }
        var seen: Set<EndpointURL> = []
        for url in members.flatMap(\.peerURLs) where !seen.insert(url).inserted {
            throw failure(key, "initial cluster \(InitialMember.text(members)) has duplicate url")
        }
        guard members.count <= ClusterMember.maximumCount else {
            throw failure(key, "names \(members.count) members, expected at most \(ClusterMember.maximumCount)")
        }
    }

    private func checkAdvertised(_ own: InitialMember, _ advertised: [EndpointURL]) throws(ConfigurationError) {
        let unadvertised = own.peerURLs.filter { !advertised.contains($0) }
        let advertisedText = advertised.map(\.description).joined(separator: ",")
        guard unadvertised.isEmpty else {
            let missing = unadvertised.map { "\(own.name)=\($0)" }.joined(separator: ",")
            throw failure(
                "cluster.initial",
                "--initial-cluster has \(missing) but missing from --initial-advertise-peer-urls=\(advertisedText)")
        }
        let unnamed = advertised.filter { !own.peerURLs.contains($0) }
        guard unnamed.isEmpty else {
            let missing = unnamed.map(\.description).joined(separator: ",")
            throw failure(
                "cluster.initial",
                """
                --initial-advertise-peer-urls has \(missing) but missing from \
                --initial-cluster=\(InitialMember.text([own]))
                """)
        }
    }

    // MARK: - Timing and sizes

    private func checkTiming() throws(ConfigurationError) {
        let heartbeat = configuration.raft.heartbeatInterval
        let election = configuration.raft.electionTimeout
        guard election >= heartbeat * 5 else {
            let milliseconds = (election.wholeNanoseconds / 1_000_000, heartbeat.wholeNanoseconds / 1_000_000)
            throw failure(
                origin(of: "raft.election-timeout") == .standard ? "raft.heartbeat-interval" : "raft.election-timeout",
                """
                --election-timeout[\(milliseconds.0)ms] should be at least as 5 times as \
                --heartbeat-interval[\(milliseconds.1)ms]
                """)
        }
    }

    /// Reads the retention as etcd does: a plain number is hours or revisions, anything else a duration.
    private mutating func resolveCompaction() throws(ConfigurationError) {
        let key = "compaction.auto-retention"
        let text = configuration.compaction.retention
        let number = Int(text)
        if number == 0 {
            configuration.compaction.automatic = .off
            return
        }
        switch (configuration.compaction.mode, number) {
        case (.revision, let count?) where count > 0:
            configuration.compaction.automatic = .revision(count)
        case (.revision, _):
            throw failure(key, "expected a number of revisions, found \"\(text)\"")
        case (.periodic, let hours?) where hours > 0 && hours <= 1_000_000:
            configuration.compaction.automatic = .periodic(.seconds(hours * 3600))
        case (.periodic, .some):
            throw failure(key, "expected 1 to 1000000 hours, found \"\(text)\"")
        case (.periodic, nil):
            let period: Duration
            do {
                period = try SettingText.duration(text)
            } catch {
                throw failure(key, error.message)
            }
            guard period == .zero || period >= .seconds(1) else {
                throw failure(key, "expected at least 1s, found \"\(text)\"")
            }
            configuration.compaction.automatic = period == .zero ? .off : .periodic(period)
        }
    }

    /// The overhead of a log record beyond its request.
    private static let recordOverheadBytes = 64 << 10

    private mutating func checkSizes() throws(ConfigurationError) {
        let request = configuration.limits.maximumRequestBytes
        if origin(of: "storage.wal-segment-size") == .standard {
            let needed = ((request + Self.recordOverheadBytes) / (1 << 20) + 1) * (1 << 20)
            configuration.storage.walSegmentBytes = max(configuration.storage.walSegmentBytes, needed)
        }
        if let quota = configuration.storage.quotaBytes, origin(of: "storage.map-size") == .standard {
            configuration.storage.mapBytes = max(configuration.storage.mapBytes, quota)
        }
        guard configuration.storage.walSegmentBytes % 8 == 0 else {
            throw failure("storage.wal-segment-size", "must be a multiple of 8 bytes")
        }
        guard configuration.storage.walSegmentBytes >= request + Self.recordOverheadBytes else {
            throw failure(
                "storage.wal-segment-size",
                """
                must be 64KiB more than limits.max-request-bytes (\(SettingText.text(size: request))), since a request \
                is never split
                """)
        }
        if let quota = configuration.storage.quotaBytes, quota > configuration.storage.mapBytes {
            throw failure(
                "storage.quota",
                """
                \(SettingText.text(size: quota)) is more than storage.map-size \
                (\(SettingText.text(size: configuration.storage.mapBytes))), which the database cannot outgrow
                """)
        }
        let limits = configuration.transport.connection
        guard limits.connectionWindowBytes >= limits.streamWindowBytes else {
            throw failure("transport.connection-window", "must be at least transport.stream-window")
        }
        if configuration.peers.pluginMismatch == .refuse {
            warnings.append(
                "peers.plugin-mismatch is \"refuse\", which now means \"warn\": members with other plugins stay")
        }
        if request > 10 << 20 {
            warnings.append(
                "limits.max-request-bytes is \(SettingText.text(size: request)), more than the recommended 10MiB")
        }
        if let quota = configuration.storage.quotaBytes, quota > 8 << 30 {
            warnings.append("storage.quota is \(SettingText.text(size: quota)), more than the recommended 8GiB")
        }
    }

    private func checkOutputs() throws(ConfigurationError) {
        guard !configuration.log.outputs.isEmpty else { throw failure("log.outputs", "needs at least one output") }
        for output in configuration.log.outputs {
            guard !output.isEmpty else {
                throw failure("log.outputs", "expected default, stderr, stdout or a path, found \"\(output)\"")
            }
        }
    }
}
