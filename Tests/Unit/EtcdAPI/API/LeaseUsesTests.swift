import NIOCore
import Testing

@testable import MoonraftAPI
@testable import MoonraftRPC

@Suite struct LeaseUsesTests {
    private var uses = LeaseUses()

    private mutating func note(_ lease: Int64, ttlSeconds: Int64, atSecond second: Int64) {
        let time = NIODeadline.uptimeNanoseconds(1) + .seconds(second)
        uses.note(lease, ttlSeconds: ttlSeconds, LeaseUses.Use(peer: PeerAddress(nil), user: "app", time: time))
    }

    @Test mutating func shortLeasesDoNotPileUpAfterTheyHaveExpired() {
        for second: Int64 in 1...1000 { note(second, ttlSeconds: 2, atSecond: second) }

        let remembered = (1...1000).filter { uses[$0] != nil }
        #expect(remembered.count < 150)
        #expect(Array(remembered.suffix(60)) == Array(941...1000))
    }

    @Test(arguments: [600, Int64.max])
    mutating func aLeaseThatANewLeaderMayHaveExtendedOutlastsShortOnes(ttlSeconds: Int64) {
        note(-1, ttlSeconds: ttlSeconds, atSecond: 0)
        for second: Int64 in 1...1250 { note(second, ttlSeconds: 2, atSecond: second) }

        #expect(uses[-1]?.user == "app")
    }

    @Test mutating func longLeasesFillAtMostTwoGenerations() {
        let leases = 1...Int64(3 * LeaseUses.maxLeasesPerGeneration)
        for lease in leases { note(lease, ttlSeconds: 3600, atSecond: 0) }

        let remembered = leases.count { uses[$0] != nil }
        #expect((LeaseUses.maxLeasesPerGeneration...2 * LeaseUses.maxLeasesPerGeneration).contains(remembered))
    }
}
