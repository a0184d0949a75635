// A member of a shared file that has no data asks the other members of that file before it creates any. If their cluster
// exists, it waits until an operator has added it, and joins. So its list need not equal the cluster's, and the member can be
// started before or after `moonctl member replace`. A member that is started with etcd's flags does neither, as in etcd.

import Logging
import MoonraftBase
import MoonraftDisk
import MoonraftNode
import MoonraftPeering
import MoonraftReplica
import MoonraftSettings
import MoonraftStateMachine
import MoonraftThreads
import NIOCore
import NIOPosix

/// Finds out whether a member without data bootstraps its cluster or joins it.
struct JoinWait {
    private enum Decision {
        /// With the data directory as it is. If that is empty, the member bootstraps the cluster.
        case start
        case join(FormedPlace)
        case wait(reason: String)
    }

    private static let pause = Duration.milliseconds(500)
    /// How often the log repeats why this process waits.
    private static let reminderInterval = Duration.seconds(30)

    private let loaded: LoadedConfiguration
    private let options: NodeOptions
    private let logger: Logger
    /// False for good once anything shows that the cluster exists.
    private var mayBootstrap: Bool

    /// Nil if this member has nothing to ask.
    init?(_ loaded: LoadedConfiguration, _ logger: Logger) {
        let settings = loaded.configuration
        guard loaded.memberNames.count > 1, settings.wantedMembers == nil,
            !DataDirectory.hasData(settings.member.dataDirectory, disk: PosixDisk())
        else { return nil }
        self.loaded = loaded
        self.logger = logger
        options = NodeOptions(settings)
        mayBootstrap = !options.joinsExisting
    }

    /// Blocks until the data directory may be opened.
    ///
    /// - Parameter waits: called when the wait begins, so the service manager does not wait too.
    /// - Returns: nil if a signal asks the process to stop.
    mutating func run(_ signals: SignalWaiter, waits: () -> Void) throws
        -> (loaded: LoadedConfiguration, formed: FormedPlace?)?
    {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        defer { try? group.syncShutdownGracefully() }
        // The member reports the problems of these files when it starts.
        let tls = try PeerTLS(loaded, logger: nil)
        defer { tls.stop() }
        let requester = JoinRequester(PeerConfiguration(loaded.configuration, tls), loop: group.next())
        var identity = PeerIdentity(loaded.configuration)
        // The others do not know this host yet. In a join request without an id, its own certificate is enough.
        identity.asksToJoin = true
        let urls = options.initialMembers.filter { $0.name != options.name }.flatMap(\.peerURLs)
        var reported: (reason: String, at: Instant)?
        repeat {
            let pending = requester.ask(urls, as: identity)
            let responses = try SignalWaiter.exitingOnStop(logger, { try pending.wait() })
            switch decideByRestoredData() ?? decide(responses) {
            case .start: return (loaded, nil)
            case .join(let place):
                logger.info("joining the cluster, which has added this member")
                return (loaded, place)
            case .wait(let reason):
                mayBootstrap = false
                if reported == nil { waits() }
                if let reported, reported.reason == reason, Instant.now - reported.at < Self.reminderInterval { break }
                logger.warning("waiting to join", metadata: ["reason": "\(reason)"])
                reported = (reason, .now)
            }
        } while !signals.isAskedToStop(within: Self.pause)
        return nil
    }

    /// Nil unless data has appeared during the wait.
    private func decideByRestoredData() -> Decision? {
        let root = loaded.configuration.member.dataDirectory
        guard DataDirectory.hasData(root, disk: PosixDisk()) else { return nil }
        do {
            // This fails until the restore is complete.
            try DataDirectory(root: root, disk: PosixDisk()).close()
        } catch {
            return .wait(reason: "the data directory has got data, but cannot be opened yet: \(error)")
        }
        logger.info("the data directory has got data, so this member starts with it")
        return .start
    }

    /// An initial member has a name from the beginning, and an added one has none. Both get client URLs when they first run.
    private func decide(_ responses: [String: Formation.Response]) -> Decision {
        var clusters: [(id: UInt64, members: [Member], own: Member?)] = []
        var failures: [String] = []
        for (url, response) in responses.sorted(by: { $0.key < $1.key }) {
            switch response {
            case .member(let id, let members, _, _): clusters.append((id, members, options.ownMember(among: members)))
            case .failed(let error): failures.append("\(url): \(error)")
            case .empty, .removed: failures.append("\(url): it is not a member yet")
            }
        }
        // A member that lags may not know yet that an id has been used.
        let used = clusters.compactMap(\.own).filter { !$0.clientURLs.isEmpty }.map(\.id)
        for cluster in clusters {
            guard let own = cluster.own, !used.contains(own.id), own.name.isEmpty || !mayBootstrap else { continue }
            return .join(.learner(clusterID: cluster.id, memberID: own.id, members: cluster.members))
        }
        let arguments = "\(options.name) --peer-urls=\(options.ownPeerURLs.joined(separator: ","))"
        if let id = used.first {
            return .wait(
                reason: "member \(id) has run at this address with another data directory, and this one is empty. If "
                    + "that directory is lost, run `moonctl member replace \(id) \(arguments) --yes`")
        }
        if let cluster = clusters.first(where: { $0.own == nil }) {
            return .wait(
                reason: "cluster \(cluster.id.hexadecimal) has not added this member. Run `moonctl member replace OLD "
                    + "\(arguments) --yes`, or `moonctl member add \(arguments) --promote`")
        }
        if mayBootstrap { return .start }
        return .wait(
            reason:
                "the cluster exists, but no member responds (\(failures.joined(separator: "; "))). If all have lost "
                + "their data, stop them and restore a backup. To begin an empty cluster instead, start them again "
                + "with cluster.initial-state = \"new\"")
    }
}

// Asks the peers that the settings name what they know. A sole voter dials nobody, so it would not notice that its data
// directory is an old copy, or that its cluster runs beside another lineage.

/// Used by the main thread. The responses reach the replica like Hello messages.
final class PeerSurvey {
    /// A third of the time for which the replica remembers another lineage.
    private static let interval: Duration = .seconds(3)

    private let node: Node
    private let peers: PeerWiring
    private let requester: JoinRequester
    private let identity: PeerIdentity
    private var nextRound: Instant = .distantPast

    init(_ node: Node, _ settings: NodeConfiguration, tls: PeerTLS, peers: PeerWiring) {
        self.peers = peers
        self.node = node
        requester = JoinRequester(PeerConfiguration(settings, tls), loop: peers.loop)
        var identity = PeerIdentity(settings)
        // A waiting process knows no hosts. In a join request without an id, this member's own certificate is enough.
        identity.asksToJoin = settings.wantedMembers != nil
        self.identity = identity
    }

    /// Asks before a sole voter elects itself. Waits for `peers.dial-timeout` at most; a silent peer is no obstacle.
    func askBeforeServing(_ settings: NodeConfiguration) throws {
        if node.isSoleVoter { try ask(settings, includesSpares: true).wait() }
    }

    /// Asks again while this member has conceded, is alone, or belongs to a forced cluster. The members that a force has
    /// dropped may have gone on, and removed this one. Does not wait.
    func repeatIfNeeded(_ settings: NodeConfiguration) {
        let hasConceded = node.status.serving == .otherLineage
        guard hasConceded || peers.lineage?.cause == .force || node.status.isSoleVoter.load(ordering: .relaxed),
            Instant.now >= nextRound
        else { return }
        // This member dials its own peers anyway.
        _ = ask(settings, includesSpares: hasConceded, except: peers.lookup().members.flatMap(\.peerURLs))
    }

    private func ask(_ settings: NodeConfiguration, includesSpares: Bool, except members: [String] = [])
        -> EventLoopFuture<Void>
    {
        nextRound = Instant.now + Self.interval
        let wanted = settings.wantedMembers
        let named = wanted?.entries.flatMap(\.peerURLs) ?? node.options.initialMembers.flatMap(\.peerURLs)
        let spares = includesSpares ? wanted?.spares.flatMap(\.peerURLs) ?? [] : []
        let own = identity.peerURLs + node.options.ownPeerURLs
        let urls = Set(named + spares).subtracting(own + members).sorted()
        return requester.survey(urls, as: identity, member: peers.memberIdentity(settings)).map { [node] hellos in
            for hello in hellos { node.receivedHello(hello) }
        }
    }
}
