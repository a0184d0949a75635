import MoonraftStateMachine
import Testing

@testable import MoonraftPeering

/// Member 2 is played in two parts that can fail separately: a listener, and a connection to member 1.
@Suite struct GonePeerTests {
    /// Member 1, connected to the first URL. Its backoff outlasts the test.
    private func observer(of urls: [String]) throws -> TestPeer {
        var configuration = quickConfiguration()
        configuration.retryMinimum = .minutes(1)
        configuration.retryMaximum = .minutes(1)
        configuration.pingTimeout = .minutes(1)
        configuration.duplicateSilence = .zero
        let one = try TestPeer(1, configuration: configuration)
        one.transport.setMembers([one.member, Member(id: 2, name: "n2", peerURLs: urls, clientURLs: [])], removed: [])
        #expect(eventually { one.inbox.now.reachable == [2] })
        return one
    }

    private func connect(to one: TestPeer, run: UInt64 = 1) -> RawSocket {
        var sender = identity(2)
        sender.run = run
        sender.peerURLs = []
        let socket = RawSocket(port: one.port)
        socket.send(.hello, Hello(purpose: .messages, sender: sender, targetID: 1).encoded())
        #expect(socket.readFrame()?.kind == .welcome)
        return socket
    }

    @Test func aPeerIsGoneOnlyWhenItsOwnConnectionHasClosedToo() throws {
        let listener = try SilentPeer(id: 2)
        let one = try observer(of: [listener.url, "http://127.0.0.1:2"])
        defer { one.close() }
        withExtendedLifetime(connect(to: one)) { socket in
            listener.close()
            #expect(eventually { one.inbox.now.unreachable == [2, 2] })
            socket.send(.ping, [UInt8](repeating: 0, count: 8))
            #expect(socket.readFrame()?.kind == .pong && one.inbox.now.gone.isEmpty)
        }
        #expect(eventually { one.inbox.now.gone == [2] })
    }

    @Test func aPeerThatRespondsAtAnotherURLIsNotGone() throws {
        let (first, second) = (try SilentPeer(id: 2), try SilentPeer(id: 2))
        let one = try observer(of: [first.url, second.url])
        defer { one.close(); second.close() }
        withExtendedLifetime(connect(to: one)) { first.close() }
        #expect(eventually { one.inbox.now.reachable == [2, 2] })
        #expect(one.inbox.now.gone.isEmpty)
    }

    @Test func aNewProcessShowsThatTheOldOneIsGone() throws {
        let listener = try SilentPeer(id: 2)
        let one = try observer(of: [listener.url])
        defer { one.close(); listener.close() }
        _ = connect(to: one, run: 1)
        _ = connect(to: one, run: 1)
        #expect(one.inbox.now.gone.isEmpty)
        _ = connect(to: one, run: 2)
        #expect(one.inbox.now.gone == [2])
    }
}
