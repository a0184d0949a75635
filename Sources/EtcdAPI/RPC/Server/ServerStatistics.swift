import NIOCore

/// Counters of one event loop since it started. Read them on that loop, or with `RPCServer.statistics`.
package struct ServerStatistics: Sendable {
    /// Bytes read from and written to sockets.
    package var bytesIn: UInt64 = 0
    package var bytesOut: UInt64 = 0
    /// Bytes of gRPC messages, decompressed and without their prefix.
    package var messageBytesIn: UInt64 = 0
    package var messageBytesOut: UInt64 = 0
    package var connectionsAccepted: UInt64 = 0
    package var connectionsOpen: Int = 0
    package var streamsOpen: Int = 0
    /// Connections that were refused, or ended because they exceeded a limit, by ``ConnectionRefusal``.
    package var rejections = [UInt64](repeating: 0, count: ConnectionRefusal.allCases.count)
    /// Requests that named no known method.
    package var unknownMethods: UInt64 = 0
    /// Calls begun, by method number.
    package var started: [UInt64]
    /// Calls ended, at `method * 17 + code`.
    package var handled: [UInt64]
    /// Calls that a plugin has rejected with a code that etcd uses for its own faults, by method number. They are not in
    /// `handled`, because alerts for etcd would take a working policy for a failing cluster.
    package var rejectedByPolicy: [UInt64]
    /// Messages received and sent, by method number.
    package var messagesReceived: [UInt64]
    package var messagesSent: [UInt64]
    package var durations: CallDurations

    init(methodCount: Int) {
        started = Array(repeating: 0, count: methodCount)
        handled = Array(repeating: 0, count: methodCount * 17)
        rejectedByPolicy = Array(repeating: 0, count: methodCount)
        messagesReceived = Array(repeating: 0, count: methodCount)
        messagesSent = Array(repeating: 0, count: methodCount)
        durations = CallDurations(methodCount: methodCount)
    }

    /// Sums the counters of two loops.
    package mutating func add(_ other: ServerStatistics) {
        bytesIn &+= other.bytesIn
        bytesOut &+= other.bytesOut
        messageBytesIn &+= other.messageBytesIn
        messageBytesOut &+= other.messageBytesOut
        connectionsAccepted &+= other.connectionsAccepted
        connectionsOpen += other.connectionsOpen
        streamsOpen += other.streamsOpen
        Self.add(&rejections, other.rejections)
        unknownMethods &+= other.unknownMethods
        Self.add(&started, other.started)
        Self.add(&handled, other.handled)
        Self.add(&rejectedByPolicy, other.rejectedByPolicy)
        Self.add(&messagesReceived, other.messagesReceived)
        Self.add(&messagesSent, other.messagesSent)
        durations.add(other.durations)
    }

    private static func add(_ sums: inout [UInt64], _ values: [UInt64]) {
        while sums.count < values.count { sums.append(0) }
        for (index, value) in values.enumerated() { sums[index] &+= value }
    }
}

/// An open connection, as an operator sees it.
package struct ConnectionSummary: Sendable {
    package let id: UInt64
    package let peer: PeerAddress
    /// The user of its latest call.
    package let user: String?
    package let acceptedAt: NIODeadline
    package let lastReadAt: NIODeadline
    package let openCalls: Int

    /// Short enough to type. It is random, so an id from another member or from before a restart names nothing.
    package static func makeID() -> UInt64 { .random(in: 1 << 44..<1 << 48) }
}
