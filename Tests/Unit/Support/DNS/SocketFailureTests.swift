import MoonraftDNS
import NIOCore
import NIOPosix
import Testing

@Suite struct SocketFailureTests {
    /// Nothing listens on port 1.
    private func failure(host: String, addresses: [String]) async throws -> String? {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let targets = try addresses.map { try SocketAddress(ipAddress: $0, port: 1) }
        let connection = ClientBootstrap(group: loop).connect(host: host, port: 1, at: targets, on: loop)
        return await #expect(throws: SocketFailure.self) { try await connection.get() }?.description
    }

    @Test func aHostNameIsReportedWithEachOfItsAddresses() async throws {
        let text = try await failure(host: "peer.test", addresses: ["127.0.0.1", "127.0.0.2"])
        #expect(text == "Connection refused at 127.0.0.1, Connection refused at 127.0.0.2")
    }

    @Test func onlyAClosedConnectionIsCalledClosed() {
        #expect(SocketFailure(ChannelError.ioOnClosedChannel).description == "the connection was closed")
        #expect(SocketFailure(ChannelError.writeMessageTooLarge).description == "\(ChannelError.writeMessageTooLarge)")
    }

    @Test func anAddressIsNotRepeated() async throws {
        #expect(try await failure(host: "127.0.0.1", addresses: ["127.0.0.1"]) == "Connection refused")
    }
}
