import MoonraftDNS
import NIOCore
import NIOPosix

/// A peer URL with the addresses of its host.
struct ResolvedPeer: Sendable {
    let endpoint: PeerEndpoint
    let addresses: [SocketAddress]
}

func resolvePeer(_ url: String, with resolver: HostResolver, loop: any EventLoop) -> EventLoopFuture<ResolvedPeer> {
    guard let endpoint = PeerEndpoint(url: url) else {
        return loop.makeFailedFuture(InvalidPeerURL(url: url))
    }
    return resolver.resolve(endpoint.host, port: endpoint.port, on: loop).map {
        ResolvedPeer(endpoint: endpoint, addresses: $0)
    }
}

/// Dials one URL. The future belongs to `loop` and succeeds with a connection that has no owner yet.
/// Call it on the event loop of `peer`.
func dialPeer(
    _ peer: EventLoopFuture<ResolvedPeer>, configuration: PeerConfiguration
) -> EventLoopFuture<PeerConnection>.Isolated {
    peer.flatMap { [loop = peer.eventLoop] in connect(to: $0, loop: loop, configuration: configuration) }
        .assumeIsolated()
        .flatMapThrowing { try $0.pipeline.syncOperations.handler(type: PeerConnection.self) }
}

private func connect(
    to peer: ResolvedPeer, loop: any EventLoop, configuration: PeerConfiguration
) -> EventLoopFuture<any Channel> {
    let endpoint = peer.endpoint
    return ClientBootstrap(group: loop)
        .connectTimeout(configuration.connectTimeout)
        .channelOption(.tcpOption(.tcp_nodelay), value: 1)
        .channelOption(.writeBufferWaterMark, value: configuration.waterMark)
        .channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                let pipeline = channel.pipeline.syncOperations
                if endpoint.isSecure {
                    guard let make = configuration.makeSecurity else { throw MissingSecurityError() }
                    try pipeline.addHandlers(make(channel, .dialling(host: endpoint.host)).handlers)
                }
                try pipeline.addHandler(
                    PeerConnection(owner: nil, maxFrameBytes: configuration.maxHandshakeBytes))
            }
        }
        .connect(host: endpoint.host, port: endpoint.port, at: peer.addresses, on: loop)

}

/// A member's URL that cannot be dialled.
struct InvalidPeerURL: Error, CustomStringConvertible {
    let url: String
    var description: String { "\"\(url)\" is not of the form http://HOST:PORT or https://HOST:PORT" }
}

extension PeerConfiguration {
    var waterMark: ChannelOptions.Types.WriteBufferWaterMark {
        .init(low: max(1, writeHighWaterBytes / 4), high: max(2, writeHighWaterBytes))
    }
}

// The order in which the URLs of a peer are dialled.

/// The URLs of one peer, and which of them to dial next. A failed attempt moves on to the next URL, so a link that is
/// lost begins with the URL that worked.
struct PeerURLs {
    /// The URLs that the peer advertised itself, if they are new, then those of the membership.
    private(set) var all: [String]
    /// Only the URLs of the membership.
    private var ofMember: [String]
    private var place = 0

    init(_ ofMember: [String]) {
        all = ofMember
        self.ofMember = ofMember
    }

    /// The URL to dial; nil if there is none.
    var next: String? { place < all.count ? all[place] : nil }

    mutating func failed() { place = place + 1 < all.count ? place + 1 : 0 }

    /// Adopts the URLs of the membership, from the next attempt on. A change of other members changes nothing here.
    mutating func update(_ ofMember: [String]) {
        guard self.ofMember != ofMember else { return }
        self.ofMember = ofMember
        all = ofMember
        place = 0
    }

    /// Adopts the URLs that the peer gave in its Hello. This member may have been offline when they changed, and needs
    /// a connection to the peer to learn about it.
    mutating func heard(_ receivedHello: [String]) {
        guard !receivedHello.allSatisfy(all.contains) else { return }
        all = receivedHello + ofMember.filter { !receivedHello.contains($0) }
        place = 0
    }
}
