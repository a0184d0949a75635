// A large revision reaches its watchers in one response, although the member never holds that response as a whole.

import Foundation
import MoonraftAPIOptions
import MoonraftBlockingClient
import MoonraftMVCC
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

private typealias Response = Etcdserverpb_WatchResponse

@Suite struct LargeRevisionTests {
    private let value = String(repeating: "x", count: 100_000)
    private let progress = Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() }.encoded

    private func keys(_ numbers: Range<Int>) -> [String] { numbers.map { "k\(10_000 + $0)" } }

    /// Writes 60 keys with 6 MB in all. The next revision is 8.
    private func withLargeValues(_ body: (ServedNode) throws -> Void) throws {
        try withNode { served in
            for first in stride(from: 0, to: 60, by: 10) {
                #expect(served.call(.txn, Encoded.txn(putting: keys(first..<first + 10), value)) == .ok)
            }
            try body(served)
        }
    }

    private func watch(id: Int64 = 0, from revision: Int64 = 0, fragment: Bool = false) -> [UInt8] {
        Encoded.watch("k", to: "l") {
            $0.watchID = id
            $0.prevKv = true
            $0.startRevision = revision
            $0.fragment = fragment
        }
    }

    private func isWholeDelete(_ events: [Mvccpb_Event]) -> Bool {
        let value = Data(value.utf8)
        return events.map(\.kv.key.asText) == keys(0..<60)
            && events.allSatisfy { $0.type == .delete && $0.kv.modRevision == 8 && $0.prevKv.value == value }
    }

    /// A client that has stopped reading inside the response to the delete. Its watcher 1 watches the key "other".
    private func pauseInsideDelete(_ served: ServedNode, fragment: Bool = false) throws -> InProcessCall {
        let call = try InProcessCall(served, .watch, watch(fragment: fragment))
        try call.request(Encoded.watch("other"))
        for _ in 0..<2 { #expect(try call.take(Response.self).created) }
        try call.read(false)
        #expect(served.delete("k", to: "l") == .ok)
        #expect(try call.waitUntilFull() < 2 << 20)
        return call
    }

    @Test(arguments: [true, false])
    func previousValuesArriveInOneMessageBeforeLaterEvents(isLive: Bool) throws {
        try withLargeValues { served in
            if !isLive { #expect(served.delete("k", to: "l") == .ok) }
            let stream = try served.open(.watch, watch(from: 8))
            #expect(try stream.take(Response.self).created)
            if isLive { #expect(served.delete("k", to: "l") == .ok) }
            #expect(served.write("k") == .ok)
            let delete: Response = try stream.take()
            let isWhole = isWholeDelete(delete.events)
            #expect(isWhole && !delete.fragment && delete.header == served.header(8))
            #expect(try stream.take(Response.self).events.map(\.kv.modRevision) == [9])
            #expect(try served.statistics().eventsSent == 61)
        }
    }

    @Test(arguments: [2_048, 2_049], [true, false])
    func eachWatcherOfAStreamGetsItsOwnEvents(count: Int, isLive: Bool) throws {
        func configure(_ options: inout APIOptions) {
            options.maxTxnOps = count
            options.maxWatchBatchEvents = 2_048
        }
        try withNode(options: configure) { served in
            func write() {
                #expect(served.call(.txn, Encoded.txn(putting: keys(0..<count))) == .ok)
                #expect(served.delete("k", to: "l") == .ok && served.write("z") == .ok)
            }
            let all = keys(0..<count)
            let watchers: [(String, String, [Etcdserverpb_WatchCreateRequest.FilterType], responses: [[String]])] = [
                ("k", "l", [], [all, all]),
                ("k", "l", [.noput], [all]),
                ("k", "l", [.noput, .nodelete], []),
                ("k10500", "k11700", [.nodelete], [keys(500..<1700)]),
                ("k12000", "", [.noput], [["k12000"]]),
                ("z", "", [], [["z"]]),
            ]
            if !isLive { write() }
            let stream = try served.open(.watch)
            for (key, end, filters, _) in watchers {
                stream.send(
                    Encoded.watch(key, to: end) {
                        $0.startRevision = 2
                        $0.filters = filters
                    })
            }
            if isLive { write() }
            var seen = [[[String]]](repeating: [], count: watchers.count)
            while seen.joined().count < watchers.flatMap(\.responses).count {
                let response: Response = try stream.take()
                if !response.created { seen[Int(response.watchID)].append(response.events.map(\.kv.key.asText)) }
            }
            #expect(seen == watchers.map(\.responses))
            #expect(eventually { (try? served.statistics().slowWatchers) == 0 } && served.isWaiting(stream))
        }
    }

    @Test(arguments: [true, false])
    func neitherProgressNorOtherEventsInterruptAResponse(fragment: Bool) throws {
        try withLargeValues { served in
            let call = try pauseInsideDelete(served, fragment: fragment)
            #expect(served.write("other") == .ok)
            try call.request(progress)
            try call.read(true)
            var parts: [Response] = []
            repeat { parts.append(try call.take()) } while parts.last?.fragment == true
            let isWhole = isWholeDelete(parts.flatMap(\.events))
            #expect(isWhole && (parts.count > 1) == fragment)
            #expect(try call.take(Response.self).events.map(\.kv.key.asText) == ["other"])
            let reached: Response = try call.take()
            #expect(reached.watchID == -1 && reached.header.revision == 9)
            try call.cancel()
        }
    }

    @Test func aCancellationFollowsTheResponseThatHasBegun() throws {
        try withLargeValues { served in
            let call = try pauseInsideDelete(served)
            try call.request(Etcdserverpb_WatchRequest.with { $0.cancelRequest.watchID = 0 }.encoded)
            try call.request(watch(id: 7))
            try call.read(true)
            #expect(try call.take(Response.self).events.count == 60)
            #expect(try call.take(Response.self).canceled)
            #expect(try call.take(Response.self).watchID == 7)
            try call.cancel()
        }
    }

    @Test(arguments: [true, false])
    func aCompactionWaitsUntilTheClientHasReadOrLeft(reads: Bool) throws {
        try withLargeValues { served in
            let call = try pauseInsideDelete(served)
            #expect(served.write("k") == .ok)
            let compaction = try served.open(.compact, Encoded.compaction(9))
            #expect(eventually { served.node.store.compactRevision == 9 } && served.isWaiting(compaction))
            if reads {
                try call.read(true)
                let isWhole = isWholeDelete(try call.take(Response.self).events)
                #expect(isWhole)
                #expect(try call.take(Response.self).events.map(\.kv.modRevision) == [9])
            } else {
                try call.cancel()
            }
            #expect(try compaction.end().status == .ok)
            try call.cancel()
        }
    }

    @Test(arguments: [true, false])
    func aCompactionOfUnrelatedRevisionsDoesNotEndAStreamingWatcher(missesAnEvent: Bool) throws {
        try withLargeValues { served in
            let call = try pauseInsideDelete(served)
            #expect(served.write("x") == .ok && served.write("x") == .ok)
            let compaction = try served.open(.compact, Encoded.compaction(10))
            #expect(eventually { served.node.store.compactRevision == 10 })
            if missesAnEvent { #expect(served.write("k") == .ok) }
            try call.read(true)
            #expect(try call.take(Response.self).events.count == 60)
            if !missesAnEvent { #expect(served.write("k") == .ok) }
            #expect(try call.take(Response.self).events.map(\.kv.modRevision) == [11])
            #expect(try compaction.end().status == .ok)
            try call.cancel()
        }
    }

    @Test func aCompactionOfAMissedEventEndsAStreamingWatcher() throws {
        try withLargeValues { served in
            let call = try pauseInsideDelete(served)
            #expect(served.write("k") == .ok && served.write("x") == .ok)
            let compaction = try served.open(.compact, Encoded.compaction(10))
            #expect(eventually { served.node.store.compactRevision == 10 })
            try call.read(true)
            #expect(try call.take(Response.self).events.count == 60)
            #expect(try call.take(Response.self).compactRevision == 10)
            #expect(try compaction.end().status == .ok)
            try call.cancel()
        }
    }

    @Test func aLargeRevisionThatPassesDuringAnotherFollowsIt() throws {
        try withLargeValues { served in
            for key in keys(100..<105) { #expect(served.write(key, String(repeating: value, count: 10)) == .ok) }
            let call = try InProcessCall(served, .watch, watch())
            #expect(try call.take(Response.self).created)
            try call.read(false)
            #expect(served.delete("k", to: "k10100") == .ok && served.delete("k", to: "l") == .ok)
            try call.waitUntilFull()
            try call.read(true)
            #expect(try (0..<2).map { _ in try call.take(Response.self).events.count } == [60, 5])
            try call.cancel()
        }
    }

    @Test func aDeleteOfSomeThousandSmallKeysIsNotStreamed() throws {
        try withNode(options: { $0.maxTxnOps = 5_000 }) { served in
            #expect(served.call(.txn, Encoded.txn(putting: keys(0..<5_000))) == .ok)
            let call = try InProcessCall(served, .watch, watch())
            #expect(try call.take(Response.self).created)
            #expect(served.delete("k", to: "l") == .ok)
            #expect(try call.take(Response.self).events.count == 5_000)
            #expect(try served.onLoop { _ in call.partCount } == 0)
            try call.cancel()
        }
    }

    @Test func aPausedClientDelaysNoOtherStream() throws {
        try withLargeValues { served in
            let stream = try served.open(.watch, watch())
            #expect(try stream.take(Response.self).created)
            let paused = try pauseInsideDelete(served)
            #expect(served.write("k") == .ok)
            #expect(try (0..<2).map { _ in try stream.take(Response.self).events.count } == [60, 1])
            try paused.cancel()
        }
    }
}
