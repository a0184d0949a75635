// The settings that limit requests and connections.

extension Setting {
    static let limits: [Setting] = [
        .size(
            "limits.max-request-bytes", \.limits.maximumRequestBytes, in: (1 << 10)...(512 << 20),
            flag: "max-request-bytes",
            """
            Largest request that changes something, as it goes into the log. Large requests delay all others. A member whose \
            storage.wal-segment-size is too small for what another let in stops: raise that on every member first.
            """),
        .integer(
            "limits.max-txn-ops", \.limits.maximumTransactionOperations, in: 1...1_000_000, unit: "operations",
            flag: "max-txn-ops",
            """
            Most compares, and most operations of one branch, in a transaction. A transaction is applied at one go.
            """),
        .size(
            "limits.max-response-bytes", \.limits.maximumResponseBytes, in: (1 << 20)...Int(Int32.max),
            """
            Largest reply. The default is the most that gRPC carries; ranges without a limit are built in memory.
            """),
        .integer(
            "limits.range-chunk-keys", \.limits.rangeChunkKeys, in: 16...1_000_000, unit: "keys",
            """
            Keys a range reads before it lets a waiting write go first. The result is that of one revision all the same.
            """),
        .integer(
            "limits.replica-mailbox", \.limits.replicaMailbox, in: 64...10_000_000, unit: "messages",
            """
            Messages that may wait for the replica. Beyond it requests are refused as "too many requests".
            """),
        .integer(
            "limits.pending-proposals", \.limits.pendingProposals, in: 16...10_000_000, unit: "entries",
            """
            Requests that may wait for their entry, for a leader or for its answer. Beyond it they are refused as "too many \
            requests".
            """),
        .integer(
            "limits.event-bus-queue", \.limits.eventBusQueue, in: 16...10_000_000, unit: "events",
            """
            Events that may wait for one subscriber. Beyond it the subscriber gets a gap marker and reads history instead.
            """),
        .integer(
            "limits.connections", \.limits.connections, in: 0...10_000_000, unit: "connections",
            """
            Client connections at one time. 0 means the process's limit of open files less 150, which the node keeps \
            for its own files.
            """),
    ]

    static let transport: [Setting] = [
        .integer(
            "transport.event-loops", \.transport.eventLoops, in: 0...64, unit: "threads",
            """
            Threads that serve connections. 0 means one fewer than there are cores, at least one and at most four.
            """),
        .integer(
            "transport.max-concurrent-streams", \.transport.connection.maximumConcurrentStreams,
            in: 1...Int(UInt32.max),
            unit: "streams", flag: "max-concurrent-streams",
            """
            Calls that may be open on one connection. etcd allows any number; this bounds the memory one client can take.
            """),
        .size(
            "transport.stream-window", \.transport.connection.streamWindowBytes, in: 65_535...(1 << 30),
            """
            Request bytes a client may send on one call ahead of the node's reading.
            """),
        .size(
            "transport.connection-window", \.transport.connection.connectionWindowBytes, in: 65_535...(1 << 30),
            """
            Request bytes a client may send on one connection ahead of the node's reading; at least transport.stream-window.
            """),
        .size(
            "transport.unread-bytes", \.transport.connection.unreadBytes, in: (1 << 20)...(16 << 30),
            """
            Reply bytes that one connection may leave unread. Large reads wait while half of it is used; beyond it, other \
            replies of 4 KiB and more are refused until the client reads.
            """),
        .size(
            "transport.header-list-size", \.transport.connection.headerListBytes, in: (4 << 10)...(16 << 20),
            """
            Headers of one request, decoded. Room for large tokens, none for a compression bomb.
            """),
        .integer(
            "transport.stream-reset-burst", \.transport.connection.streamResetBurst, in: 1...1_000_000, unit: "resets",
            """
            Calls that a client may cancel at once, within 100 ms and before any answer. Calls that were answered or had \
            to wait do not count. A connection that goes beyond is closed (HTTP/2 rapid reset).
            """),
        .integer(
            "transport.stream-reset-rate", \.transport.connection.streamResetsPerSecond, in: 1...1_000_000,
            unit: "resets per second",
            """
            Rate at which such cancellations are allowed again. A connection saves up to a minute of it.
            """),
        .integer(
            "transport.control-frame-burst", \.transport.connection.controlFrameBurst, in: 16...1_000_000,
            unit: "frames",
            """
            PING, SETTINGS, PRIORITY, WINDOW_UPDATE and empty or tiny DATA frames taken at once. A connection that goes beyond is closed (floods).
            """),
        .integer(
            "transport.control-frame-rate", \.transport.connection.controlFramesPerSecond, in: 1...1_000_000,
            unit: "frames per second",
            """
            Rate at which the burst of transport.control-frame-burst becomes available again.
            """),
        .duration(
            "transport.handshake-timeout", \.transport.connection.handshakeTimeout,
            in: .milliseconds(100)...(.seconds(600)),
            """
            Time in which a new connection must say whether it speaks HTTP/2 or HTTP/1.1.
            """),
        .duration(
            "transport.request-timeout", \.transport.connection.requestTimeout,
            in: .milliseconds(100)...(.seconds(3600)),
            """
            Time in which the whole of a request must arrive once it has begun.
            """),
        .duration(
            "transport.idle-timeout", \.transport.connection.idleTimeout, in: .zero...(.seconds(86_400)),
            """
            Time without any call after which a connection is asked to go away. 0s means never, as in etcd.
            """),
        .duration(
            "transport.drain-timeout", \.transport.connection.drainTimeout, in: .zero...(.seconds(600)),
            """
            Time that open calls have to end when the node stops.
            """),
    ]

    static let keepalive: [Setting] = [
        .duration(
            "keepalive.min-time", \.keepalive.minimumTime, in: .zero...(.seconds(86_400)),
            flag: "grpc-keepalive-min-time",
            """
            Shortest time between two pings of a client. One that pings more often is sent away with "too_many_pings".
            """),
        .duration(
            "keepalive.interval", \.keepalive.interval, in: .zero...(.seconds(604_800)),
            flag: "grpc-keepalive-interval",
            """
            Time without activity after which the node pings a client, to find dead connections. 0s means never.
            """),
        .duration(
            "keepalive.timeout", \.keepalive.timeout, in: .zero...(.seconds(86_400)), flag: "grpc-keepalive-timeout",
            """
            Time a client has to answer a ping before its connection is closed. 0s means that it is not closed.
            """),
    ]
}
