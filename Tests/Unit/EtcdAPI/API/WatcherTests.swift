// What each watcher of a stream is promised: its own options, news while it is idle, and a place up to the limit.

import Foundation
import MoonraftBlockingClient
import MoonraftRPC
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

private func watch(
    _ stream: BlockingStream, _ key: String, id: Int64 = 0,
    _ options: (inout Etcdserverpb_WatchCreateRequest) -> Void = { _ in }
) throws -> Etcdserverpb_WatchResponse? {
    var create = Etcdserverpb_WatchCreateRequest()
    create.key = Data(key.utf8)
    create.watchID = id
    options(&create)
    stream.send(Etcdserverpb_WatchRequest.with { $0.createRequest = create }.encoded)
    return try stream.next()
}

@Test func onlyWatchersThatAskedGetThePairBefore() throws {
    try withNode { served in
        let stream = served.client.openStream(Method.watch.path)
        for id in Int64(1)...4 {
            #expect(try watch(stream, "k", id: id) { $0.prevKv = id % 2 == 0 }?.created == true)
        }
        #expect(served.write("k", "old") == .ok && served.write("k", "new") == .ok)
        var reported: [Int64: [String]] = [:]
        for _ in 0..<8 {
            guard let response: Etcdserverpb_WatchResponse = try stream.next() else { break }
            reported[response.watchID, default: []] += response.events.map {
                $0.hasPrevKv ? String(decoding: $0.prevKv.value, as: UTF8.self) : "-"
            }
        }
        #expect(reported == [1: ["-", "-"], 2: ["-", "old"], 3: ["-", "-"], 4: ["-", "old"]])
        stream.cancel()
    }
}

@Test func aStreamHasAsManyWatchersAsTheLimitSays() throws {
    try withNode(options: { $0.maxWatchersPerStream = 2 }) { served in
        let stream = served.client.openStream(Method.watch.path)
        #expect(try watch(stream, "a")?.canceled == false)
        #expect(try watch(stream, "b")?.canceled == false)
        let third = try watch(stream, "c")
        #expect(
            third?.canceled == true && third?.cancelReason == "moonraft: too many watchers on the stream")
        stream.cancel()
    }
}

/// An event is news, so it takes the place of one notification, but not of those that follow.
@Test func aWatcherHearsOfProgressAgainAfterAnEvent() throws {
    try withNode(options: { $0.progressNotifyInterval = .milliseconds(50) }) { served in
        let stream = served.client.openStream(Method.watch.path)
        #expect(try watch(stream, "k") { $0.progressNotify = true }?.created == true)
        for _ in 0..<2 {
            #expect(served.write("k") == .ok)
            var response: Etcdserverpb_WatchResponse?
            repeat { response = try stream.next() } while response?.events.isEmpty == true
            #expect(response?.events.count == 1)
            response = try stream.next()
            #expect(response?.events.isEmpty == true)
        }
        stream.cancel()
    }
}

/// What a client does not read fills its stream, and its watchers wait. One that is cancelled then has no more events.
@Test func aWatcherThatWaitsForItsClientCanBeCancelled() throws {
    try withNode { served in
        let stream = served.client.openStream(Method.watch.path)
        #expect(try watch(stream, "k", id: 1)?.created == true)
        for _ in 0..<12 { #expect(served.write("k", String(repeating: "x", count: 1_000_000)) == .ok) }
        stream.send(Etcdserverpb_WatchRequest.with { $0.cancelRequest.watchID = 1 }.encoded)
        // The response to this call means that the server has read the cancellation, too.
        #expect(served.write("k") == .ok)
        var events = 0
        var response: Etcdserverpb_WatchResponse?
        repeat {
            response = try stream.next()
            events += response?.events.count ?? 0
        } while response?.canceled == false
        #expect(response?.watchID == 1 && events < 12)
        guard case .timedOut = stream.receive(timeout: .milliseconds(300)) else {
            Issue.record("something came after the end of the watcher")
            return
        }
        // The stream is still of use.
        #expect(try watch(stream, "k", id: 1)?.created == true)
        stream.cancel()
    }
}

/// The queue between the replica and the watchers is short. Further events are read from the store.
@Test func noEventIsLostWhenTheQueueIsFull() throws {
    try withNode(options: { $0.eventQueueLength = 4 }) { served in
        let stream = served.client.openStream(Method.watch.path)
        #expect(try watch(stream, "k")?.created == true)
        let puts = (0..<500).map { number in
            let put = Etcdserverpb_PutRequest.with {
                $0.key = Data("k".utf8)
                $0.value = Data("\(number)".utf8)
            }
            return served.client.begin(Method.put.path, put.encoded)
        }
        for put in puts { _ = try put.response().get() }
        var revisions: [Int64] = []
        while revisions.count < puts.count, let response: Etcdserverpb_WatchResponse = try stream.next() {
            revisions += response.events.map(\.kv.modRevision)
        }
        #expect(revisions == Array(2..<Int64(puts.count + 2)))
        stream.cancel()
    }
}

@Test func watchersWithLongAndShortIDsEachGetTheirOwn() throws {
    try withNode { served in
        let stream = served.client.openStream(Method.watch.path)
        let ids: [Int64] = [.min, 0, .max, 300, 1]
        for id in ids { #expect(try watch(stream, "k", id: id)?.created == true) }
        // The queue of a stream copies the short event and shares the long one.
        for value in ["short", String(repeating: "long", count: 500)] {
            #expect(served.write("k", value) == .ok)
            var reported: Set<Int64> = []
            for _ in ids {
                guard let response: Etcdserverpb_WatchResponse = try stream.next() else { break }
                #expect(response.events.map(\.kv.value) == [Data(value.utf8)] && !response.fragment)
                reported.insert(response.watchID)
            }
            #expect(reported == Set(ids))
        }
        stream.cancel()
    }
}
