import Glibc
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix

/// The services of one event loop. They are built on that loop, so they may capture its state.
package struct LoopServices {
    package let routes: RouteTable
    /// Handles HTTP/1 requests. Without it, such connections are closed.
    package let http: HTTPRequestHandler?

    package init(routes: RouteTable, http: HTTPRequestHandler? = nil) {
        self.routes = routes
        self.http = http
    }
}

/// Creates the handlers that precede the protocol handlers of an outgoing connection, such as a TLS handler.
package typealias TransportHandlers = @Sendable (any Channel) throws -> [any ChannelHandler]

/// A gRPC and HTTP/1 server on the event loops of one group.
///
/// To start it, call `init`, which builds the services on every loop, then `bind` once or more. To stop it, call
/// `beginDrain` and then `close`, or `drainAndClose`, which does both and waits. The group belongs to the caller.
package final class RPCServer: Sendable {
    package let loops: [ServerLoop]
    package let configuration: RPCServerConfiguration
    private let group: any EventLoopGroup
    private let listeners = NIOLockedValueBox<[any Channel]>([])
    /// The index of each event loop.
    private let indexes: [ObjectIdentifier: Int]
    let services: [NIOLoopBoundBox<ActiveServices?>]
    private let openConnections = NIOLockedValueBox(0)
    package let maxConnections: Int

    /// The services of one loop until the server closes.
    struct ActiveServices {
        let sessions: ServerConnection.Shared
        let http: HTTPRequestHandler?
    }

    /// Runs `makeServices` on every loop and waits for it. Do not call it on a loop.
    package init(
        group: any EventLoopGroup, configuration: RPCServerConfiguration = .init(),
        makeServices: @escaping @Sendable (ServerLoop) -> LoopServices
    ) throws {
        self.group = group
        self.configuration = configuration
        maxConnections =
            configuration.maxConnections ?? min(Self.descriptorLimit(), configuration.affordableConnections)
        var loops: [ServerLoop] = []
        var boxes: [NIOLoopBoundBox<ActiveServices?>] = []
        var indexes: [ObjectIdentifier: Int] = [:]
        for (index, eventLoop) in group.makeIterator().enumerated() {
            let loop = ServerLoop(eventLoop: eventLoop, index: index, configuration: configuration)
            let box = NIOLoopBoundBox<ActiveServices?>.makeEmptyBox(eventLoop: eventLoop)
            try eventLoop.submit {
                let services = makeServices(loop)
                loop.countMethods(services.routes.methodCount)
                box.value = ActiveServices(sessions: .init(routes: services.routes), http: services.http)
            }.wait()
            loops.append(loop)
            boxes.append(box)
            indexes[ObjectIdentifier(eventLoop)] = index
        }
        self.loops = loops
        self.indexes = indexes
        services = boxes
    }

    /// Listens on a TCP address and returns it. With port 0 the system chooses one. Waits.
    @discardableResult
    package func bind(
        host: String, port: Int, transport: ServerTransport? = nil
    ) throws -> SocketAddress? {
        try keep(bootstrap(transport, isTCP: true).bind(host: host, port: port).wait())
    }

    /// Listens on a Unix socket, and replaces an old socket file. Waits.
    package func bind(unixPath: String, transport: ServerTransport? = nil) throws {
        let bootstrap = bootstrap(transport, isTCP: false)
        try keep(
            bootstrap.bind(unixDomainSocketPath: unixPath, cleanupExistingSocketFile: true).wait())
    }

    /// Listens on a Unix socket that only the owner of this process can open, and replaces an unused socket file.
    /// Its clients have ``PeerAddress/isAdminSocket``. Waits.
    package func bind(adminSocket path: String) throws {
        let address = try SocketAddress(unixDomainSocketPath: path)
        var old = stat()
        if lstat(path, &old) == 0, old.st_mode & S_IFMT == S_IFSOCK, !Self.isListening(at: address) { unlink(path) }
        let descriptor = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        // The file gets the mode of the socket, so it is never open to others, whatever the umask is.
        guard descriptor >= 0, fchmod(descriptor, 0o600) == 0,
            address.withSockAddr({ Glibc.bind(descriptor, $0, socklen_t($1)) }) == 0
        else {
            let error = IOError(errnoCode: errno, reason: "bind")
            if descriptor >= 0 { Glibc.close(descriptor) }
            throw error
        }
        let transport: ServerTransport = { _, client in
            client.markAsAdminSocket()
            return []
        }
        try keep(bootstrap(transport, isTCP: false).withBoundSocket(descriptor).wait())
    }

    private static func isListening(at address: SocketAddress) -> Bool {
        let probe = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue), 0)
        defer { if probe >= 0 { Glibc.close(probe) } }
        return address.withSockAddr { Glibc.connect(probe, $0, socklen_t($1)) } == 0 || errno == EAGAIN
    }

    /// Stops listening, sends GOAWAY to every client, and asks the handler of every stream to end it. Open calls
    /// continue.
    package func beginDrain() {
        for listener in takeListeners() { listener.close(promise: nil) }
        for loop in loops { loop.eventLoop.execute { loop.beginDrain() } }
    }

    /// Stops listening, closes every connection and releases the services. Waits.
    package func close() throws {
        for listener in takeListeners() { try? listener.close().wait() }
        for (loop, box) in zip(loops, services) {
            try loop.eventLoop.submit {
                loop.closeAll()
                box.value = nil
            }.wait()
        }
    }

    /// Drains, waits until all connections have ended or `drainTimeout` has passed, then closes.
    package func drainAndClose() throws {
        beginDrain()
        let end = NIODeadline.now() + configuration.drainTimeout
        while NIODeadline.now() < end, openConnections.withLockedValue({ $0 }) > 0 {
            usleep(10_000)
        }
        try close()
    }

    /// The sum of the counters of all loops. Waits for each loop. Do not call it on a loop.
    package func statistics() throws -> ServerStatistics {
        try statistics(on: group.next()).wait()
    }

    /// The same for callers on a loop.
    package func statistics(on eventLoop: any EventLoop) -> EventLoopFuture<ServerStatistics> {
        let parts = loops.map { loop in loop.eventLoop.submit { loop.statistics } }
        return EventLoopFuture.whenAllSucceed(parts, on: eventLoop).map { parts in
            var sum = ServerStatistics(methodCount: 0)
            for part in parts { sum.add(part) }
            return sum
        }
    }

    private func takeListeners() -> [any Channel] {
        listeners.withLockedValue { listeners in
            defer { listeners = [] }
            return listeners
        }
    }

    @discardableResult
    private func keep(_ channel: any Channel) -> SocketAddress? {
        listeners.withLockedValue { $0.append(channel) }
        return channel.localAddress
    }

    private func bootstrap(_ transport: ServerTransport?, isTCP: Bool) -> ServerBootstrap {
        var bootstrap = ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: configuration.listenBacklog)
            .childChannelOption(
                .writeBufferWaterMark, value: .init(low: 128 << 10, high: 512 << 10))
        if isTCP {
            bootstrap =
                bootstrap
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
        }
        return bootstrap.childChannelInitializer { [self] channel in
            channel.eventLoop.makeCompletedFuture { try install(channel, transport) }
        }
    }

    private struct ConnectionRefused: Error {}

    private func install(_ channel: any Channel, _ transport: ServerTransport?) throws {
        let connections: Int? = openConnections.withLockedValue { count in
            guard count < maxConnections else { return nil }
            count += 1
            return count
        }
        guard let index = indexes[ObjectIdentifier(channel.eventLoop)] else {
            preconditionFailure("a connection on a loop outside the server's group")
        }
        guard let connections else {
            loops[index].refused(
                .limit, PeerAddress(channel.remoteAddress), "\(maxConnections) connections are open")
            throw ConnectionRefused()
        }
        channel.closeFuture.whenComplete { [openConnections] _ in
            openConnections.withLockedValue { $0 -= 1 }
        }
        // Without services, the server has been closed.
        guard let services = services[index].value else { throw ConnectionRefused() }
        try SocketBuffers(connections: connections, poolBytes: configuration.memory.limit).apply(to: channel)
        let pipeline = channel.pipeline.syncOperations
        let client = AcceptedClient(channel, loops[index], isSecure: transport != nil)
        let meter = ReadPacer.Meter(client.share)
        try pipeline.addHandler(ReadPacer(meter, isAtSocket: true))
        if let transport {
            try pipeline.addHandlers(transport(channel, client))
            try pipeline.addHandler(ReadPacer(meter, isAtSocket: false))
        }
        try pipeline.addHandler(
            ProtocolSniffer(loop: loops[index], sessions: services.sessions, http: services.http, client: client))
    }

    /// Raises the soft limit of open files to the hard limit. The soft limit is usually 1024, and each client connection
    /// needs one file. Go does the same, so etcd has the same limit.
    package static func raiseDescriptorLimit() {
        let files = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
        var limit = rlimit()
        guard getrlimit(files, &limit) == 0, limit.rlim_cur < limit.rlim_max else { return }
        limit.rlim_cur = limit.rlim_max
        _ = setrlimit(files, &limit)
    }

    /// The limit on open files, minus the 150 that etcd reserves for the process itself (embed/etcd.go).
    private static func descriptorLimit() -> Int {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return 874 }
        return max(64, Int(clamping: limit.rlim_cur) - 150)
    }
}
