// Ranges: in chunks, on which thread they are read, how long a response may be, and what the log says about them.

import Foundation
import MoonraftAPIOptions
import MoonraftBase
import MoonraftRPC
import MoonraftReplica
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct RangeResponseTests {
    private func keys(_ count: Int) -> [String] { (0..<count).map { "k\(100 + $0)" } }

    private func chunks(
        _ served: ServedNode, _ options: (inout Etcdserverpb_RangeRequest) -> Void = { _ in }
    ) throws -> [Etcdserverpb_RangeResponse] {
        let sent = try served.open(.rangeStream, Encoded.range("k", to: "l", options)).end()
        #expect(sent.status == .ok)
        return try sent.messages.map { try Etcdserverpb_RangeStreamResponse(serializedBytes: $0).rangeResponse }
    }

    /// What the log says about a call. The served node reports every call as slow.
    private func report(_ served: ServedNode, _ method: MoonraftAPI.Method, _ message: [UInt8]) throws -> SlowRequest {
        // The loop reports an earlier call in the turn that responds to it.
        try served.onLoop { _ in }
        let known = served.slowRequests.count
        served.call(method, message)
        #expect(eventually { served.slowRequests.count > known })
        return try #require(served.slowRequests.last)
    }

    @Test func chunksDoubleAndOnlyTheLastHasHeaderAndCount() throws {
        try withNode { served in
            #expect(served.call(.txn, Encoded.txn(putting: keys(100))) == .ok)
            let all = try chunks(served)
            #expect(all.map(\.kvs.count) == [10, 20, 40, 30] && all.flatMap(\.kvs).map(\.key.asText) == keys(100))
            #expect(all.map(\.hasHeader) == [false, false, false, true] && all.last?.header == served.header(2))
            #expect(all.map(\.count) == [0, 0, 0, 100] && !all.contains(where: \.more))
            for (limit, sizes) in [(Int64(3), [3]), (10, [10]), (31, [10, 20, 1]), (100, [10, 20, 40, 30])] {
                let limited = try chunks(served) { $0.limit = limit }
                #expect(limited.map(\.kvs.count) == sizes)
                #expect(limited.last?.count == 100 && limited.last?.more == (limit < 100))
            }
            #expect(try chunks(served) { $0.countOnly = true }.map(\.count) == [100])
        }
    }

    @Test func aStreamedRangeOfAnOldRevisionStaysThereAndHasThePresentHeader() throws {
        try withNode { served in
            // A key that continues the last one of a chunk must not be passed over.
            let keys = keys(10) + ["k109\0", "k109a"]
            for value in ["old", "new"] { #expect(served.call(.txn, Encoded.txn(putting: keys, value)) == .ok) }
            let old = try chunks(served) { $0.revision = 2 }
            #expect(old.flatMap(\.kvs).map { $0.key.asText + $0.value.asText } == keys.map { $0 + "old" })
            #expect(old.last?.header.revision == 3)
            #expect(try served.outcome(.rangeStream, Encoded.range("k") { $0.revision = 4 }).code == .outOfRange)
        }
    }

    @Test func laterChunksAreAboutAsLargeAsTheLargestRequest() throws {
        try withNode(options: { $0.maxRequestBytes = 4000 }) { served in
            #expect(served.call(.txn, Encoded.txn(putting: keys(10))) == .ok)
            for key in keys(22).dropFirst(10) { #expect(served.write(key, String(repeating: "x", count: 1000)) == .ok) }
            let sizes = try chunks(served).map(\.kvs.count)
            #expect(sizes.reduce(0, +) == 22 && sizes.dropFirst().allSatisfy { $0 <= 4 })
        }
    }

    @Test func aStreamedRangeIsNeitherSortedNorFiltered() throws {
        try withStillNode { still throws in
            still.lead()
            func outcome(_ options: (inout Etcdserverpb_RangeRequest) -> Void) throws -> RPCStatus {
                try still.outcome(.rangeStream, Encoded.range("k", to: "l", options))
            }
            let sorted = RPCStatus(.unimplemented, "RangeStream does not support custom sort orders")
            let filtered = RPCStatus(.unimplemented, "RangeStream does not support revision filters")
            #expect(try outcome { $0.sortOrder = .ascend } == .ok)
            #expect(try outcome { $0.sortOrder = .descend } == sorted)
            #expect(try outcome { $0.sortTarget = .mod } == sorted)
            #expect(try outcome { $0.maxCreateRevision = 5 } == filtered)
            #expect(try outcome { $0.key = Data() }.code == .invalidArgument)
        }
    }

    @Test func onlyRangesThatExamineManyKeysLeaveTheEventLoop() throws {
        try withNode(options: { $0.maxLoopRangeKeys = 4 }) { served throws in
            #expect(served.call(.txn, Encoded.txn(putting: keys(5))) == .ok)
            // Only the range thread reports how long it has read.
            func leaves(to end: String = "l", _ options: (inout Etcdserverpb_RangeRequest) -> Void) throws -> Bool {
                try report(served, .range, Encoded.range("k", to: end, options)).steps.read != nil
            }
            #expect(try leaves { _ in })
            #expect(try !leaves(to: "k104") { _ in })
            #expect(try !leaves { $0.countOnly = true })
            #expect(try !leaves { $0.limit = 4 })
            #expect(try leaves { $0.limit = 5 })
            #expect(
                try leaves {
                    $0.limit = 1
                    $0.sortOrder = .descend
                })
            #expect(
                try leaves {
                    $0.limit = 1
                    $0.sortTarget = .mod
                })
            #expect(
                try leaves {
                    $0.limit = 1
                    $0.minModRevision = 1
                })
        }
    }

    @Test(arguments: [Int64(1), 2000])
    func aResponseMayBeExactlyAsLongAsTheLimitOnBothThreads(bound: Int64) throws {
        let options = { (options: inout APIOptions) in
            options.maxLoopRangeKeys = bound
            options.maxResponseBytes = 500
        }
        try withNode(options: options) { served in
            let range = Encoded.range("k", to: "l") {
                $0.limit = 1
                $0.sortOrder = .descend
            }
            #expect(served.write("k1") == .ok && served.write("k2", String(repeating: "x", count: 200)) == .ok)
            let room = 200 + 500 - (try served.response(.range, range).count)
            #expect(served.write("k2", String(repeating: "x", count: room)) == .ok)
            let response: Etcdserverpb_RangeResponse = try served.ask(.range, range)
            #expect(
                response.encoded.count == 500 && response.header == served.header(4) && response.more
                    && response.count == 2)
            #expect(served.write("k2", String(repeating: "x", count: room + 1)) == .ok)
            let rejection = RPCStatus(.resourceExhausted, "grpc: trying to send message larger than max (501 vs. 500)")
            #expect(served.call(.range, range) == rejection)
            let delete = Etcdserverpb_DeleteRangeRequest.with {
                $0.key = Data("k".utf8)
                $0.rangeEnd = Data("l".utf8)
                $0.prevKv = true
            }
            #expect(served.call(.deleteRange, delete.encoded).code == .resourceExhausted)
            #expect(served.call(.compact, Encoded.compaction(5)) == .ok)
            let compacted = served.call(.range, Encoded.range("k", to: "l") { $0.revision = 4 })
            #expect(compacted == RPCStatus(.outOfRange, "etcdserver: mvcc: required revision has been compacted"))
        }
    }

    @Test func aNestedTransactionThatOnlyReadsHasNoLimitOnItsSteps() throws {
        try withNode(options: { $0.maxTxnSteps = 1 }) { served in
            for key in keys(8) { #expect(served.write(key, String(repeating: "x", count: 1_000_000)) == .ok) }
            let range = Encoded.range("k", to: "l")
            var txn = Etcdserverpb_TxnRequest()
            txn.success = [
                try .with {
                    $0.requestTxn.success = [try .with { $0.requestRange = try .init(serializedBytes: range) }]
                }
            ]
            let response: Etcdserverpb_TxnResponse = try served.ask(.txn, txn.encoded)
            let nested = try #require(response.responses.first).responseTxn
            #expect(response.header == served.header(9) && nested.succeeded && nested.header == .init())
            #expect(nested.responses.first?.responseRange.kvs.map(\.key.asText) == keys(8))
            txn.failure = [.with { $0.requestPut.key = Data("written".utf8) }]
            #expect(served.call(.txn, txn.encoded).message.contains("limits.max-txn-steps"))
        }
    }

    @Test func manyLongRangesAtOnceAllGetResponses() throws {
        try withNode(options: { $0.maxLoopRangeKeys = 1 }) { served in
            #expect(served.call(.txn, Encoded.txn(putting: keys(30))) == .ok)
            let calls = try keys(20).map { try served.open(.range, Encoded.range($0, to: "l")) }
            let counts = try calls.map { try $0.take(Etcdserverpb_RangeResponse.self).count }
            #expect(counts == Array(stride(from: 30, to: 10, by: -1)))
        }
    }

    @Test func aSlowRequestIsDescribedByItsKeysAndSizes() throws {
        try withNode(options: { $0.maxLoopRangeKeys = 2 }) { served in
            #expect(try report(served, .txn, Encoded.txn(putting: keys(3))).key == Array("k100".utf8))
            for (end, count) in [("k102", Int64(2)), ("l", 3)] {
                let range = try report(served, .range, Encoded.range("k", to: end))
                #expect(range.key == Array("k".utf8) && range.rangeEnd == Array(end.utf8) && range.keys == count)
                #expect(range.responseBytes > 40 && range.took > .zero && range.client.hasPrefix("127.0.0.1:"))
            }
            let message = Encoded.txn(reading: "r")
            let txn = try report(served, .txn, message)
            #expect(txn.key == Array("r".utf8) && txn.operations == 1 && txn.requestBytes == message.count)
        }
    }
}
