import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftTLS
import NIOConcurrencyHelpers
import NIOCore
import Testing

@testable import MoonraftPeering

/// Members that connect with TLS. Their certificates sign themselves, and each member trusts a list of them.
@Suite struct PeerSecurityTests {
    /// A certificate for the address of the test members, and one for another host.
    private static let good = make(["127.0.0.1"])
    private static let foreign = make(["other.test"])
    private static let threads = HandshakeThreads(count: 1)

    private static func make(_ hosts: [String]) -> CertifiedKey {
        do { return try CertifiedKey(hosts: hosts, validFor: 3600) } catch { fatalError("\(error)") }
    }

    /// The limits of a member that shows `own`, and accepts the certificates in `trusted` from diallers.
    private func configuration(
        _ own: CertifiedKey = good, trusted: [CertifiedKey] = [good]
    ) throws -> PeerConfiguration {
        func options(_ side: TLSContext.Side) -> TLSContext.Options {
            var options = TLSContext.Options(side)
            options.certificate = own.certificate
            options.key = own.key
            options.authorities = trusted.flatMap(\.certificate)
            options.verifiesPeer = true
            return options
        }
        let server = try TLSContext(options(.server))
        let client = try TLSContext(options(.client))
        var configuration = quickConfiguration()
        configuration.makeSecurity = { channel, side in
            let context = side == .accepting ? server : client
            var transport = TLSTransport(side == .accepting ? .server : .client, on: Self.threads) { context }
            if case .dialling(let host) = side { transport.host = host }
            transport.rejected = {
                channel.pipeline.fireUserInboundEventTriggered(PeerSecurityRejection("TLS: \($0)"))
            }
            let handler = transport.makeHandler()
            guard side == .accepting else { return PeerSecurity(handlers: [handler]) }
            return PeerSecurity(
                handlers: [handler],
                certificate: PeerCertificateCheck { host in
                    handler.withPeerCertificate { $0.isValid(for: host) } ?? false
                } names: {
                    []
                })
        }
        return configuration
    }

    private func connect(_ one: TestPeer, _ two: TestPeer) {
        for peer in [one, two] { peer.transport.setMembers([one.member, two.member], removed: []) }
    }

    @Test func messagesAndSnapshotsTravelEncrypted() throws {
        let one = try TestPeer(1, configuration: configuration(), isSecure: true)
        let two = try TestPeer(2, configuration: configuration(), isSecure: true)
        defer { one.close(); two.close() }
        connect(one, two)
        #expect(eventually { one.inbox.now.reachable == [2] && two.inbox.now.reachable == [1] })
        var sent: [PeerMessage] = []
        for index in 0..<200 as Range<UInt64> {
            let entry = Entry(index: index + 1, term: 1, data: [UInt8](repeating: 7, count: Int(index) * 500))
            sent.append(
                .raft(
                    Message(
                        from: 1, to: 2, term: 1,
                        body: .append(.init(previousIndex: index, previousTerm: 1, commit: 0, entries: [entry])))))
        }
        one.transport.send(sent)
        #expect(eventually { two.inbox.now.messages == sent })
    }

    /// The snapshot goes as fast as the machine allows.
    @Test func aSnapshotDoesNotHoldUpHeartbeats() throws {
        var limits = try configuration()
        limits.snapshotBytesPerSecond = 1 << 30
        let one = try TestPeer(1, configuration: limits, isSecure: true)
        let two = try TestPeer(2, configuration: limits, isSecure: true)
        defer { one.close(); two.close() }
        connect(one, two)
        #expect(eventually { one.inbox.now.reachable == [2] && two.inbox.now.reachable == [1] })
        let metadata = SnapshotMetadata(index: 9, term: 1, confState: ConfState(voters: [1, 2]))
        let isDone = NIOLockedValueBox(false)
        one.transport.sendSnapshot(
            Message(from: 1, to: 2, term: 1, body: .snapshot(metadata)),
            source: BytesSource([UInt8](repeating: 7, count: 8 << 20))
        ) { outcome in isDone.withLockedValue { $0 = outcome == .delivered } }
        var slowest = Duration.zero
        var round = 0
        while !isDone.withLockedValue({ $0 }), round < 5000 {
            let start = ContinuousClock.now
            one.transport.send([heartbeat(1, 2, UInt64(round))])
            round += 1
            #expect(eventually { two.inbox.now.messages.count == round })
            slowest = max(slowest, ContinuousClock.now - start)
        }
        #expect(isDone.withLockedValue { $0 })
        // Followers call an election after a second.
        #expect(slowest < .milliseconds(500), "slowest of \(round)")
    }

    /// As while a cluster changes from one to the other.
    @Test func aMemberWithTLSAndOneWithoutTalk() throws {
        let one = try TestPeer(1, configuration: configuration(), isSecure: true)
        let two = try TestPeer(2, configuration: configuration(), isSecure: false)
        defer { one.close(); two.close() }
        connect(one, two)
        #expect(eventually { one.inbox.now.reachable == [2] && two.inbox.now.reachable == [1] })
    }

    @Test func aMemberListensWithAndWithoutTLS() throws {
        let one = try TestPeer(1, configuration: configuration(), isSecure: true)
        let two = try TestPeer(2, configuration: configuration(), isSecure: true)
        defer { one.close(); two.close() }
        let plain = try one.transport.listen(on: [("127.0.0.1", 0, false)])[0]
        let member = Member(id: 1, name: "n1", peerURLs: ["http://127.0.0.1:\(plain)"], clientURLs: [])
        two.transport.setMembers([member, two.member], removed: [])
        one.transport.setMembers([member, two.member], removed: [])
        #expect(eventually { one.inbox.now.reachable == [2] && two.inbox.now.reachable == [1] })
    }

    @Test func anUnauthenticatedClientsCertificateIsRejectedAndBothSidesSaySo() throws {
        let one = try TestPeer(1, configuration: configuration(), isSecure: true)
        let two = try TestPeer(
            2, configuration: configuration(Self.make(["127.0.0.1"])), isSecure: true)
        defer { one.close(); two.close() }
        connect(one, two)
        #expect(eventually { one.inbox.hasNote("refused a connection from 127.0.0.1") })
        #expect(eventually { two.inbox.hasNote("no connection to member 1: TLS") })
        #expect(eventually { one.inbox.hasNote("no connection to member 2: TLS") })
        #expect(one.inbox.now.reachable.isEmpty && two.inbox.now.reachable.isEmpty)
    }

    /// A dialler writes its Hello itself. So the URLs in it count only for a member that is not known here yet.
    @Test func aKnownMemberNeedsACertificateForItsKnownHost() {
        var sender = identity(2)
        sender.peerURLs = ["https://claimed.test:2380"]
        let hello = Hello(purpose: .messages, sender: sender, targetID: 1)
        func isAdmitted(certificateFor host: String, among members: [Member]) -> Bool {
            let directory = PeerDirectory(members)
            return (try? PeerAdmission.certificate(hello, at: "10.0.0.2", directory: directory) { $0 == host }) != nil
        }
        let known = [Member(id: 2, name: "n2", peerURLs: ["https://known.test:2380"], clientURLs: [])]
        #expect(isAdmitted(certificateFor: "known.test", among: known))
        #expect(isAdmitted(certificateFor: "10.0.0.2", among: known))
        #expect(!isAdmitted(certificateFor: "claimed.test", among: known))
        #expect(isAdmitted(certificateFor: "claimed.test", among: []))
    }

    /// The authority has signed the certificate, but for another host than that of the member.
    @Test func aMemberCannotActAsAnotherOne() throws {
        let one = try TestPeer(1, configuration: configuration(trusted: [Self.good, Self.foreign]), isSecure: true)
        let two = try TestPeer(2, configuration: configuration(Self.foreign, trusted: [Self.good]), isSecure: false)
        defer { one.close(); two.close() }
        connect(one, two)
        let text = "is valid neither for its address 127.0.0.1 nor for a host in its peer URLs (127.0.0.1)"
        #expect(eventually { one.inbox.hasNote(text) })
        #expect(eventually { two.inbox.hasNote(text) })
        #expect(two.inbox.now.reachable.isEmpty)
    }

    @Test func theNamedMemberDecidesWhichHostsCount() {
        let directory = PeerDirectory([
            Member(id: 1, name: "a", peerURLs: ["https://a.test:1", "https://[::1]:2"], clientURLs: []),
            Member(id: 2, name: "b", peerURLs: ["https://b.test:1"], clientURLs: []),
        ])
        func isAdmitted(_ purpose: PeerPurpose, as id: MemberID, certificate host: String) -> Bool {
            var sender = identity(id)
            sender.peerURLs = ["https://n\(id):2380"]
            let hello = Hello(purpose: purpose, sender: sender, targetID: 3)
            do throws(Rejection) {
                try PeerAdmission.certificate(hello, at: "10.0.0.9", directory: directory) { $0 == host }
                return true
            } catch {
                return false
            }
        }
        #expect(isAdmitted(.messages, as: 1, certificate: "a.test"))
        #expect(isAdmitted(.snapshot, as: 1, certificate: "::1"))
        #expect(isAdmitted(.messages, as: 1, certificate: "10.0.0.9"))
        #expect(!isAdmitted(.messages, as: 1, certificate: "b.test"))
        #expect(isAdmitted(.lookup, as: 0, certificate: "b.test"))
        #expect(!isAdmitted(.lookup, as: 0, certificate: "c.test"))
        // The Hello counts only if the member is not known yet.
        #expect(!isAdmitted(.messages, as: 1, certificate: "n1"))
        #expect(isAdmitted(.messages, as: 4, certificate: "n4"))
        #expect(!isAdmitted(.messages, as: 4, certificate: "a.test"))
    }
}
