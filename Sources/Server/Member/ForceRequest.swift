import Glibc
import Logging
import MoonraftBase
import MoonraftDisk
import MoonraftNode
import MoonraftPeering
import MoonraftSettings
import MoonraftStateMachine
import MoonraftTOML
import NIOPosix

/// Decides whether `force-new-cluster` takes effect. A setting tends to stay, and at every start it would drop the members
/// that were added since. A marker in the data directory therefore says that the present request is used up.
struct ForceRequest {
    private let loaded: LoadedConfiguration
    private let logger: Logger
    private var settings: NodeConfiguration { loaded.configuration }
    private var marker: String { DataDirectory.forcedMarker(in: settings.member.dataDirectory) }

    init(_ loaded: LoadedConfiguration, _ logger: Logger) {
        self.loaded = loaded
        self.logger = logger
    }

    private var isGiven: Bool {
        settings.cluster.forcesNewCluster || settings.cluster.forcedMember == settings.member.name
    }

    /// Whether this is a copy that an operator only looks into: it ignores the settings of its cluster, and serves only this
    /// machine, at an address that the cluster's clients do not know.
    private func isInspected() throws -> Bool {
        try isSecluded && ForceNewCluster.servesElsewhere(NodeOptions(settings, logger: logger))
    }

    private var isSecluded: Bool {
        let ignoresCluster = loaded.table.sections.compactMap { $0 as? any OverridingSection }
            .contains { $0.overrides(in: NamedRecords(), of: settings) == nil }
        return ignoresCluster && settings.wantedMembers == nil
            && settings.clients.listeners.allSatisfy {
                $0.isUnixSocket || $0.bindHost == "::1" || $0.bindHost.hasPrefix("127.")
            }
    }

    /// Exists in a directory that has been forced without raising its revision.
    private var inspectedMarker: String { settings.member.dataDirectory + "/member/inspected" }

    private var isUsedUp: Bool { access(marker, F_OK) == 0 }

    func useUp() throws { try PosixDisk().replaceFile(marker, with: [], syncing: .fileAndDirectory) }

    /// Follows the file of a running member. A request that meets a working cluster must not wait for the next restart.
    func follow(hasLeader: Bool) {
        if !isGiven {
            unlink(marker)
        } else if hasLeader, !isUsedUp, (try? useUp()) != nil {
            warnOfQuorum()
        }
    }

    private func warnOfQuorum() { logger.warning("force-new-cluster is ignored: the cluster has a leader. Remove it") }

    /// Whether another member of a managed cluster knows a leader. Those members would give up their data.
    private func clusterHasLeader() throws -> Bool {
        guard let wanted = settings.wantedMembers else { return false }
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        defer { try? group.syncShutdownGracefully() }
        let tls = try PeerTLS(loaded, logger: nil)
        defer { tls.stop() }
        // Without an id the request is only a lookup, for which this member's own certificate is enough.
        var identity = PeerIdentity(settings)
        identity.asksToJoin = true
        let requester = JoinRequester(PeerConfiguration(settings, tls), loop: group.next())
        return try withExtendedLifetime(requester) { try $0.ask(wanted.allURLs, as: identity).wait() }.values
            .contains { if case .member(_, _, true, _) = $0 { true } else { false } }
    }

    /// Separates the member from its cluster, if the settings ask for it. Call it before the data directory is opened.
    func carryOut() throws {
        guard isSecluded || access(inspectedMarker, F_OK) != 0 else {
            throw ConfigurationError(
                message:
                    "this data directory is an inspected copy, and would give revisions to clients a second time. To build "
                    + "a cluster on it, run `moonraft snapshot save --data-dir` and restore that snapshot; to read it again, "
                    + "start it on a local address with --cluster.allow-apply=false")
        }
        guard isGiven else { return follow(hasLeader: false) }
        let isInspected = try isInspected()
        // A copy may have the marker of its original.
        guard isInspected || !isUsedUp else {
            return logger.warning(
                "force-new-cluster is ignored: it has been used on this data directory. Remove it; to use it again, start once without it"
            )
        }
        if try clusterHasLeader() {
            if DataDirectory.hasData(settings.member.dataDirectory, disk: PosixDisk()) { try useUp() }
            return warnOfQuorum()
        }
        if isInspected { try PosixDisk().replaceFile(inspectedMarker, with: [], syncing: .fileAndDirectory) }
        let outcome = try ForceNewCluster.run(NodeOptions(settings, logger: logger), isInspected: isInspected)
        try useUp()
        guard let done = outcome else {
            return logger.warning("--force-new-cluster has no effect: the data directory contains no member yet")
        }
        if let loss = done.logLoss {
            logger.error("discarded a damaged part of the log", metadata: ["reason": "\(loss)"])
        }
        if isInspected { logger.warning("this copy keeps its revisions, so it cannot replace the cluster") }
        logger.warning(
            "this member continues alone; from now on, start it without --force-new-cluster",
            metadata: [
                "member": "\(done.memberID)",
                "cluster": "\(done.clusterID.hexadecimal)",
                "dropped": "\(done.dropped.map { $0.hexadecimal }.joined(separator: ","))",
                "last_entry": "\(done.lastIndex)",
            ])
    }
}
