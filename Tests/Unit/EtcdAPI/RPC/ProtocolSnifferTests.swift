import NIOCore
import NIOEmbedded
import Testing

@testable import MoonraftRPC

@Suite struct ProtocolSnifferTests {
    /// If the first response cannot be written, NIO reads the rest of the input before that write returns. The sniffer
    /// once built a second pipeline then, which stopped the process.
    @Test func bytesThatArriveDuringTheFirstResponseDoNotBuildASecondPipeline() throws {
        let channel = EmbeddedChannel()
        let loop = ServerLoop(eventLoop: channel.eventLoop, index: 0, configuration: RPCServerConfiguration())
        var paths: [String] = []
        let sniffer = ProtocolSniffer(
            loop: loop, sessions: .init(routes: RouteTable([])),
            http: { request, _, responder in
                paths.append(request.uri)
                if paths.count == 1 { channel.pipeline.fireChannelRead(ByteBuffer(string: "GET /b HTTP/1.1\r\n\r\n")) }
                responder.respond(200)
            }, client: AcceptedClient(channel, loop, isSecure: false))
        try channel.pipeline.syncOperations.addHandler(sniffer)
        try channel.writeInbound(ByteBuffer(string: "GET /a HTTP/1.1\r\n\r\n"))
        try channel.writeInbound(ByteBuffer(string: "GET /c HTTP/1.1\r\n\r\n"))
        #expect(paths == ["/a", "/b", "/c"])
        _ = try channel.finish()
    }
}
