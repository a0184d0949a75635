import Testing

@testable import MoonraftAPI

struct EventPositionsTests {
    @Test(arguments: [(Array(5..<16_000), 0), ([0, 1, 3, 7, 8], 2)])
    func theEventsOfADeleteNeedNoMemoryForEachWatchedRange(matched: [Int], earlierRuns: Int) {
        var positions = EventPositions(matched[0]..<matched[0] + 1)
        for position in matched.dropFirst() { positions.append(position) }
        #expect(Array(positions.all) == matched && positions.count == matched.count)
        #expect(positions.earlierRuns.count == earlierRuns)
    }
}
