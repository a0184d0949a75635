import MoonraftBase
import Testing

@Suite struct RateBucketTests {
    /// How many tokens the bucket yields at each of these times.
    private func taken(from bucket: RateBucket, atMilliseconds times: [Int]) -> [Int] {
        var bucket = bucket
        return times.map { time in (0..<30).count { _ in bucket.take(now: .distantPast + .milliseconds(time)) } }
    }

    @Test func aBucketNeverHoldsMoreThanItsCapacity() {
        var bucket = RateBucket(burst: 5, perSecond: 10)
        bucket.credit(50)
        #expect(taken(from: bucket, atMilliseconds: [0, 99, 100, 400, 60_000, 9_000_000]) == [5, 0, 1, 3, 5, 5])
    }

    @Test func unusedTokensCanBeSavedBeyondTheBurst() {
        let bucket = RateBucket(burst: 5, perSecond: 10, savedSeconds: 2)
        #expect(taken(from: bucket, atMilliseconds: [0, 60_000]) == [5, 20])
    }

    @Test func fractionsOfATokenAddUp() {
        let times = Array(stride(from: 0, through: 2100, by: 7))
        #expect(taken(from: RateBucket(burst: 10, perSecond: 100), atMilliseconds: times).reduce(0, +) == 220)
    }

    @Test func anEarlierTimeEarnsNothing() {
        #expect(taken(from: RateBucket(burst: 5, perSecond: 10), atMilliseconds: [900, 0, 900]) == [5, 0, 0])
    }

    @Test func aRateOfZeroAllowsOnlyTheBurst() {
        #expect(taken(from: RateBucket(burst: 5, perSecond: 0), atMilliseconds: [0, 60_000]) == [5, 0])
    }

    @Test func aPeriodBeginsWithItsFirstEvent() {
        let bucket = RateBucket(burst: 5, every: .seconds(1), now: .distantPast)
        #expect(taken(from: bucket, atMilliseconds: [500, 1499, 1500]) == [5, 0, 5])
    }

    @Test func noNumberOfSecondsTraps() {
        let seconds: [Double] = [-1, .nan, 0.25, 1e30, .infinity]
        #expect(seconds.map { Instant(seconds: $0).nanoseconds } == [0, 0, 250_000_000, .max, .max])
    }
}
