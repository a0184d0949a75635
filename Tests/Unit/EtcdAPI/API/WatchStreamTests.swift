// The conversation on a watch stream: ids, rejections, history, progress, fragments, and clients that do not read.

import Foundation
import MoonraftBlockingClient
import MoonraftRPC
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

private typealias Response = Etcdserverpb_WatchResponse

@Suite struct WatchStreamTests {
    private let progress = Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() }.encoded

    private func cancel(_ id: Int64) -> [UInt8] {
        Etcdserverpb_WatchRequest.with { $0.cancelRequest.watchID = id }.encoded
    }

    private func response(_ stream: BlockingStream, _ request: [UInt8]) throws -> Response {
        stream.send(request)
        return try stream.take()
    }

    @Test func newWatchersGetTheNextIDThatIsFree() throws {
        try withStillNode { still in
            let stream = try still.open(.watch)
            let ids = try [Int64(1), 0, 0, 0].map { id in
                try response(stream, Encoded.watch("k") { $0.watchID = id }).watchID
            }
            #expect(ids == [1, 0, 2, 3])
            // An unknown id gets no response.
            stream.send(cancel(9))
            let cancelled = try response(stream, cancel(3))
            #expect(
                cancelled
                    == .with {
                        $0.header = still.header(1)
                        $0.watchID = 3
                        $0.canceled = true
                    })
            let created = try response(stream, Encoded.watch("k"))
            #expect(
                created
                    == .with {
                        $0.header = still.header(1)
                        $0.watchID = 4
                        $0.created = true
                    })
            var statistics = try still.statistics()
            #expect(statistics.watchStreams == 1 && statistics.watchers == 4 && statistics.slowWatchers == 0)
            stream.cancel()
            #expect(eventually { (try? still.statistics().watchStreams) == 0 })
            statistics = try still.statistics()
            #expect(statistics.watchers == 0 && statistics.slowWatchers == 0)
        }
    }

    @Test func aRejectedWatcherIsCreatedAndCancelledInOneResponse() throws {
        try withStillNode { still in
            let stream = try still.open(.watch)
            #expect(try !response(stream, Encoded.watch("b", to: "\0") { $0.watchID = 5 }).canceled)
            let rejections = [
                (Encoded.watch("b", to: "a"), "mvcc: watcher range is empty"),
                (Encoded.watch("b", to: "b"), "mvcc: watcher range is empty"),
                (Encoded.watch("b") { $0.watchID = 5 }, "mvcc: duplicate watch ID provided on the WatchStream"),
                (
                    Encoded.watch("b") { $0.startRevision = -1 },
                    "etcdserver: mvcc: required revision has been compacted"
                ),
            ]
            for (request, reason) in rejections {
                var expected = Response()
                expected.header = still.header(1)
                expected.watchID = -1
                expected.cancelReason = reason
                expected.created = true
                expected.canceled = true
                #expect(try response(stream, request) == expected)
            }
        }
    }

    @Test func eachWatcherBeginsAtItsOwnRevision() throws {
        try withNode { served in
            for _ in 2...4 { #expect(served.write("k") == .ok) }
            let expected: [Int64: [Int64]] = [0: [5, 6], 1: [2, 3, 4, 5, 6], 4: [4, 5, 6], 5: [5, 6], 6: [6]]
            let streams = try expected.keys.map { start in
                let stream = try served.open(.watch, Encoded.watch("k") { $0.startRevision = start })
                #expect(try stream.take(Response.self).header.revision == 4)
                // The client's half of the stream is not needed any more.
                stream.closeSend()
                return (start, stream)
            }
            for _ in 5...6 { #expect(served.write("k") == .ok) }
            for (start, stream) in streams {
                var revisions: [Int64] = []
                while revisions.last != 6 { revisions += try stream.take(Response.self).events.map(\.kv.modRevision) }
                #expect(revisions == expected[start], "from \(start)")
            }
            #expect(try served.statistics().eventsSent == 13)
        }
    }

    @Test func aWatcherBeforeTheCompactionEndsAndKeepsItsIDUntilItIsCancelled() throws {
        try withNode(options: { $0.maxWatchersPerStream = 2 }) { served in
            for _ in 2...4 { #expect(served.write("k") == .ok) }
            #expect(served.call(.compact, Encoded.compaction(4)) == .ok)
            let stream = try served.open(.watch)
            #expect(
                try response(
                    stream,
                    Encoded.watch("k") {
                        $0.watchID = 7
                        $0.startRevision = 3
                    }
                ).created)
            var ended = Response()
            ended.header = served.header(0)
            ended.watchID = 7
            ended.canceled = true
            ended.compactRevision = 4
            #expect(try stream.take(Response.self) == ended)
            #expect(try served.statistics().watchers == 0)
            #expect(try response(stream, Encoded.watch("k") { $0.watchID = 7 }).cancelReason.contains("duplicate"))
            #expect(try !response(stream, Encoded.watch("k") { $0.startRevision = 4 }).canceled)
            #expect(try stream.take(Response.self).events.map(\.kv.modRevision) == [4])
            #expect(try response(stream, Encoded.watch("k")).cancelReason.contains("too many"))
            #expect(try response(stream, cancel(7)).canceled)
            #expect(try !response(stream, Encoded.watch("k") { $0.watchID = 7 }).canceled)
        }
    }

    @Test func progressIsReportedOnlyIfEveryWatcherHasComeSoFar() throws {
        try withNode { served in
            let stream = try served.open(.watch)
            func reached(_ revision: Int64) -> Response {
                .with {
                    $0.header = served.header(revision)
                    $0.watchID = -1
                }
            }
            #expect(served.write("other") == .ok)
            #expect(try response(stream, progress) == reached(2))
            #expect(try response(stream, Encoded.watch("a")).created)
            #expect(try response(stream, Encoded.watch("b") { $0.startRevision = 4 }).created)
            #expect(served.write("other") == .ok)
            stream.send(progress)
            #expect(try response(stream, Encoded.watch("c")).created)
            #expect(served.write("other") == .ok)
            #expect(try response(stream, progress) == reached(4))
        }
    }

    @Test func onlyWatchersThatAskedAndHaveBegunAreNotifiedOfProgress() throws {
        try withStillNode(options: { $0.progressNotifyInterval = .milliseconds(5) }) { still in
            let stream = try still.open(.watch)
            #expect(try response(stream, Encoded.watch("k")).created)
            #expect(
                try response(
                    stream,
                    Encoded.watch("k") {
                        $0.progressNotify = true
                        $0.startRevision = 2
                    }
                ).created)
            #expect(try response(stream, Encoded.watch("k") { $0.progressNotify = true }).created)
            for _ in 0..<3 {
                #expect(
                    try stream.take(Response.self)
                        == .with {
                            $0.header = still.header(1)
                            $0.watchID = 2
                        })
            }
        }
    }

    @Test func aDeleteEventCarriesThePairBeforeIt() throws {
        try withNode { served in
            #expect(served.write("k", "old") == .ok)
            let before = try #require(try served.read("k"))
            let stream = try served.open(.watch)
            #expect(try response(stream, Encoded.watch("", to: "\0") { $0.prevKv = true }).created)
            #expect(served.delete("k") == .ok)
            var event = Mvccpb_Event()
            event.type = .delete
            event.kv.key = before.key
            event.kv.modRevision = 3
            event.prevKv = before
            #expect(
                try stream.take(Response.self)
                    == .with {
                        $0.header = served.header(3)
                        $0.events = [event]
                    })
        }
    }

    /// The limit is that of requests and 512 KiB, which is room for six of these events.
    @Test func aLargeRevisionIsSplitBetweenEventsForWatchersThatAsked() throws {
        try withNode(options: { $0.maxRequestBytes = 110_000 }) { served in
            let keys = (10..<23).map { "k\($0)" }
            for key in keys { #expect(served.write(key, String(repeating: "x", count: 100_000)) == .ok) }
            let streams = try [true, false].map { asks in
                try served.open(
                    .watch,
                    Encoded.watch("k", to: "l") {
                        $0.prevKv = true
                        $0.fragment = asks
                    })
            }
            for stream in streams { #expect(try stream.take(Response.self).created) }
            #expect(served.delete("k", to: "l") == .ok)
            for (stream, sizes) in zip(streams, [[6, 6, 1], [13]]) {
                var parts: [Response] = []
                repeat { parts.append(try stream.take()) } while parts.last?.fragment == true
                #expect(parts.map(\.events.count) == sizes && parts.flatMap(\.events).map(\.kv.key.asText) == keys)
            }
            #expect(try served.statistics().eventsSent == 26)
        }
    }

    @Test func aWatcherWhoseClientPausesIsShownAsSlowAndMissesNothing() throws {
        try withNode { served in
            let call = try InProcessCall(served, .watch, Encoded.watch("k", to: "l"), from: "10.0.0.7")
            #expect(try call.take(Response.self).created)
            let last = 1 + (try call.clog(with: "k", of: served))
            for key in ["k", "other", "k"] { #expect(served.write(key) == .ok) }
            #expect(eventually { (try? served.statistics().pendingEvents) == 3 })
            #expect(try served.statistics().slowWatchers == 1)
            let slow = try #require(try served.onLoop { $0.laggingWatchers(atMost: 20) }.first)
            #expect(slow.peer == "10.0.0.7:4711" && slow.behind == 3)
            #expect(Array(slow.key) == Array("k".utf8) && Array(slow.rangeEnd) == Array("l".utf8))
            try call.read(true)
            let expected = Array(2...last) + [last + 1, last + 3]
            var revisions: [Int64] = []
            while revisions.count < expected.count {
                revisions += try call.take(Response.self).events.map(\.kv.modRevision)
            }
            #expect(revisions == expected)
            #expect(eventually { (try? served.statistics().slowWatchers) == 0 })
            try call.request(progress)
            #expect(
                try call.take(Response.self)
                    == .with {
                        $0.header = served.header(last + 3)
                        $0.watchID = -1
                    })
            try call.cancel()
        }
    }

    @Test func filtersArePackedOrSeparateAndUnknownOnesAreIgnored() throws {
        func variant(_ bytes: [UInt8]) throws -> EventVariant {
            try bytes.withUnsafeBytes { try WatchCreateRequest($0).variant }
        }
        #expect(try variant([0x28, 0]) == EventVariant(withoutPuts: true))
        #expect(try variant([0x28, 1, 0x28, 7]) == EventVariant(withoutDeletes: true))
        #expect(try variant([0x2A, 2, 1, 0]) == EventVariant(withoutPuts: true, withoutDeletes: true))
    }

    @Test func theRequestsOfAStreamTakeEffectInTheOrderOfTheirArrival() {
        let order = RequestOrder()
        var done: [String] = []
        order.next { done.append("a") }
        let first = order.enter()
        let second = order.enter()
        order.next { done.append("d") }
        order.evaluated(second) { done.append("c") }
        #expect(done == ["a"] && order.count == 3)
        order.evaluated(first) { done.append("b") }
        #expect(done == ["a", "b", "c", "d"] && order.count == 0)
        order.evaluated(order.enter()) {
            order.next { done.append("f") }
            done.append("e")
        }
        #expect(done == ["a", "b", "c", "d", "e", "f"])
    }
}
