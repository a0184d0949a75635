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
        let headers = ["gzip", "br, GZIP", "gzip; q=0.5, br", "", "identity", "gzip;q=0", "gzip;q=x", "x-gzipped"]
        #expect(
            headers.filter { MetricsPage.Format(accept: "", acceptEncoding: $0).isCompressed }
                == Array(headers.prefix(3)))
    }

    @Test func protobufIsSentOnlyToWhoPrefersIt() {
        let protobuf = "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited"
        let headers = [
            protobuf, "\(protobuf);q=0.7,text/plain;version=0.0.4;q=0.3,*/*;q=0.1", "\(protobuf);escaping=allow-utf-8",
            "", "*/*", "\(protobuf);q=0", "text/plain, \(protobuf);q=0.5",
            protobuf.replacing("delimited", with: "text"),
            "application/vnd.google.protobuf", "application/openmetrics-text;version=1.0.0,text/plain;q=0.5",
        ]
        #expect(
            headers.filter { MetricsPage.Format(accept: $0, acceptEncoding: "").isProtobuf } == Array(headers.prefix(3))
        )
    }
}
