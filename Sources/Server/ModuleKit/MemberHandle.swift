import Logging
import MoonraftAPI
import MoonraftBase
import MoonraftNode
import MoonraftPeering
import MoonraftPluginHost
import MoonraftReplica
import MoonraftSettings
import MoonraftStateMachine
import MoonraftTLS
import MoonraftThreads
import NIOCore
import Synchronization

/// What a module gets of its member: the abilities of Abilities.swift, and the parts of the process. Any thread may use it.
package final class MemberHandle: Sendable {
    package let status: MemberStatus
    package let store: MemberStore
    package let records: MemberRecords
    package let events: MemberEvents
    package let log: MemberLog
    package let snapshots: MemberSnapshots
    /// The settings in use: `settings.configuration[MySection()]`. The live ones change while the member runs.
    package let settings: MemberSettings
    package let metrics: MetricsCollector
    /// The host of the Lua plugins.
    package let plugins: PolicyEngine?
    /// Whether all members run the same plugins.
    package let pluginAgreement: PluginAgreement
    package let passwords: PasswordThread
    package let peers: any Peers
    /// It can block, so an event loop uses ``events`` instead.
    package let logger: Logger
    package let loggedProblems: LoggedProblems
    package let files: LoadedFiles
    /// The checks that all modules offer.
    package let checks: [Topic]
    private let node: Node
    let queries = QueryRouter()
    let subscriptions = Mutex<[Subscription]>([])

    package init(
        settings: MemberSettings, api: SharedServices, peers: any Peers, logger: Logger,
        loggedProblems: LoggedProblems = LoggedProblems(), files: LoadedFiles = LoadedFiles(), checks: [Topic] = []
    ) {
        node = api.node
        status = MemberStatus(node)
        store = MemberStore(node: node, rangeThread: api.rangeThread)
        records = MemberRecords(node: node)
        events = MemberEvents(node: node)
        log = MemberLog(node: node)
        snapshots = MemberSnapshots(node: node)
        metrics = api.metrics
        plugins = api.policy
        pluginAgreement = api.pluginAgreement
        passwords = api.passwords
        self.settings = settings
        self.peers = peers
        self.logger = logger
        self.loggedProblems = loggedProblems
        self.files = files
        self.checks = checks
    }

    /// Calls `body` with the events of the bus from now on, on a thread of its own.
    ///
    /// The queue is bounded, so `body` delays nobody else. If a delivery `hasOverflowed`, read the state again.
    ///
    /// - Parameters:
    ///   - name: for the thread; at most 15 bytes.
    ///   - includesData: whether it also gets the changes of keys and leases, which come with every write.
    ///   - includesLog: whether it also gets what the member reports to its operator. It then lasts until the node has stopped.
    package func subscribe(
        as name: String, includesData: Bool = false, includesLog: Bool = false,
        _ body: @escaping @Sendable (EventDelivery) -> Void
    ) {
        let subscription = Subscription(name, node, includesData: includesData, includesLog: includesLog, body)
        subscriptions.withLock { $0.append(subscription) }
    }

    /// Asks this member and all others, for a client's request.
    ///
    /// - Parameter body: called once on the loop of `request`, after a few seconds at most. This member comes first.
    package func ask<Question, Response>(
        _ query: MemberQuery<Question, Response>, _ question: Question, for request: Request, asksOthers: Bool = true,
        _ body: @escaping ([MemberResponse<Response>]) -> Void
    ) {
        let loop = request.context.loop
        let encoded = query.encode(question)
        let others = (asksOthers ? peers.queryAll(encoded) : nil) ?? loop.eventLoop.makeSucceededFuture([])
        queries.respond(to: encoded, on: loop.eventLoop).and(others).assumeIsolated().whenSuccess {
            [node] own, others in
            let own = PeerQueryResponse(
                member: .init(id: node.memberID, name: node.options.name), result: .success(own))
            loop.batch { body(([own] + others).map(MemberResponse.init)) }
        }
    }
}

/// What the member has read from the files that its settings name.
package final class LoadedFiles: Sendable {
    package let clientTLS: TLSCredentials?
    package let peerTLS: TLSCredentials?
    /// How the file of users differs from the cluster's users, as a sentence.
    package let usersDifference = Mutex<String?>(nil)
    package let problems = Mutex(Set<InputProblem>())
    /// The part of the data directory that has gone while the member runs.
    package let missingData = Mutex<String?>(nil)

    package init(clientTLS: TLSCredentials? = nil, peerTLS: TLSCredentials? = nil) {
        self.clientTLS = clientTLS
        self.peerTLS = peerTLS
    }
}

/// The other members, as this one knows them even without a leader.
package protocol Peers: Sendable {
    /// This member is among them.
    var members: [Member] { get }
    /// What this member tells the others about its data.
    var peerInfo: PeerInfo { get }
    /// The state of each connection.
    var counters: [PeerCounters] { get }
    /// Nil while there is no transport. `MemberHandle.ask` is usually more convenient.
    func queryAll(_ query: [UInt8]) -> EventLoopFuture<[PeerQueryResponse]>?
}

/// A queue on the bus, and the thread that hands its events to a module.
final class Subscription: Sendable {
    private static let maxEvents = 4096
    private static let maxBytes = 16 << 20

    private enum Signal { case events, stop }

    let includesLog: Bool
    private let bus: EventBus
    private let subscriber: EventSubscriber
    private let signals = Mailbox<Signal>(capacity: 1)
    private let thread: OwnedThread

    init(
        _ name: String, _ node: Node, includesData: Bool, includesLog: Bool,
        _ body: @escaping @Sendable (EventDelivery) -> Void
    ) {
        self.includesLog = includesLog
        bus = node.bus
        subscriber = EventSubscriber(
            maxEvents: Self.maxEvents, maxBytes: Self.maxBytes, startRevision: node.store.currentRevision,
            isActive: true, includesData: includesData, includesLog: includesLog
        ) { [signals] in signals.post(.events) }
        thread = OwnedThread(name: name) { [signals, subscriber] in
            var taken: [Signal] = []
            while !taken.contains(.stop) {
                if !taken.isEmpty { body(subscriber.take()) }
                taken.removeAll()
                signals.take(into: &taken, deadline: .distantFuture)
            }
            if includesLog { body(subscriber.take()) }
        }
        bus.add(subscriber)
    }

    /// A subscriber that hangs is left behind, so it cannot keep the member from stopping.
    func end(by deadline: Instant) {
        bus.remove(subscriber)
        signals.post(.stop)
        _ = thread.join { Instant.now > deadline }
    }
}
