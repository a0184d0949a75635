import NIOCore

/// The limits of a client connection.
package struct RPCClientConfiguration: Sendable {
    package var connectTimeout = TimeAmount.seconds(5)
    /// Largest response message in bytes. etcd's own client accepts 2^31−1.
    package var maxReceiveMessageBytes = Int(Int32.max)
    /// Receive windows in bytes. They also limit the memory for a stream that is not read.
    package var streamWindowBytes = 4 << 20
    package var connectionWindowBytes = 16 << 20
    package var maxHeaderListBytes = 64 << 10
    /// The client pings after this time without input while it has open calls; nil disables pings. etcd rejects
    /// intervals below 5 s.
    package var keepaliveInterval: TimeAmount? = nil
    package var keepaliveTimeout = TimeAmount.seconds(20)
    /// Sent as `user-agent`.
    package var userAgent = "moonraft-rpc"

    package init() {}
}
