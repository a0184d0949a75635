import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftReplica

@Suite struct PeerLivenessTests {
    private var liveness = PeerLiveness()

    @Test mutating func aPeerIsSilentAfterExactlyTheLimit() {
        liveness.received(from: 2, isMember: true, now: .second(1))
        liveness.received(from: 2, isMember: true, now: .second(5))
        #expect(liveness.hasHeard(from: 2, within: .seconds(1), now: .second(5.999)))
        #expect(!liveness.hasHeard(from: 2, within: .seconds(1), now: .second(6)))
    }

    @Test mutating func theRoundTripIsTheShortestRecentOneOfThisConnection() {
        liveness.measured(roundTrip: .milliseconds(1), to: 2)
        for _ in 1...PeerLiveness.roundTripSamples {
            #expect(liveness.roundTrip(to: 2) == .milliseconds(1))
            liveness.measured(roundTrip: .milliseconds(90), to: 2)
        }
        #expect(liveness.roundTrip(to: 2) == .milliseconds(90))
        liveness.disconnected(2)
        #expect(liveness.roundTrip(to: 2) == nil)
    }

    @Test mutating func anUnknownSenderIsNotRecorded() {
        liveness.received(from: 9, isMember: false, now: .second(1))
        #expect(liveness.lastHeard(from: 9) == nil)
    }

    @Test mutating func aPeerThatReconnectsMustBeHeardAgain() {
        liveness.received(from: 2, isMember: true, now: .second(1))
        liveness.disconnected(2)
        #expect(!liveness.isConnected(2) && liveness.isConnected(3))
        liveness.connected(2)
        #expect(liveness.isConnected(2))
        #expect(liveness.lastHeard(from: 2) == nil)
    }
}
