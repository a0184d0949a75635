import Testing

@testable import MoonraftPeering

@Suite struct PeerClockTests {
    @Test func aSlowNetworkIsNoWrongClock() {
        var clock = PeerClock()
        let offsets = [96, 97, 100, 101].map { second in
            PeerClock.payload(ping: Array(1...8), wallTime: .seconds(second)).withUnsafeBytes { _ = clock.receive($0) }
            return clock.takeOffset(roundTrip: .seconds(3), wallTime: .seconds(100))
        }
        #expect(offsets == [.seconds(-1), .zero, .zero, .seconds(1)])
        #expect(clock.takeOffset(roundTrip: .zero, wallTime: .zero) == nil)
    }

    @Test func aDifferenceIsLoggedOnceUntilTheClocksAgree() {
        var clock = PeerClock()
        let reported = [1_000, 1_001, 500, 5_000, 499, -1_001].filter { clock.shouldReport(.milliseconds($0)) }
        #expect(reported == [1_001, -1_001])
    }
}
