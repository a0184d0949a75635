import Glibc
import MoonraftRPC
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import Testing

@testable import MoonraftTLS

/// The handler between real sockets, with gRPC calls and HTTP pages above it.
@Suite struct HandlerTests {
    private let authority = TestAuthority.shared

    @Test(arguments: TLSContext.Version.allCases)
    func callsPass(version: TLSContext.Version) throws {
        var options = authority.serverOptions()
        options.maxVersion = version
        let server = try TestServer(options)
        let client = try server.client(authority.clientOptions())
        #expect(server.say("hello", client) == "-:hello")
        let large = String(repeating: "x", count: 1_500_000)
        #expect(server.say(large, client) == "-:" + large)
        #expect(server.rejections.isEmpty)
    }

    @Test func callsKnowTheNameInTheCertificate() throws {
        let server = try TestServer(authority.serverOptions(clientsNeedCertificate: true))
        let client = try server.client(authority.clientOptions(authority.client))
        #expect(server.say("hello", client) == "client:hello")
    }

    @Test func rejectedClientsLearnWhy() throws {
        let server = try TestServer(authority.serverOptions(clientsNeedCertificate: true))
        let client = try server.client(authority.clientOptions())
        let response = server.say("hello", client)
        #expect(response.hasPrefix("unavailable"))
        #expect(response.contains("certificate required"))
        #expect(server.firstRejection() == "certificate: the peer showed no certificate")
    }

    @Test func clientsRejectAWrongServer() throws {
        let server = try TestServer(authority.serverOptions())
        let client = try server.client(authority.clientOptions(), host: "other.test")
        #expect(server.say("hello", client).contains("hostname mismatch"))
        #expect(server.firstRejection().hasPrefix("tls: "))
    }

    @Test func plainTextOnATLSPortGetsAClearResponse() throws {
        let server = try TestServer(authority.serverOptions())
        let response = exchange(port: server.port, Array("GET /health HTTP/1.1\r\nHost: x\r\n\r\n".utf8))
        #expect(response.hasPrefix("HTTP/1.0 400 Bad Request\r\n"))
        #expect(response.hasSuffix("Client sent an HTTP request to an HTTPS server.\n"))
        #expect(server.firstRejection() == "scheme: an HTTP request without TLS")
        #expect(exchange(port: server.port, [1, 2, 3, 4, 5]) == "")
    }

    @Test func gRPCWithoutTLSOnATLSPortGetsAClearResponse() throws {
        let server = try TestServer(authority.serverOptions())
        let client = try server.client(nil)
        #expect(server.say("hello", client) == "failedPrecondition: this port speaks TLS: use an https:// endpoint")
        #expect(server.firstRejection() == "scheme: an HTTP request without TLS")
    }

    @Test func tlsOnAPlainPortGetsAClearResponse() throws {
        let server = try TestServer(authority.serverOptions(), hasTLS: false)
        let client = try server.client(authority.clientOptions())
        #expect(server.say("hello", client).hasPrefix("unavailable"))
        #expect(server.firstRejection() == "scheme: a TLS handshake on a port without TLS")
    }

    @Test func aHandshakeHasATimeLimit() throws {
        let server = try TestServer(authority.serverOptions(), handshakeTimeout: .milliseconds(500))
        #expect(exchange(port: server.port, [0x16, 3, 1, 0, 200, 1]) == "")
        #expect(server.firstRejection() == "handshake: ")
    }

    @Test func tooManyHandshakesAreRejected() throws {
        let threads = HandshakeThreads(count: 1, limit: 0)
        let server = try TestServer(authority.serverOptions(), threads: threads)
        let client = try server.client(authority.clientOptions())
        #expect(server.say("hello", client).hasPrefix("unavailable"))
        #expect(server.firstRejection() == "busy: too many handshakes are queued")
    }

    /// A flood of new connections does not hold up the clients that have had a response already.
    @Test func handshakesThatHaveBegunGoFirst() {
        let threads = HandshakeThreads(count: 1)
        defer { threads.stop() }
        let isOpen = NIOLockedValueBox(false)
        let steps = NIOLockedValueBox<[String]>([])
        _ = threads.run { while !isOpen.withLockedValue({ $0 }) { usleep(1000) } }
        _ = threads.run { steps.withLockedValue { $0.append("new") } }
        _ = threads.run(isFirst: false) { steps.withLockedValue { $0.append("begun") } }
        isOpen.withLockedValue { $0 = true }
        for _ in 0..<1000 where steps.withLockedValue({ $0.count }) < 2 { usleep(5000) }
        #expect(steps.withLockedValue { $0 } == ["begun", "new"])
    }
}
