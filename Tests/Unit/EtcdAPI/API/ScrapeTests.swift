// How often the metrics page is built, and in which encoding it is sent.

import NIOCore
import Testing

@testable import MoonraftAPI

@Suite struct ScrapeTests {
    @Test func aFewBuildsRunAtOnceAndFurtherOnesGetAnEighthOfTheTime() {
        var pace = MetricsPage.Pace()
        var now = NIODeadline.uptimeNanoseconds(0) + .hours(1)
        var waits: [TimeAmount] = []
        for _ in 0..<8 {
            let start = max(now, pace.nextBuild)
            waits.append(start - now)
            now = start + .milliseconds(100)
            pace.built(from: start, to: now)
        }
        #expect(waits == [0, 0, 0, 0, 0, 0, 200, 700].map(TimeAmount.milliseconds))
    }

    @Test func gzipMustBeNamedWithAWeightAboveZero() {
        for header in ["gzip", "br, GZIP", "gzip; q=0.5, br"] { #expect(MetricsPage.acceptsGzip(header), "\(header)") }
        for header in ["", "identity", "gzip;q=0", "gzip;q=x", "x-gzipped"] {
            #expect(!MetricsPage.acceptsGzip(header), "\(header)")
        }
    }
}
