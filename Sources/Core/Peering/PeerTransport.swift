// The interface of the peer transport, for any thread. The work is done on one event loop (PeerHub.swift).
// docs/internals/storage-format.md describes the protocol.
//
// When a process ends, its kernel closes its connections. So once the connections to and from a peer have both closed,
// a member dials each of its URLs without a backoff. If no attempt gets a welcome, it reports the peer as gone. Any
// failure counts, because a proxy or a dying process may accept a connection and then close it. A process is also gone
// when another one connects under its id.
//
// A proxy in front of a peer does not carry the connections that this peer dials. Its restart is therefore no evidence.
//
// Other work has connections of its own:
//
// - Control. While data is queued on the first connection, heartbeats, votes and responses take this one. Appends never
//   do, because their order matters.
// - Snapshot. The receiver keeps the file of an interrupted transfer, and sends the digests of its blocks, so that the
//   next sender can skip the equal ones.
// - Lookup. A member without data has no id yet, so it asks an existing member for the ids, or asks to join.
// - Query. A module asks the other members, for example to search their audit files, because a browser often reaches
//   only one of them.

import MoonraftBase
import MoonraftDisk
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix

/// Carries messages and snapshots between this member and its peers.
///
/// Every member dials every other member and sends its own messages on that connection. On accepted connections it
/// only reads. The caller owns the event loop group; the transport uses one of its loops.
package final class PeerTransport: Sendable {
    package static let protocolVersion = Hello.protocolVersion

    private let loop: any EventLoop
    private let configuration: PeerConfiguration
    /// The first task on the loop fills it.
    private let hub: NIOLoopBoundBox<PeerHub?>
    private let queues: PeerQueues
    private let disk: NIOThreadPool
    private let listeners = NIOLockedValueBox<[any Channel]>([])
    private let isClosed = NIOLockedValueBox(false)

    /// Creates `snapshotDirectory` if it is missing and removes unfinished files that no transfer can continue.
    /// Complete snapshots stay, because they belong to the host (`SnapshotFileName.durable`).
    ///
    /// - Parameter members: admits these members from the first connection. ``setMembers(_:removed:)`` dials them.
    package init(
        identity: PeerIdentity, members: [Member] = [], configuration: PeerConfiguration, snapshotDirectory: String,
        inbox: any PeerInbox, group: any EventLoopGroup
    ) throws(DiskError) {
        try prepareSnapshotDirectory(snapshotDirectory)
        queues = PeerQueues(configuration)
        disk = NIOThreadPool(numberOfThreads: 1)
        loop = group.next()
        hub = .makeEmptyBox(eventLoop: loop)
        self.configuration = configuration
        disk.start()
        loop.execute { [self] in
            let context = PeerContext(
                loop: loop, identity: identity, configuration: configuration, inbox: inbox, queues: queues, disk: disk,
                snapshotDirectory: snapshotDirectory)
            context.directory = PeerDirectory(members, removed: [])
            hub.value = PeerHub(context)
            hub.value?.start()
        }
    }

    /// Runs `body` on the event loop.
    private func withHub(_ body: @escaping @Sendable (PeerHub) -> Void) {
        loop.execute { [hub] in hub.value.map(body) }
    }

    /// Listens on each address, with encryption if `isSecure`. With port 0 the system chooses a port. Blocks, so do not
    /// call it on an event loop.
    ///
    /// - Returns: the ports, in the same order.
    @discardableResult
    package func listen(on addresses: [(host: String, port: Int, isSecure: Bool)]) throws -> [Int] {
        try addresses.map { address in
            let channel = try bootstrap(isSecure: address.isSecure)
                .bind(host: address.host, port: address.port).wait()
            listeners.withLockedValue { $0.append(channel) }
            return channel.localAddress?.port ?? address.port
        }
    }

    private func bootstrap(isSecure: Bool) -> ServerBootstrap {
        ServerBootstrap(group: loop)
            .serverChannelOption(.backlog, value: 128)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.writeBufferWaterMark, value: configuration.waterMark)
            .childChannelOption(
                .recvAllocator,
                value: AdaptiveRecvByteBufferAllocator(
                    minimum: 4 << 10, initial: 64 << 10, maximum: 1 << 20)
            )
            .childChannelInitializer { [hub] channel in
                channel.eventLoop.makeCompletedFuture { try hub.value?.accept(channel, isSecure: isSecure) }
            }
    }

    /// Sets the members, with or without this one, and the ids that were removed permanently. Dials new members.
    /// Removed ones stay connected for a short time, so that they can learn of their removal.
    package func setMembers(_ members: [Member], removed: Set<MemberID>) {
        withHub { hub in hub.setMembers(members, removed: removed) }
    }

    /// Sets the peer information that this member sends in its Hello from now on. When it stops waiting, it immediately
    /// dials the members that rejected it for that reason.
    package func sendHello(as peerInfo: PeerInfo) {
        withHub { hub in hub.sendHello(as: peerInfo) }
    }

    /// Delivers the host's decision about a Hello. Unless it is rejected, the peer may send messages.
    package func respond(handshake: UInt64, _ rejection: HandshakeRejection?) {
        withHub { hub in hub.respond(handshake, rejection) }
    }

    /// Closes the connection on which a peer sends its messages. The peer then dials again.
    package func disconnect(_ peer: MemberID) {
        withHub { hub in hub.sender(peer)?.connection?.close("it has another lineage") }
    }

    /// Sends the other members the new value of a `GossipTopic`.
    package func gossip(_ lines: [String], on topic: String) {
        withHub { hub in hub.updateIdentity { $0.gossip[topic] = lines } }
    }

    /// Sends messages, or drops them (`PeerConfiguration.maxQueuedMessages`). They stay in order, except that some may
    /// overtake a backlog (`ControlLink`). On the event loop, outside of a channel's events, it sends them at once; on
    /// other threads it wakes the event loop at most once. Only one thread at a time may call this.
    package func send(_ messages: [PeerMessage]) {
        guard !messages.isEmpty, queues.push(messages) else { return }
        if loop.inEventLoop {
            hub.value?.flushQueues()
        } else {
            withHub { hub in hub.flushQueues() }
        }
    }

    /// Streams a data file together with the leader's message. `completion` runs on the event loop. The snapshot is
    /// delivered once the file is durable on the receiver and the receiver's replica knows of it. The source is
    /// released when it has been read or the transfer has ended.
    package func sendSnapshot(
        _ message: Message, source: any ByteSource, completion: @escaping @Sendable (SnapshotOutcome) -> Void
    ) {
        let request = OutgoingSnapshot(message: message, source: source, completion: completion)
        withHub { hub in hub.sendSnapshot(request) }
    }

    /// Sets the pace of all running and later snapshot transfers.
    package func paceSnapshots(_ pace: SnapshotPace) {
        withHub { hub in hub.paceSnapshots(pace) }
    }

    /// Lets other members query this one. Their queries fail until then.
    package func serveQueries(_ handler: @escaping PeerQueryHandler) {
        withHub { hub in hub.queryHandler = handler }
    }

    /// Asks all other members at once. The future succeeds within `PeerConfiguration.queryTimeout`, with a response or a
    /// failure for each.
    package func queryAll(_ query: [UInt8]) -> EventLoopFuture<[PeerQueryResponse]> {
        loop.flatSubmit { [hub] in hub.value?.queryAll(query) ?? hub.eventLoop.makeSucceededFuture([]) }
    }

    /// The counters of all peers, sorted by id.
    package var counters: [PeerCounters] { queues.counters }

    /// Stops listening, closes all connections, fails running transfers and waits until this is done. Do not call
    /// it on an event loop. The event loop group must still be running. Later calls do nothing.
    package func close() {
        let isFirst = isClosed.withLockedValue { isClosed in
            defer { isClosed = true }
            return !isClosed
        }
        guard isFirst else { return }
        let open = listeners.withLockedValue { listeners in
            defer { listeners = [] }
            return listeners
        }
        for listener in open { try? listener.close().wait() }
        let ended = loop.makePromise(of: Void.self)
        withHub { hub in hub.close(ended) }
        // None can fail: the promise only ever succeeds, and the thread pool was started.
        try? ended.futureResult.wait()
        // A pool that shuts down does not wait for the jobs in its queue, such as the removal of a partial file.
        try? disk.runIfActive(eventLoop: loop) {}.wait()
        try? disk.syncShutdownGracefully()
    }
}
