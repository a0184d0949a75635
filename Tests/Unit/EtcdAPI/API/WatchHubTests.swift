// How watchers move between the history and live events. Each must get every event once, in order.

import Foundation
import MoonraftBlockingClient
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct WatchHubTests {
    private func open(_ served: ServedNode, from revision: Int64) throws -> BlockingStream {
        let stream = served.client.openStream(Method.watch.path)
        let request = Etcdserverpb_WatchRequest.with {
            $0.createRequest.key = Data("k".utf8)
            $0.createRequest.startRevision = revision
        }
        stream.send(request.encoded)
        #expect((try stream.take() as Etcdserverpb_WatchResponse).created)
        return stream
    }

    private func revisions(_ stream: BlockingStream, through last: Int64) throws -> [Int64] {
        var seen: [Int64] = []
        while seen.last ?? 0 < last {
            seen += (try stream.take() as Etcdserverpb_WatchResponse).events.map(\.kv.modRevision)
        }
        return seen
    }

    @Test func watchersOfOneKeyStartAtTheirOwnRevisions() throws {
        try withNode { served in
            for _ in 2...6 { #expect(served.write("k") == .ok) }
            let starts: [Int64] = [2, 5, 7, 9]
            let streams = try starts.map { try open(served, from: $0) }
            for _ in 7...10 { #expect(served.write("k") == .ok) }
            for (start, stream) in zip(starts, streams) {
                #expect(try revisions(stream, through: 10) == Array(start...10))
                stream.cancel()
            }
        }
    }

    @Test func eventsThatOverflowTheQueueOfTheLoopAreReadFromTheHistory() throws {
        try withNode(options: { $0.eventQueueBytes = 1 }) { served in
            let stream = try open(served, from: 2)
            let writes = try (2...101).map { _ in try served.open(.put, Encoded.put("k")) }
            for write in writes { #expect(try write.end().status == .ok) }
            #expect(try revisions(stream, through: 101) == Array(2...101))
            stream.cancel()
        }
    }

    @Test func aCompactionEndsOnlyTheWatchersThatNeedWhatItRemoved() throws {
        try withNode { served in
            for _ in 2...6 { #expect(served.write("k") == .ok) }
            #expect(served.call(.compact, Encoded.compaction(4)) == .ok)
            let tooOld = try open(served, from: 3)
            let justInTime = try open(served, from: 4)
            let end: Etcdserverpb_WatchResponse = try tooOld.take()
            #expect(end.canceled && end.compactRevision == 4)
            #expect(try revisions(justInTime, through: 6) == [4, 5, 6])
            tooOld.cancel()
            justInTime.cancel()
        }
    }
}
