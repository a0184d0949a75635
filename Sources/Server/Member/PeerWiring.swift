// Connects the node with the transport to its peers.

import Glibc
import Logging
import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftDisk
import MoonraftModuleKit
import MoonraftNode
import MoonraftPeering
import MoonraftRaftCore
import MoonraftReplica
import MoonraftSettings
import MoonraftStateMachine
import MoonraftThreads
import MoonraftWire
import NIOCore
import NIOPosix
import Synchronization

/// Implements the transport's interface for the node, and the node's interface for the transport.
final class PeerWiring: PeerLinks, PeerInbox, Peers {

    private let node: Node
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let turns: LoopTurns
    private let transport = Mutex<PeerTransport?>(nil)
    /// All members, for the lookups of joining members.
    private let memberList: Mutex<[Member]>
    private let topics: [any GossipTopic]
    /// The information that this member sends in its Hello message.
    private let ownInfo: Mutex<PeerInfo>

    init(
        node: Node, settings loaded: LoadedConfiguration, topics: [any GossipTopic], tls: PeerTLS
    ) throws {
        let settings = loaded.configuration
        self.node = node
        memberList = Mutex(node.members)
        ownInfo = Mutex(node.peerInfo)
        turns = LoopTurns(group.next(), node: node)
        self.topics = topics
        var identity = memberIdentity(settings)
        for topic in topics {
            topic.setMembers(node.members.map(\.id))
            identity.gossip[topic.topicName] = topic.initialLines
        }
        identity.run = .random(in: 1 ... .max)
        let transport = try PeerTransport(
            identity: identity, members: node.members, configuration: PeerConfiguration(settings, tls),
            snapshotDirectory: node.snapshotDirectory, inbox: self, group: group)
        self.transport.withLock { $0 = transport }
        try Listeners.servePeers(of: loaded, transport)
        for topic in topics {
            topic.send { [weak self, name = topic.topicName] in self?.current?.gossip($0, on: name) }
        }
    }

    /// This member as its peers know it.
    func memberIdentity(_ settings: NodeConfiguration) -> PeerIdentity {
        var identity = PeerIdentity(settings)
        identity.clusterID = node.clusterID
        identity.memberID = node.memberID
        identity.peerInfo = ownInfo.withLock { $0 }
        return identity
    }

    var peerInfo: PeerInfo { ownInfo.withLock { $0 } }

    /// The lineage of this member's data; nil while it has none.
    var lineage: Lineage? { ownInfo.withLock { $0.lineage?.identity } }

    var loop: any EventLoop { group.next() }

    var members: [Member] { memberList.withLock { $0 } }

    var counters: [PeerCounters] { current?.counters ?? [] }

    func serveQueries(_ handler: @escaping PeerQueryHandler) { current?.serveQueries(handler) }

    func queryAll(_ query: [UInt8]) -> EventLoopFuture<[PeerQueryResponse]>? { current?.queryAll(query) }

    private var current: PeerTransport? { transport.withLock { $0 } }

    // MARK: PeerLinks

    func send(_ messages: [PeerMessage]) { current?.send(messages) }

    func sendHello(as peerInfo: PeerInfo) {
        ownInfo.withLock { $0 = peerInfo }
        current?.sendHello(as: peerInfo)
    }

    func respond(handshake: UInt64, _ rejection: HandshakeRejection?) {
        current?.respond(handshake: handshake, rejection)
    }

    func disconnect(_ peer: MemberID) { current?.disconnect(peer) }

    func setMembers(_ members: [Member], removed: [MemberID]) {
        self.memberList.withLock { $0 = members }
        for topic in topics { topic.setMembers(members.map(\.id)) }
        current?.setMembers(members, removed: Set(removed))
    }

    func sendSnapshot(
        _ message: Message, source: any ByteSource, completion: @escaping @Sendable (SnapshotOutcome) -> Void
    ) {
        guard let transport = current else { return completion(.failed) }
        transport.sendSnapshot(message, source: source, completion: completion)
    }

    func paceSnapshots(_ pace: SnapshotPace) { current?.paceSnapshots(pace) }

    func close() {
        let last = transport.withLock { transport in
            defer { transport = nil }
            return transport
        }
        last?.close()
        try? group.syncShutdownGracefully()
    }

    // MARK: PeerInbox

    func received(_ messages: [PeerMessage], from: MemberID) { node.received(messages, turns) }

    func receiving(from id: MemberID) { node.receiving(from: id) }

    func introduced(_ hello: PeerHello) { node.receivedHello(hello) }

    func peerGone(_ id: MemberID) { node.peerGone(id) }

    // The transport logs connections itself.
    func roundTripMeasured(to id: MemberID, _ time: Duration) { node.roundTripMeasured(to: id, time) }

    func peerReachable(_ id: MemberID) { node.peerReachable(id) }

    func peerUnreachable(_ id: MemberID) { node.peerUnreachable(id) }

    func verifySnapshot(_ message: Message, file: String) -> String? { node.verifySnapshot(message, file: file) }

    func snapshotSaved(took: Duration, syncTime: Duration) {
        node.status.maintenance.receivedSnapshot.observe(took)
        node.status.maintenance.receivedSnapshotSync.observe(syncTime)
    }

    func snapshotArrived(_ message: Message, file: String, from: MemberID) {
        node.snapshotArrived(message, file: file)
    }

    func receivedHello(_ peer: PeerIdentity) {
        for topic in topics {
            topic.received(peer.gossip[topic.topicName] ?? [], from: peer.memberID, named: peer.shownName)
        }
    }

    func note(_ level: PeerNoteLevel, _ text: String) {
        switch level {
        case .info: node.report(.note(.info, "peers: \(text)"))
        case .warning: node.report(.note(.warning, "peers: \(text)"))
        case .error: node.report(.note(.error, "peers: \(text)"))
        }
    }

    func report(_ event: NodeLogEvent) { node.report(event) }

    func lookup() -> ClusterDescription {
        var cluster = ClusterDescription(
            clusterID: node.clusterID, members: memberList.withLock { $0 }, version: ProductVersion.moonraft)
        // A leader that has conceded admits nobody, and must not prevent the force that ends its concession.
        cluster.hasLeader = node.status.hasLeader && node.status.serving != .otherLineage
        return cluster
    }

    func received(_ request: JoinRequest) { node.received(request) }
}

extension NodeOptions {
    /// Lets a joining member ask the other members of its initial cluster.
    mutating func askOthers(_ settings: NodeConfiguration, tls: PeerTLS, logger: Logger) {
        let identity = PeerIdentity(settings)
        let configuration = PeerConfiguration(settings, tls)
        let urls = initialMembers.filter { $0.name != name }.flatMap(\.peerURLs)
        lookup = {
            let found = try SignalWaiter.exitingOnStop(logger) {
                try lookupCluster(at: urls, identity: identity, configuration: configuration)
            }
            return (found.clusterID, found.members, found.incarnations)
        }
    }
}

extension PeerConfiguration {
    init(_ settings: NodeConfiguration, _ tls: PeerTLS) {
        self.init()
        makeSecurity = tls.secure
        versionPage = ProductVersion.json
        let peers = settings.peers
        connectTimeout = TimeAmount(peers.dialTimeout)
        snapshotBytesPerSecond = peers.snapshotRate
        maxSnapshotBytes = UInt64(settings.storage.mapBytes)
        // An append holds entries of up to 1 MiB in total, or one larger entry. The same applies to a forwarded
        // batch.
        maxFrameBytes = max(maxFrameBytes, settings.limits.maxRequestBytes * 2 + (8 << 20))
    }
}

extension PeerIdentity {
    init(_ settings: NodeConfiguration) {
        self.init(
            clusterID: 0, memberID: 0, name: settings.member.name,
            peerURLs: settings.peers.advertise.map(\.description),
            productVersion: ProductVersion.moonraft,
            clusterToken: settings.cluster.initialToken)
    }
}
