// The limits and timeouts of the peer transport, and what happens when they are reached.

import MoonraftDNS
import MoonraftReplica
import MoonraftThreads
import NIOCore

/// The limits of a `PeerTransport`.
package struct PeerConfiguration: Sendable {
    /// Largest frame (kind and payload) in bytes. It must hold the largest message: an append with
    /// `maxEntriesBytesPerMessage` and one entry of `maxEntryBytes`, or a batch of proposals. A larger received
    /// frame closes the connection. A larger message is not sent and counts as failed.
    package var maxFrameBytes = 64 << 20
    /// Largest frame before the handshake is complete, in bytes.
    package var maxHandshakeBytes = 256 << 10

    /// Longest time from accepting or connecting until the end of the handshake. After that the connection is
    /// closed.
    package var handshakeTimeout = TimeAmount.seconds(5)
    /// Longest time for a connection to a known address. The lookup of a host name has its own limit.
    package var connectTimeout = TimeAmount.seconds(3)
    /// The body of the response to `GET /version`. Health checks ask etcd's peer port for it.
    package var versionPage = "{}"
    package var names = HostResolver.Configuration()
    /// If a new member has not been reached after this time, this is reported.
    package var firstContactGrace = TimeAmount.seconds(10)
    /// The maximum number of accepted connections with an unfinished handshake. A further one closes the oldest.
    package var maxPendingHandshakes = 64

    /// The wait before a peer is dialled again. It doubles with each failure, from the first value up to the
    /// second. The attempts never end.
    package var retryMinimum = TimeAmount.milliseconds(50)
    package var retryMaximum = TimeAmount.seconds(2)

    /// The maximum number of messages that wait for a peer's socket. At either limit the newest are dropped and
    /// counted: the queued messages are a part of the log without gaps, and an append after a gap is useless to its
    /// receiver.
    package var maxQueuedMessages = 4096
    package var maxQueuedBytes = 64 << 20
    /// Messages are encoded into buffers of about this size.
    package var writeChunkBytes = 256 << 10
    /// Encoding pauses when this many encoded bytes wait for the socket.
    package var writeHighWaterBytes = 1 << 20

    /// Heartbeats, votes and responses take the control connection while more than this many bytes are queued or under
    /// way to a peer, or while a ping has waited for this long.
    package var maxBacklogBytes = 128 << 10
    package var maxBacklogTime = TimeAmount.milliseconds(100)
    /// So few bytes delay no heartbeat on any usable link. More are followed by a ping with the next sweep.
    package var negligibleBytes = 4 << 10
    /// How often the host learns that a long message is still arriving. Far below any useful election timeout.
    package var signOfLifeInterval = TimeAmount.milliseconds(20)

    /// How often the round-trip time is measured, and after how long without any input the dialling side closes the
    /// connection.
    package var pingInterval = TimeAmount.seconds(1)
    package var pingTimeout = TimeAmount.seconds(5)
    /// The time since 1970, which members compare.
    var wallTime: @Sendable () -> Duration = { timeSince1970() }
    /// The accepting side closes a connection after this time without input.
    package var idleTimeout = TimeAmount.seconds(15)
    /// A process that was heard from within this time counts as running, so another process with its id is rejected.
    /// Members ping each other every `pingInterval`.
    package var duplicateSilence = TimeAmount.seconds(3)
    /// The maximum number of peers at a time that are admitted although this member does not know them yet.
    package var maxNewcomers = 16
    /// How long a removed member stays connected, so that it can learn of its removal.
    package var removalGrace = TimeAmount.seconds(2)

    /// Longest time from dialling for a query until its response, and the largest response.
    package var queryTimeout = TimeAmount.seconds(4)
    package var maxQueryResponseBytes = 16 << 20

    package var snapshotChunkBytes = 256 << 10
    /// Highest rate of one snapshot transfer (`peers.snapshot-rate`). `SnapshotPace` lowers it or lifts it.
    package var snapshotBytesPerSecond = 1 << 40
    /// Largest frame on a snapshot connection. Senders use smaller ones.
    package var maxSnapshotFrameBytes = 4 << 20
    /// Largest accepted snapshot. The host knows the quota of its backend.
    package var maxSnapshotBytes: UInt64 = 64 << 30
    /// Reading pauses when this many received snapshot bytes wait for the disk.
    package var maxSnapshotBacklogBytes = 4 << 20
    /// The maximum number of outgoing transfers. Further ones fail at once, unless the quorum waits for
    /// them. The leader requests them again later.
    package var maxOutgoingSnapshots = 2
    /// A transfer without progress for this long is ended, on both sides.
    package var snapshotIdleTimeout = TimeAmount.seconds(30)
    /// A transfer that has been silent for this long gives way to a new one from the same member.
    package var snapshotTakeoverSilence = TimeAmount.seconds(1)
    /// The file of an interrupted transfer is removed if no other transfer begins within this time.
    package var partialSnapshotLifetime = TimeAmount.minutes(10)
    /// Longest time from the last byte sent until the receiver confirms that the file is durable.
    package var snapshotDurableTimeout = TimeAmount.minutes(2)

    /// The maximum number of log lines per minute about unknown peers (failed handshakes, foreign protocols). The next
    /// line contains the number of omitted ones.
    package var maxUnknownPeerNotesPerMinute = 20

    /// For `https://` URLs, of this member and of others.
    package var makeSecurity: MakePeerSecurity?

    package init() {}
}

// Encrypted connections. This module knows neither TLS nor certificates: the host makes the handlers and verifies the
// other side's certificate.

/// The side of a connection.
package enum PeerSide: Sendable, Equatable {
    case accepting
    /// `host` is the host in the member's URL, for which its certificate must be valid.
    case dialling(host: String)
}

/// The encryption of one connection.
package struct PeerSecurity {
    /// These sit between the socket and the frames.
    package var handlers: [any ChannelHandler]
    /// Nil if certificates need no check.
    package var certificate: PeerCertificateCheck?

    package init(handlers: [any ChannelHandler], certificate: PeerCertificateCheck? = nil) {
        self.handlers = handlers
        self.certificate = certificate
    }
}

/// Access to the certificate of the other side. Used on the event loop, after the first frame.
package struct PeerCertificateCheck {
    /// Whether the other side may come from this host or address.
    let permits: (_ host: String) -> Bool
    /// The host names in the certificate, without wildcards.
    let names: () -> [String]

    package init(permits: @escaping (_ host: String) -> Bool, names: @escaping () -> [String]) {
        self.permits = permits
        self.names = names
    }
}

/// Makes the encryption for a connection whose URL begins with `https://`.
package typealias MakePeerSecurity = @Sendable (any Channel, PeerSide) throws -> PeerSecurity

/// The event with which a handler of ``PeerSecurity`` says why it ends a connection.
package struct PeerSecurityRejection: Sendable {
    package let reason: String

    package let etcdLine: EtcdLogLine?

    package init(_ reason: String, etcdLine: EtcdLogLine? = nil) {
        self.reason = reason
        self.etcdLine = etcdLine
    }
}

/// A connection that must be encrypted, but the host has configured no encryption.
struct MissingSecurityError: Error, CustomStringConvertible {
    var description: String { "TLS is not set up" }
}
