// A process without a place in a cluster with managed membership: it is new, was removed, or cannot use its data. It
// carries out the rounds of a `Formation`, and opens no port for clients.

import Glibc
import Logging
import MoonraftBase
import MoonraftDisk
import MoonraftNode
import MoonraftPeering
import MoonraftRPC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftSettings
import MoonraftThreads
import NIOCore
import NIOPosix
import Synchronization

final class WaitingMember: Sendable {
    /// Between two rounds.
    private static let pauses = Backoff(first: .milliseconds(100), max: .milliseconds(900))
    /// How often the log repeats why this process waits.
    private static let reminderInterval = Duration.seconds(30)

    private let logger: Logger
    /// The body of `/readyz`.
    private let status = Mutex("asking the other members")

    /// Nil if that is not why this process waits.
    private let unusable: UnusableDirectory?

    init(unusable: UnusableDirectory?, logger: Logger) {
        self.unusable = unusable
        self.logger = logger
    }

    /// Whether a member must wait for its place before it opens its data directory.
    static func isNeeded(_ settings: NodeConfiguration) -> Bool {
        let root = settings.member.dataDirectory
        return settings.wantedMembers != nil
            && (RemovedMember.exists(in: root) || !DataDirectory.hasData(root, disk: PosixDisk()))
    }

    /// Waits until this process may found the cluster or has been added to it. The data directory is then empty.
    ///
    /// - Parameters:
    ///   - started: called once the ports are open.
    ///   - reload: returns the configuration if it has changed.
    /// - Returns: nil if a signal asks the process to stop.
    func run(
        _ first: LoadedConfiguration, _ signals: SignalWaiter, started: () -> Void, reload: () -> LoadedConfiguration?
    ) throws -> FormedPlace? {
        var loaded = first
        var identity = PeerIdentity(loaded.configuration)
        let directory = try DataDirectory(root: loaded.configuration.member.dataDirectory, disk: PosixDisk())
        defer { try? directory.close() }
        let removed = RemovedMember(in: directory)
        let formerCluster = removed.clusterID() ?? unusable?.cluster
        identity.clusterID = formerCluster ?? 0
        identity.asksToJoin = true
        var formation = Formation(
            JoinRequest(id: MemberID(Self.randomID()), peerURLs: identity.peerURLs), wanted: WantedMembers([]),
            formerCluster: formerCluster)
        // Each configuration gets its own ports and certificates, because a correction of them may end the wait.
        while true {
            formation.wanted = loaded.configuration.wantedMembers ?? formation.wanted
            if loaded.configuration.cluster.initialState == .existing { formation.forbidFounding() }
            identity.memberID = formation.request.id
            identity.peerInfo.wanted = formation.wanted.summary
            let outcome = try withPorts(loaded, identity, directory) { requester in
                started()
                return try ask(requester, as: identity, &formation, loaded, signals, reload)
            }
            switch outcome {
            case .reconfigured(let new): loaded = new
            case .stopped: return nil
            case .formed(let place):
                if formerCluster != nil { try setAside(removed) }
                return place
            }
        }
    }

    private func setAside(_ removed: RemovedMember) throws {
        let (path, earlier) = try removed.setAside()
        if let path { logger.info("set the removed member aside", metadata: ["path": "\(path)"]) }
        guard let earlier else { return }
        logger.warning(
            "kept an earlier copy too, because it may have writes that the later one lacks; delete it if it is not needed",
            metadata: ["path": "\(earlier)"])
    }

    private enum Outcome { case formed(FormedPlace), reconfigured(LoadedConfiguration), stopped }

    /// Responds to lookups and probes while `body` runs.
    private func withPorts(
        _ loaded: LoadedConfiguration, _ identity: PeerIdentity, _ directory: DataDirectory,
        _ body: (JoinRequester) throws -> Outcome
    ) throws -> Outcome {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        defer { try? group.syncShutdownGracefully() }
        let clientTLS = try ClientTLS(loaded, threadCount: 1, logger: logger)
        defer { clientTLS?.stop() }
        let probes = try serveProbes(loaded, clientTLS, on: group)
        defer { try? probes.close() }
        let peerTLS = try PeerTLS(loaded, logger: logger)
        defer { peerTLS.stop() }
        let configuration = PeerConfiguration(loaded.configuration, peerTLS)
        let transport = try PeerTransport(
            identity: identity, configuration: configuration, snapshotDirectory: directory.snapshots,
            inbox: LookupsOnly(clusterID: identity.clusterID, logger: logger), group: group)
        defer { transport.close() }
        try Listeners.servePeers(of: loaded, transport)
        return try body(JoinRequester(configuration, loop: group.next()))
    }

    private func ask(
        _ requester: JoinRequester, as identity: PeerIdentity, _ formation: inout Formation,
        _ loaded: LoadedConfiguration, _ signals: SignalWaiter, _ reload: () -> LoadedConfiguration?
    ) throws -> Outcome {
        var identity = identity
        var pauses = Self.pauses
        var reportedAt: Instant = .distantPast
        while true {
            identity.memberID = formation.request.id
            let responses = try requester.ask(formation.targets, as: identity).wait()
            let reason: String
            switch formation.decide(responses, newID: { MemberID(Self.randomID()) }) {
            case .found:
                let objections = loaded.table.durabilitySections.compactMap {
                    $0.objectionToFounding(loaded.configuration)
                }
                if let objection = objections.first {
                    reason = "all members are empty, but \(objection)"
                    break
                }
                logger.info("founding a new cluster, because all members are empty")
                return .formed(.founder(clusterID: Self.randomID(), memberID: identity.memberID))
            case .join(let clusterID, let members):
                logger.info(
                    "joining the cluster as a learner", metadata: ["cluster": "\(clusterID.hexadecimal)"])
                return .formed(.learner(clusterID: clusterID, memberID: identity.memberID, members: members))
            case .wait(let waitReason): reason = "\(waitReason)"
            }
            let now = Instant.now
            let isNew = status.withLock { exchange(&$0, with: reason) } != reason
            if isNew || now - reportedAt > Self.reminderInterval {
                logger.log(level: isNew ? .info : .warning, "waiting to join", metadata: ["reason": "\(reason)"])
                reportedAt = now
            }
            if isNew { pauses.reset() }
            if signals.isAskedToStop(within: pauses.next()) { return .stopped }
            if let new = reload() { return .reconfigured(new) }
        }
    }

    private static func randomID() -> UInt64 { .random(in: 1 ... .max) }

    /// A restart would not help a waiting process, so it is live. Every other page says why it waits.
    private func serveProbes(
        _ loaded: LoadedConfiguration, _ tls: ClientTLS?, on group: any EventLoopGroup
    ) throws -> RPCServer {
        let server = try RPCServer(group: group) { [self] _ in
            LoopServices(routes: RouteTable([])) { [self] request, _, responder in
                let isLive = request.path == "/livez"
                let cause = unusable.map { "the data directory cannot be used: \($0.reason)\n" } ?? ""
                let body = isLive ? "ok\n" : "waiting to join: \(status.withLock { $0 })\n\(cause)"
                responder.respond(
                    isLive ? 200 : 503, headers: [("Content-Type", "text/plain; charset=utf-8")], body: Array(body.utf8)
                )
            }
        }
        try Listeners.serve(on: "metrics.listen", loaded.configuration.metrics.listen, of: loaded, server, tls)
        return server
    }
}

/// The transport of a waiting process admits nothing but lookups, so there are no messages or snapshots to handle.
private final class LookupsOnly: PeerInbox {
    private let clusterID: UInt64
    private let logger: Logger

    init(clusterID: UInt64, logger: Logger) {
        self.clusterID = clusterID
        self.logger = logger
    }

    func lookup() -> ClusterDescription {
        ClusterDescription(clusterID: clusterID, members: [], version: ProductVersion.moonraft)
    }

    func note(_ level: PeerNoteLevel, _ text: String) {
        logger.log(level: level == .info ? .info : .warning, "peers: \(text)")
    }

    func received(_ request: JoinRequest) {}
    func received(_ messages: [PeerMessage], from: MemberID) {}
    func receiving(from id: MemberID) {}
    func introduced(_ hello: PeerHello) {}
    func peerGone(_ id: MemberID) {}
    func peerReachable(_ id: MemberID) {}
    func peerUnreachable(_ id: MemberID) {}
    func roundTripMeasured(to id: MemberID, _ time: Duration) {}
    func verifySnapshot(_ message: Message, file: String) -> String? { "this process is not a member" }
    func snapshotSaved(took: Duration, syncTime: Duration) {}
    func snapshotArrived(_ message: Message, file: String, from: MemberID) {}
    func receivedHello(_ peer: PeerIdentity) {}
    func report(_ event: NodeLogEvent) {}
}
