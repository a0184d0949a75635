// Who is let in and with which code the others are rejected, and the exact limits of queues and retries.
import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import NIOCore
import NIOPosix
import Testing

@testable import MoonraftPeering
@testable import MoonraftReplica

@Suite struct AdmissionRuleTests {
    /// What member 2 says to member 1; nil if it lets it in. Member 7 was removed.
    private func code(_ purpose: PeerPurpose = .messages, target: MemberID = 2, _ change: (inout PeerIdentity) -> Void)
        -> RejectionCode?
    {
        var sender = identity(1)
        var own = identity(2)
        own.peerInfo.membershipIndex = 5
        change(&sender)
        let directory = PeerDirectory([identity(1).asMember], removed: [7])
        do throws(Rejection) {
            try PeerAdmission.acceptor(
                Hello(purpose: purpose, sender: sender, targetID: target), own: own, directory: directory)
            return nil
        } catch {
            return error.code
        }
    }

    @Test func eachDifferenceHasItsCode() {
        #expect(code { $0.productVersion = "9.0.0" } == nil, "the protocol version and the feature level decide")
        #expect(code { $0.clusterToken = "x" } == nil)
        #expect(
            code { $0.clusterID = 9 } == .clusterMismatch && code(.snapshot) { $0.clusterID = 9 } == .clusterMismatch)
        #expect(code(target: 3) { _ in } == .targetMismatch)
        #expect(
            code {
                $0.memberID = 4
                $0.peerInfo.membershipIndex = 5
            } == .unknownMember)
        #expect(
            code {
                $0.memberID = 4
                $0.peerInfo.membershipIndex = 6
            } == nil)
        #expect(
            code {
                $0.memberID = 7
                $0.peerInfo.membershipIndex = 6
            } == .removed)
    }

    @Test func aLookupNeedsNeitherIdsNorTheToken() {
        #expect(
            code(.lookup, target: 0) {
                $0.clusterID = 0
                $0.memberID = 0
            } == nil)
        #expect(code(.lookup) { $0.clusterToken = "x" } == nil)
    }

    @Test func theDiallerChecksTheWelcomeAsWell() {
        func code(ownToken: String = "token", _ change: (inout PeerIdentity) -> Void) -> RejectionCode? {
            var sender = identity(2)
            var own = identity(1)
            own.clusterToken = ownToken
            change(&sender)
            do throws(Rejection) {
                try PeerAdmission.dialler(Hello(purpose: .messages, sender: sender, targetID: 1), target: 2, own: own)
                return nil
            } catch {
                return error.code
            }
        }
        #expect(code { _ in } == nil && code(ownToken: "") { _ in } == nil)
        #expect(code { $0.memberID = 3 } == .targetMismatch && code { $0.clusterID = 9 } == .clusterMismatch)
        #expect(code { $0.clusterToken = "x" } == nil)
    }

    @Test func anUnknownPeerCannotBreakOrFillTheLog() {
        #expect(printable("\u{1F} ~\u{7F}\u{9F}\u{A0}é\n") == "? ~??\u{A0}é?")
        #expect(printable(String(repeating: "x", count: 201)).count == 200)
        var stranger = identity(0x1F)
        stranger.name = "a\nb"
        stranger.peerURLs = ["1", "2\r", "3", "4", "5"]
        #expect(stranger.description == "member 1f (a?b) at 1,2?,3,4")
        #expect(stranger.asMember.name == "a?b" && stranger.asMember.peerURLs == ["1", "2?", "3", "4", "5"])
        stranger.peerURLs = []
        #expect(stranger.description == "member 1f (a?b)")
    }

    // MARK: Queues

    private func accepted(_ count: UInt64, _ adjust: (inout PeerConfiguration) -> Void) -> Int {
        var configuration = PeerConfiguration()
        adjust(&configuration)
        let queues = PeerQueues(configuration)
        queues.add(PeerCounters(id: 2))
        queues.open(2)
        _ = queues.push((0..<count).map { heartbeat(1, 2, $0) })
        let first = queues.take(2)
        // What has been encoded makes room for as much again.
        queues.encoded(2, messages: first.count, bytes: first.reduce(0) { $0 + $1.size })
        _ = queues.push((0..<count).map { heartbeat(1, 2, $0) })
        #expect(queues.take(2).count == first.count)
        return first.count
    }

    @Test func aQueueHoldsExactlyItsBytesAndAlwaysOneMessageThatFitsAFrame() {
        let size = heartbeat(1, 2, 0).encodedSizeBound
        #expect([3 * size, 3 * size - 1, 1].map { bytes in accepted(5) { $0.maxQueuedBytes = bytes } } == [3, 2, 1])
        // The kind of a frame takes a byte.
        #expect([size + 1, size].map { bytes in accepted(5) { $0.maxFrameBytes = bytes } } == [5, 0])
    }

    @Test func theWaitBetweenAttemptsDoublesUpToItsLimit() {
        let context = PeerContext(
            loop: MultiThreadedEventLoopGroup.singleton.next(), identity: identity(1), configuration: .init(),
            inbox: RecordingInbox(cluster: ClusterDescription(clusterID: 1, members: [], version: "")),
            queues: PeerQueues(.init()), disk: .singleton, snapshotDirectory: "")
        var backoff = context.retryBackoff
        let waits = (0..<8).map { _ in backoff.next().wholeMilliseconds }
        #expect(waits == [50, 100, 200, 400, 800, 1600, 2000, 2000])
    }
}
