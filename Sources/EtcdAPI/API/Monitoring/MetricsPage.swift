// Serves `/metrics`.
//
// Requests that wait together share one build of the page. A build begins after the requests that it serves have
// arrived, so a client sees every change that it made before. Builds are paced, so scrapers get only a part of the loop's
// time.

import MoonraftGzip
import MoonraftMetrics
import MoonraftRPC
import NIOCore

/// The metrics page of one event loop, for all its ports. Confined to that loop.
final class MetricsPage {
    /// Decides when the next build may begin.
    struct Pace {
        /// Builds take at most about 1/`timeDivisor` of the loop's time.
        private static let timeDivisor: Int64 = 8
        /// Unused time carries over for this long, so a few scrapes in a row do not wait.
        private static let savedTime = TimeAmount.seconds(4)
        private static let maxWait = TimeAmount.seconds(1)

        private(set) var nextBuild = NIODeadline.uptimeNanoseconds(0)

        mutating func built(from start: NIODeadline, to end: NIODeadline) {
            let cost = TimeAmount.nanoseconds((end - start).nanoseconds * Self.timeDivisor)
            nextBuild = min(max(nextBuild, start - Self.savedTime) + cost, end + Self.maxWait)
        }
    }

    /// The form in which a scraper wants the page.
    struct Format: Hashable {
        static let text = "text/plain; version=0.0.4; charset=utf-8"
        static let protobuf =
            "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"

        let isProtobuf: Bool
        let isCompressed: Bool

        init(accept: String, acceptEncoding: String) {
            let ofProtobuf = Self.weight(of: Self.protobuf, in: accept)
            isProtobuf = ofProtobuf > 0 && ofProtobuf >= Self.weight(of: "text/plain", in: accept)
            isCompressed = Self.weight(of: "gzip", in: acceptEncoding) > 0
        }

        /// The weight that a header gives to a name with its parameters; 0 if it does not list it (RFC 9110, section 12.4.2).
        private static func weight(of wanted: String, in header: String) -> Double {
            func parts(_ text: some StringProtocol) -> [Substring] {
                text.lowercased().filter { !$0.isWhitespace && $0 != "\"" }.split(separator: ";")
            }
            let offers = String(decoding: header.utf8.prefix(1024), as: UTF8.self).split(separator: ",").map(parts)
            return offers.filter(Set(parts(wanted)).isSubset).map { offer in
                offer.first { $0.hasPrefix("q=") }.map { Double($0.dropFirst(2)) ?? 0 } ?? 1
            }.max() ?? 0
        }
    }

    private struct Scrape {
        let responder: HTTPResponder
        let format: Format
    }

    /// Each response is a copy of the page, so one build serves only this many. Connections take turns.
    private static let maxScrapesPerBuild = 16
    private static let queueLimits = QueueLimits(maxJobs: 4096, maxJobsPerFlow: 128)

    private let eventLoop: any EventLoop
    private let build: () -> EventLoopFuture<Exposition>
    private let waiting = WeightedQueue<Scrape>()
    private var pace = Pace()
    /// Whether a build is running or scheduled.
    private var isBusy = false

    init(_ eventLoop: any EventLoop, build: @escaping () -> EventLoopFuture<Exposition>) {
        self.eventLoop = eventLoop
        self.build = build
    }

    func serve(_ request: HTTPRequest, _ responder: HTTPResponder) {
        let format = Format(
            accept: request.header("accept") ?? "", acceptEncoding: request.header("accept-encoding") ?? "")
        let scrape = Scrape(responder: responder, format: format)
        let connection = Flow(sender: String(UInt(bitPattern: ObjectIdentifier(request.share))))
        let dropped = waiting.offer(scrape, to: connection, within: Self.queueLimits)
        dropped?.responder.respond(429)
        scheduleBuild()
    }

    private func scheduleBuild() {
        guard !isBusy, !waiting.isEmpty else { return }
        isBusy = true
        // Even without a wait, the loop must get to its sockets between two builds.
        let start = max(pace.nextBuild, eventLoop.now + .microseconds(200))
        eventLoop.assumeIsolated().scheduleTask(deadline: start) { [self] in run() }
    }

    private func run() {
        var scrapes: [Scrape] = []
        while scrapes.count < Self.maxScrapesPerBuild, let scrape = waiting.nextRoundRobin() {
            if scrape.responder.isOpen { scrapes.append(scrape) }
        }
        if scrapes.isEmpty { return isBusy = false }
        let start = eventLoop.now
        build().assumeIsolated().whenComplete { [self] page in
            respond(to: scrapes, with: page)
            pace.built(from: start, to: eventLoop.now)
            isBusy = false
            scheduleBuild()
        }
    }

    private func respond(to scrapes: [Scrape], with result: Result<Exposition, any Error>) {
        let page: Exposition
        do { page = try result.get() } catch {
            for scrape in scrapes { scrape.responder.respond(500, body: Array("\(error)\n".utf8)) }
            return
        }
        for (format, scrapes) in Dictionary(grouping: scrapes, by: \.format) {
            var body = format.isProtobuf ? page.protobuf : page.bytes
            var headers = [
                ("Content-Type", format.isProtobuf ? Format.protobuf : Format.text),
                ("Vary", "Accept, Accept-Encoding"),
            ]
            if format.isCompressed, let compressed = Gzip.deflate(body) {
                body = compressed
                headers.append(("Content-Encoding", "gzip"))
            }
            for scrape in scrapes { scrape.responder.respond(200, headers: headers, body: body) }
        }
    }
}
