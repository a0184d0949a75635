// The text of a scrape, compared with text written by hand.

import Testing

@testable import MoonraftMetrics

@Suite struct ExpositionTests {
    @Test func everyLineOfAHistogramHasItsLabels() {
        var exposition = Exposition()
        exposition.write(.gauge("up", "A \"gauge\"."), 1)
        let histogram = Histogram(bounds: [0.5, 2], counts: [1, 0, 4], sum: 17.25)
        exposition.write(.histogram("h", "Help."), histograms: [([("a", "1"), ("b", "2")], histogram)])
        exposition.write(
            .histogram("empty", "Help."), DurationHistogram(HistogramBuckets(start: 1, factor: 2, count: 2)))
        #expect(
            exposition.text == """
                # HELP up A "gauge".
                # TYPE up gauge
                up 1
                # HELP h Help.
                # TYPE h histogram
                h_bucket{a="1",b="2",le="0.5"} 1
                h_bucket{a="1",b="2",le="2"} 1
                h_bucket{a="1",b="2",le="+Inf"} 5
                h_sum{a="1",b="2"} 17.25
                h_count{a="1",b="2"} 5

                """)
    }

    @Test(arguments: [("\\", "\\\\"), ("\"", "\\\""), ("\n", "\\n"), ("é\t", "é\t")])
    func eachSpecialCharacterOfALabelIsEscapedWhenItIsAlone(_ value: String, _ escaped: String) {
        var exposition = Exposition()
        exposition.write(.gauge("m", ""), labels: [("k", value)], 0)
        #expect(exposition.text.hasSuffix("\nm{k=\"\(escaped)\"} 0\n"))
    }

    @Test func numbersWithoutDigitsAndLargeOnes() {
        let numbers: [Double] = [.nan, -.infinity, 999_999_999_999_999, -0.25, 1e18]
        #expect(numbers.map(Exposition.number) == ["NaN", "-Inf", "999999999999999", "-0.25", "1e+18"])
    }

    @Test func aDurationCountsInTheFirstBucketThatHoldsIt() {
        let histogram = DurationHistogram(HistogramBuckets(start: 1, factor: 3, count: 3))
        #expect(histogram.snapshot.bounds == [1, 3, 9])
        for nanoseconds: UInt64 in [0, 1_000_000_000, 1_000_000_001, 9_000_000_000, 9_999_999_999] {
            histogram.observe(.nanoseconds(nanoseconds))
        }
        #expect(histogram.snapshot.counts == [2, 1, 1, 1] && histogram.snapshot.sum == 21)
    }

    @Test func aNativeBucketEndsAtItsBound() {
        var histogram = Histogram(bounds: [], counts: [0], sum: 0, native: NativeBuckets())
        for value in [0, 1, 1.01, 2, 0.5, -4, -4] { histogram.observe(value) }
        #expect(histogram.native?.positive == [-8: 1, 0: 1, 1: 1, 8: 1])
        #expect(histogram.native?.negative == [16: 2] && histogram.native?.zeroCount == 1)
        let durations = DurationHistogram(HistogramBuckets(start: 0.001, factor: 2, count: 1), unitsPerSecond: 1000)
        for duration in [Duration.zero, .milliseconds(1), .milliseconds(3), .seconds(1 << 30)] {
            durations.observe(duration)
        }
        #expect(
            durations.snapshot.native?.positive == [0: 1, 13: 1, 176: 1] && durations.snapshot.native?.zeroCount == 1)
    }

    @Test func nativeBucketsGetCoarserInsteadOfMore() throws {
        var histogram = Histogram(bounds: [], counts: [0], sum: 0, native: NativeBuckets())
        for exponent in -120...1020 {
            for sign in [FloatingPointSign.plus, .minus] {
                histogram.observe(Double(sign: sign, exponent: exponent, significand: 1))
            }
        }
        let native = try #require(histogram.native)
        #expect(
            native.schema == -4 && native.positive.count == 72 && native.positive[1] == 16
                && native.count == histogram.count)
    }

    @Test func aGaugeForgetsItsLastValue() {
        let counters = CounterArray(count: 2)
        counters.set(1, 9)
        counters.set(1, 4)
        #expect(counters[0] == 0 && counters[1] == 4)
    }
}
