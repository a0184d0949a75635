import CMoonraftSupport
import Glibc
import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import NIOCore
import Testing

@testable import MoonraftPeering

@Suite struct PeerTransportTests {
    /// Two members that know each other.
    private func pair(
        _ configuration: PeerConfiguration = quickConfiguration(), port: Int = 0
    ) throws -> (TestPeer, TestPeer) {
        let one = try TestPeer(1, configuration: configuration)
        let two = try TestPeer(2, configuration: configuration, port: port)
        for peer in [one, two] {
            peer.transport.setMembers([one.member, two.member], removed: [])
        }
        #expect(eventually { one.inbox.now.reachable == [2] && two.inbox.now.reachable == [1] })
        return (one, two)
    }

    @Test func messagesArriveInOrderAndWhole() throws {
        let (one, two) = try pair()
        defer { one.close(); two.close() }
        var sent: [PeerMessage] = []
        var random = SplitMix(state: 1)
        for batch in 0..<100 {
            var messages: [PeerMessage] = []
            for number in 0..<100 {
                let index = UInt64(batch * 100 + number)
                let size = number == 0 ? 100_000 : Int.random(in: 0...200, using: &random)
                let entry = Entry(index: index + 1, term: 1, data: [UInt8](repeating: UInt8(number), count: size))
                messages.append(
                    .raft(
                        Message(
                            from: 1, to: 2, term: 1,
                            body: .append(.init(previousIndex: index, previousTerm: 1, commit: 0, entries: [entry])))))
            }
            one.transport.send(messages)
            sent += messages
            // Within the limit of the queue.
            #expect(eventually { sent.count - two.inbox.now.messages.count < 3000 })
        }
        #expect(eventually { two.inbox.now.messages.count == sent.count })
        #expect(two.inbox.now.messages == sent)
        #expect(one.counters(2)?.sentFailures == 0)
        let bytes = one.counters(2)?[.sentBytes] ?? 0
        #expect(bytes > 10_000_000)
        #expect((two.counters(1)?[.receivedBytes] ?? 0) >= bytes)
        // Many messages are handed over in one call.
        #expect(two.inbox.now.calls < sent.count)
    }

    @Test func everyKindTravels() throws {
        let (one, two) = try pair()
        defer { one.close(); two.close() }
        let messages = sampleMessages(from: 1, to: 2).filter {
            if case .raft(let message) = $0, case .snapshot = message.body { return false }
            return true
        }
        one.transport.send(sampleMessages(from: 1, to: 2))
        #expect(eventually { two.inbox.now.messages.count == messages.count })
        #expect(two.inbox.now.messages == messages)
        // A snapshot message is sent only together with its file.
        #expect(one.counters(2)?.sentFailures == 2)
    }

    @Test func roundTripsAreMeasured() throws {
        let (one, two) = try pair()
        defer { one.close(); two.close() }
        #expect(eventually { (one.counters(2)?.roundTrip.snapshot.counts.reduce(0, +) ?? 0) >= 2 })
        #expect(eventually { one.inbox.now.measured.starts(with: [2, 2]) })
        #expect(one.counters(2)?[.isActive] == 1)
    }

    @Test func clocksAreCompared() throws {
        func peer(_ id: MemberID, second: Int) throws -> TestPeer {
            var configuration = quickConfiguration()
            configuration.wallTime = { .seconds(second) }
            return try TestPeer(id, configuration: configuration)
        }
        let (one, two) = try (peer(1, second: 100), peer(2, second: 700))
        defer { one.close(); two.close() }
        for peer in [one, two] { peer.transport.setMembers([one.member, two.member], removed: []) }
        #expect(eventually { one.counters(2)?.clockOffsetSeconds == 600 })
        #expect(eventually { two.counters(1)?.clockOffsetSeconds.rounded() == -600 })
    }

    @Test func aRestartedPeerIsReachedAgain() throws {
        let port = try ReservedPort()
        defer { withExtendedLifetime(port) {} }
        let (one, two) = try pair(port: port.number)
        two.close()
        // Reported once before the first connection, and once when the connection was lost.
        #expect(eventually { one.inbox.now.unreachable == [2, 2] })
        #expect(one.counters(2)?[.disconnects] == 1)
        // The peer is gone: the message is dropped and counted, not kept.
        one.transport.send([heartbeat(1, 2, 1)])
        #expect(one.counters(2)?.sentFailures == 1)
        let again = try TestPeer(2, port: port.number)
        defer { one.close(); again.close() }
        again.transport.setMembers([one.member, again.member], removed: [])
        #expect(eventually { one.inbox.now.reachable == [2, 2] })
        one.transport.send([heartbeat(1, 2, 2)])
        #expect(eventually { again.inbox.now.messages == [heartbeat(1, 2, 2)] })
        #expect(one.inbox.hasNote("peerLost"))
        #expect(one.inbox.hasNote("peerBack"))
    }

    @Test func severalURLsAreTriedInTurn() throws {
        let one = try TestPeer(1)
        let two = try TestPeer(2)
        let stranger = try TestPeer(3)
        defer { one.close(); two.close(); stranger.close() }
        for peer in [two, stranger] { peer.transport.setMembers([one.member], removed: []) }
        var member = two.member
        // In this order: not a URL, an address where nobody listens, another server, and the right one. The right
        // one is a host name, which may have several addresses.
        member.peerURLs = [
            "nonsense", "http://127.0.0.1:1", stranger.url, "http://localhost:\(two.port)",
        ]
        one.transport.setMembers([member], removed: [])
        #expect(eventually { one.inbox.now.reachable == [2] })
        #expect(one.inbox.hasNote("\"nonsense\" is not of the form"))
        #expect(one.inbox.hasNote("wants to reach member 2, this is member 3 (n3)"))
    }

    @Test func aFullQueueDropsTheNewestAndCounts() throws {
        var configuration = quickConfiguration()
        configuration.maxQueuedMessages = 50
        configuration.maxQueuedBytes = 200_000
        let queues = PeerQueues(configuration)
        let counters = PeerCounters(id: 2)
        queues.add(counters)
        #expect(!queues.push([heartbeat(1, 2, 0)]))
        #expect(counters.sentFailures == 1)
        queues.open(2)
        #expect(queues.push((0..<60).map { heartbeat(1, 2, $0) }))
        #expect(counters.sentFailures == 11)
        // The consumer was woken already.
        #expect(!queues.push([heartbeat(1, 2, 99)]))
        let taken = queues.take(2)
        #expect(taken.map(\.message) == (0..<50).map { heartbeat(1, 2, $0) })
        // Taken but not encoded yet, so there is still no room.
        queues.beginTaking()
        #expect(!queues.push([heartbeat(1, 2, 100)]))
        queues.encoded(2, messages: 50, bytes: taken.reduce(0) { $0 + $1.size })
        #expect(counters.sentFailures == 13)
        // The limit in bytes. A single message of any allowed size is always accepted.
        let large = PeerMessage.request(
            PeerRequest(
                from: 1, to: 2, term: 1, run: 1, number: 1, body: .propose([[UInt8](repeating: 0, count: 150_000)])))
        #expect(queues.push([large, large, heartbeat(1, 2, 101)]))
        #expect(queues.take(2).map(\.message) == [large, heartbeat(1, 2, 101)])
        #expect(counters.sentFailures == 14)
        // Messages that still wait when the connection is lost count as failed.
        queues.close(2)
        #expect(counters.sentFailures == 16)
        #expect(!queues.push([heartbeat(1, 9, 0)]))
    }

    @Test func aPeerThatDoesNotReadIsGivenUp() throws {
        var configuration = quickConfiguration()
        configuration.pingTimeout = .milliseconds(500)
        configuration.maxQueuedMessages = 100
        let one = try TestPeer(1, configuration: configuration)
        defer { one.close() }
        let silent = try SilentPeer(id: 2)
        defer { silent.close() }
        one.transport.setMembers([Member(id: 2, name: "n2", peerURLs: [silent.url], clientURLs: [])], removed: [])
        #expect(eventually { one.inbox.now.reachable == [2] })
        let payload = [UInt8](repeating: 1, count: 500_000)
        for number in 0..<200 {
            one.transport.send([
                .request(
                    PeerRequest(from: 1, to: 2, term: 1, run: 1, number: UInt64(number), body: .propose([payload])))
            ])
        }
        #expect(eventually { (one.counters(2)?.sentFailures ?? 0) > 0 })
        #expect(eventually { one.inbox.hasNote("messages to member 2 are dropped") })
        #expect(eventually { one.inbox.now.unreachable == [2, 2] })
        #expect(one.inbox.hasNote("no sign of life"))
    }

    // MARK: Handshake

    /// The rejection that member 1 gets from member 2 if part of its identity is changed.
    private func rejection(
        _ change: (inout PeerIdentity) -> Void, known: Bool = true, removed: Set<MemberID> = []
    ) throws -> (one: TestPeer, two: TestPeer) {
        var own = identity(1)
        change(&own)
        let one = try TestPeer(1, identity: own, port: nil)
        let two = try TestPeer(2)
        two.transport.setMembers(
            known ? [Member(id: 1, name: "n1", peerURLs: [], clientURLs: [])] : [], removed: removed)
        usleepMilliseconds(20)
        one.transport.setMembers([two.member], removed: [])
        return (one, two)
    }

    @Test func rejectionsNameBothSides() throws {
        let table: [((inout PeerIdentity) -> Void, Bool, String)] = [
            (
                { $0.clusterID = 0x7e27_6521_22e8_b2ae }, true,
                "cluster id mismatch: member 1 (n1) at http://127.0.0.1:1 has cluster 7e27652122e8b2ae, this member (n2) has cdf818194e3a8c32"
            ),
            (
                {
                    $0.clusterID = 5; $0.clusterToken = "other"
                }, true,
                "the cluster tokens are \"other\" and \"token\""
            ),
            (
                { _ in }, false,
                "member 1 (n1) at http://127.0.0.1:1 is not a member of the cluster cdf818194e3a8c32 as far as member 2 (n2) at http://127.0.0.1:2 knows"
            ),
        ]
        for (change, known, text) in table {
            let (one, two) = try rejection(change, known: known)
            #expect(eventually { one.inbox.hasNote(text) }, "\(text)\n\(one.inbox.now.notes)")
            #expect(two.inbox.hasNote(text))
            #expect(one.inbox.now.reachable.isEmpty)
            #expect(one.inbox.now.unreachable == [2])
            #expect(one.inbox.now.removal.isEmpty)
            // The dialling member logs it once, however often it is rejected.
            #expect(one.inbox.now.notes.count { $0.contains(text) } == 1)
            one.close()
            two.close()
        }
    }

    @Test func aRejectedMemberGetsInOnceItIsKnown() throws {
        let (one, two) = try rejection({ _ in }, known: false)
        defer { one.close(); two.close() }
        #expect(eventually { one.inbox.hasNote("is not a member") })
        two.transport.setMembers([Member(id: 1, name: "n1", peerURLs: [], clientURLs: [])], removed: [])
        #expect(eventually { one.inbox.now.reachable == [2] })
    }

    /// At a first start, members arrive while this one still opens its threads.
    @Test func aMemberGetsInBeforeTheHostHasNamedTheMembers() throws {
        let one = try TestPeer(1)
        let two = try TestPeer(2, members: [one.member])
        defer { one.close(); two.close() }
        one.transport.setMembers([two.member], removed: [])
        #expect(eventually { one.inbox.now.reachable == [2] })
        #expect(!two.inbox.hasNote("refused"))
    }

    @Test func membersWithOtherPluginsConnectAndAreNotified() throws {
        var own = identity(1)
        own.gossip["plugins"] = ["a files=1"]
        let one = try TestPeer(1, identity: own)
        let two = try TestPeer(2)
        defer { one.close(); two.close() }
        for peer in [one, two] { peer.transport.setMembers([one.member, two.member], removed: []) }
        #expect(eventually { one.inbox.now.reachable == [2] && two.inbox.now.reachable == [1] })
        #expect(eventually { two.inbox.now.plugins == [["a files=1"]] })
        // A change is sent on the same connection.
        one.transport.gossip(["a files=2"], on: "plugins")
        #expect(eventually { two.inbox.now.plugins == [["a files=1"], ["a files=2"]] })
        #expect(one.inbox.now.reachable == [2] && one.inbox.now.unreachable == [2])
    }

    @Test func aRemovedMemberIsAskedToStop() throws {
        let (one, two) = try rejection({ _ in }, known: false, removed: [1])
        defer { one.close(); two.close() }
        #expect(eventually { one.inbox.now.removal.first == 2 })
        let text =
            "member 1 (n1) at http://127.0.0.1:1 was removed from the cluster cdf818194e3a8c32; reported by member 2 (n2)"
        #expect(eventually { one.inbox.hasNote(text) })
    }

    @Test func aConnectedMemberIsNotifiedOfItsRemoval() throws {
        var configuration = quickConfiguration()
        configuration.removalGrace = .seconds(1)
        let (one, two) = try pair(configuration)
        defer { one.close(); two.close() }
        two.transport.setMembers([two.member], removed: [1])
        // Member 2 can still send to it, so that it learns of its removal from the log.
        two.transport.send([heartbeat(2, 1, 1)])
        #expect(eventually { one.inbox.now.messages == [heartbeat(2, 1, 1)] })
        #expect(one.inbox.now.removal.isEmpty)
        #expect(eventually { !one.inbox.now.removal.isEmpty })
        #expect(eventually { two.transport.counters.isEmpty })
    }

    @Test func aPeerThatNeverRespondsToTheHelloIsGivenUp() throws {
        let mute = try SilentPeer(id: 2, responses: false)
        var configuration = quickConfiguration()
        configuration.handshakeTimeout = .milliseconds(200)
        let one = try TestPeer(1, configuration: configuration)
        defer { one.close(); mute.close() }
        one.transport.setMembers([Member(id: 2, name: "n2", peerURLs: [mute.url], clientURLs: [])], removed: [])
        #expect(eventually { one.inbox.hasNote("no response to the handshake") })
    }

    @Test func anUnknownPeerCannotRemoveAMember() throws {
        // A member of another cluster, behind the URL of member 2.
        let stranger = try SilentPeer(id: 2, cluster: 99, rejection: Rejection(code: .removed, message: "go away"))
        let one = try TestPeer(1)
        defer { one.close(); stranger.close() }
        one.transport.setMembers([Member(id: 2, name: "n2", peerURLs: [stranger.url], clientURLs: [])], removed: [])
        #expect(eventually { one.inbox.hasNote("go away") })
        #expect(one.inbox.now.removal.isEmpty)
    }

    @Test func anUnknownPeerBehindAURLGetsNoMessages() throws {
        let stranger = try SilentPeer(id: 7)
        let one = try TestPeer(1)
        defer { one.close(); stranger.close() }
        one.transport.setMembers([Member(id: 2, name: "n2", peerURLs: [stranger.url], clientURLs: [])], removed: [])
        #expect(eventually { one.inbox.hasNote("responds in place of member 2") })
        #expect(one.inbox.now.reachable.isEmpty)
    }

    @Test func aProblemThatReturnsAfterAGoodConnectionIsLoggedAgain() throws {
        let stranger = try SilentPeer(id: 7)
        let two = try SilentPeer(id: 2)
        var configuration = quickConfiguration()
        configuration.handshakeTimeout = .hours(1)
        configuration.pingTimeout = .milliseconds(100)
        let one = try TestPeer(1, configuration: configuration)
        defer { one.close(); two.close(); stranger.close() }
        func dial(_ peer: SilentPeer, until isDone: (RecordingInbox.Seen) -> Bool) throws {
            one.transport.setMembers([Member(id: 2, name: "n2", peerURLs: [peer.url], clientURLs: [])], removed: [])
            try #require((0..<6).contains { _ in eventually { isDone(one.inbox.now) } })
        }
        func warnings(_ seen: RecordingInbox.Seen) -> Int {
            seen.notes.count { $0.contains("responds in place of member 2") && $0.hasSuffix("trying again") }
        }
        try dial(stranger) { warnings($0) == 1 }
        try dial(two) { !$0.reachable.isEmpty }
        // The good connection ends because its pings get no response.
        try dial(stranger) { warnings($0) == 2 }
    }

    // MARK: Data

    /// The replica decides about a peer's data. The transport logs the reason on both sides, once each.
    @Test func aPeerWithOtherDataLearnsWhy() throws {
        let one = try TestPeer(1)
        let two = try TestPeer(2)
        defer { one.close(); two.close() }
        let rejection = HandshakeRejection(reason: .otherDirectory, message: "it has lost its data")
        one.inbox.verdict.withLockedValue { $0 = { _ in rejection } }
        for peer in [one, two] { peer.transport.setMembers([one.member, two.member], removed: []) }
        // The peer is rejected again and again, and the response goes to its replica each time.
        #expect(eventually { two.inbox.now.hellos.count { $0.peer == 1 && $0.handshake == nil } > 3 })
        #expect(one.inbox.now.notes.count { $0.contains("it has lost its data") } == 1)
        #expect(two.inbox.now.notes.count { $0.contains("it has lost its data") } == 1)
        #expect(two.inbox.now.reachable.isEmpty)
        one.inbox.verdict.withLockedValue { $0 = { _ in nil } }
        #expect(eventually { two.inbox.now.reachable == [1] })
    }

    /// A copied data directory would give one member two votes. The process that connected first stays, and the
    /// message names both addresses.
    @Test func ofTwoProcessesWithOneIdentityOnlyOneIsLetIn() throws {
        var first = identity(2)
        var second = identity(2)
        first.run = 1
        second.run = 2
        let one = try TestPeer(1)
        let two = try TestPeer(2, identity: first)
        defer { one.close() }
        for peer in [one, two] { peer.transport.setMembers([one.member, two.member], removed: []) }
        #expect(eventually { two.inbox.now.reachable == [1] })
        let copy = try TestPeer(2, identity: second)
        defer { copy.close() }
        copy.transport.setMembers([one.member], removed: [])
        #expect(eventually { one.inbox.hasNote("two processes run as member 2 (n2)") })
        #expect(copy.inbox.now.reachable.isEmpty)
        two.transport.send([heartbeat(2, 1, 1)])
        #expect(eventually { one.inbox.now.messages == [heartbeat(2, 1, 1)] })
        // An ordinary restart looks the same.
        two.close()
        #expect(eventually { copy.inbox.now.reachable == [1] })
    }

    // MARK: Lookup

    @Test func aJoinerLooksTheClusterUp() throws {
        let two = try TestPeer(2)
        defer { two.close() }
        let joiner = PeerIdentity(
            clusterID: 0, memberID: 0, name: "new", peerURLs: [], productVersion: "0.2.0")
        let cluster = try lookupCluster(
            at: ["http://127.0.0.1:1", two.url], identity: joiner, timeout: .seconds(2))
        #expect(cluster == two.inbox.cluster)

        do {
            _ = try lookupCluster(at: ["x"], identity: joiner, timeout: .seconds(2))
            Issue.record("a lookup without a valid URL succeeded")
        } catch {
            #expect(error.description.contains("\"x\" is not of the form"))
        }
    }

    @Test func aLookupDoesNotWaitForEver() throws {
        let mute = try SilentPeer(id: 2, responses: false)
        defer { mute.close() }
        #expect(throws: ClusterLookupError.self) {
            try lookupCluster(at: [mute.url], identity: identity(1), timeout: .milliseconds(200))
        }
    }
}

func usleepMilliseconds(_ count: UInt32) { usleep(count * 1000) }
