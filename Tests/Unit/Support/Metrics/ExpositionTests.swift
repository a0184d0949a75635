// The text of a scrape, compared with text written by hand.

import Testing

@testable import MoonraftMetrics

@Suite struct ExpositionTests {
    @Test func everyLineOfAHistogramHasItsLabels() {
        var exposition = Exposition()
        exposition.write(.gauge("up", "A \"gauge\"."), 1)
        exposition.append("other 2\n")
        exposition.histogram("h", labels: [("a", "1"), ("b", "2")], bounds: [0.5, 2], counts: [1, 0, 4], sum: 17.25)
        #expect(
            exposition.text == """
                # HELP up A "gauge".
                # TYPE up gauge
                up 1
                other 2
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
        exposition.sample("m", labels: [("k", value)], 0)
        #expect(exposition.text == "m{k=\"\(escaped)\"} 0\n")
    }

    @Test func numbersWithoutDigitsAndLargeOnes() {
        let numbers: [Double] = [.nan, -.infinity, 999_999_999_999_999, -0.25, 1e18]
        #expect(numbers.map(Exposition.number) == ["NaN", "-Inf", "999999999999999", "-0.25", "1e+18"])
    }

    @Test func aDurationCountsInTheFirstBucketThatHoldsIt() {
        let histogram = DurationHistogram(HistogramBuckets(start: 1, factor: 3, count: 3))
        #expect(histogram.buckets.upperBounds == [1, 3, 9])
        for nanoseconds: UInt64 in [0, 1_000_000_000, 1_000_000_001, 9_000_000_000, 9_999_999_999] {
            histogram.observe(.nanoseconds(nanoseconds))
        }
        #expect(histogram.snapshot.counts == [2, 1, 1, 1] && histogram.snapshot.sumSeconds == 21)
    }

    @Test func aGaugeForgetsItsLastValue() {
        let counters = CounterArray(count: 2)
        counters.set(1, 9)
        counters.set(1, 4)
        #expect(counters[0] == 0 && counters[1] == 4)
    }
}
