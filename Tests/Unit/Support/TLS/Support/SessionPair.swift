import NIOCore

@testable import MoonraftTLS

/// A client and a server session that exchange bytes in memory.
struct SessionPair {
    let client: TLSSession
    let server: TLSSession
    /// The longest chunk of bytes that is passed on at once.
    var chunkBytes = Int.max

    init(_ client: TLSContext.Options, _ server: TLSContext.Options, host: String? = "node.test") throws {
        try self.init(TLSContext(client), TLSContext(server), host: host)
    }

    init(_ client: TLSContext, _ server: TLSContext, host: String? = "node.test") throws {
        struct NoSession: Error {}
        guard let client = TLSSession(client, host: host), let server = TLSSession(server) else { throw NoSession() }
        self.client = client
        self.server = server
    }

    struct Outcome {
        var client = TLSSession.Status.wantsInput
        var server = TLSSession.Status.wantsInput
        var isComplete: Bool { client == .done && server == .done }
    }

    /// Runs the handshake until nobody has anything to say.
    func handshake() -> Outcome {
        var outcome = Outcome()
        var toServer = ByteBuffer()
        var toClient = ByteBuffer()
        var nothing = ByteBuffer()
        outcome.client = client.handshake(&nothing)
        while true {
            if var output = client.takeOutput() { toServer.writeBuffer(&output) }
            if var output = server.takeOutput() { toClient.writeBuffer(&output) }
            if toServer.readableBytes == 0, toClient.readableBytes == 0 { return outcome }
            pass(&toServer, to: server, &outcome.server)
            pass(&toClient, to: client, &outcome.client)
        }
    }

    /// Passes the next chunk. After its handshake a session reads tickets and alerts as data.
    private func pass(_ bytes: inout ByteBuffer, to session: TLSSession, _ status: inout TLSSession.Status) {
        guard var chunk = bytes.readSlice(length: min(chunkBytes, bytes.readableBytes)), chunk.readableBytes > 0 else {
            return
        }
        if status == .wantsInput { status = session.handshake(&chunk) }
        if status == .done, chunk.readableBytes > 0 {
            var data = ByteBuffer()
            if session.decrypt(chunk, into: &data) == .failed { status = .failed }
        }
    }
}
