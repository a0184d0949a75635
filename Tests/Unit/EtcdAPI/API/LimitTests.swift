// Limits hold, and what counts towards them is given back.

import Foundation
import MoonraftAdminWire
import MoonraftBase
import MoonraftBlockingClient
import MoonraftRPC
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Test func aWriteThatWouldNotFitIntoTheQuotaIsRejected() throws {
    try withNode(options: { $0.quotaBytes = 1 << 20 }) { served in
        #expect(served.write("small") == .ok)
        #expect(
            served.write("large", String(repeating: "x", count: 1_200_000)).code == .resourceExhausted)
        let large = try served.read("large")
        #expect(large == nil)
    }
}

@Test func aWriteIsDroppedIfItsClientGivesUpWhileItWaitsForSpace() throws {
    let quota: Int64 = 1 << 20
    try withNode(options: { $0.quotaBytes = quota }) { served in
        func isWaiting() -> Bool { (try? served.onLoop { $0.context.quota.hasWaiters }) == true }
        // As if earlier writes had claimed all space.
        try served.onLoop { $0.context.quota.reserve(quota) }
        let call = try InProcessCall(served, .put, Encoded.put("abandoned"))
        #expect(eventually(isWaiting))
        try call.cancel()
        try served.onLoop { $0.context.quota.release(quota) }
        #expect(eventually { !isWaiting() })
        #expect(served.write("later") == .ok)
        #expect(try served.read("abandoned") == nil)
    }
}

@Test func aDryRunOfWritesThatOnlyTogetherExceedTheQuotaIsRejectedAndRaisesNoAlarm() throws {
    try withNode(options: { $0.quotaBytes = 1 << 20 }) { served in
        let txn = Encoded.txn(putting: (0..<12).map { "k\($0)" }, String(repeating: "v", count: 100_000))
        let request = try Moonraftpb_DryRunRequest.with { $0.request.requestTxn = try .init(serializedBytes: txn) }
        let response = try Moonraftpb_DryRunResponse(serializedBytes: try served.response(.dryRun, request.encoded))
        #expect(response.message == RPCStatus.noSpace.message)
        #expect(served.write("small") == .ok)
        #expect(try served.onLoop { $0.context.quota.reservedBytes } == 0)
    }
}

@Test func aRequestOfAGeneratedTypeMayBeAsLongAsAnyOther() throws {
    try withNode { served in
        func check(nameBytes: Int) -> RPCStatus {
            let request = Grpc_Health_V1_HealthCheckRequest.with {
                $0.service = String(repeating: "s", count: nameBytes)
            }
            return served.call(.healthCheck, request.encoded)
        }
        #expect(check(nameBytes: 1 << 20).code == .notFound)
    }
}

@Test func aTransactionThatWouldNotFitIntoTheQuotaIsRejected() throws {
    try withNode(options: { $0.quotaBytes = 512 << 10 }) { served in
        func write(_ key: String, bytes: Int) -> RPCStatus {
            let put = Etcdserverpb_RequestOp.with {
                $0.requestPut.key = Data(key.utf8)
                $0.requestPut.value = Data(count: bytes)
            }
            return served.call(.txn, Etcdserverpb_TxnRequest.with { $0.success = [put] }.encoded)
        }
        #expect(write("small", bytes: 1) == .ok)
        #expect(write("large", bytes: 600_000).code == .resourceExhausted)
        let isWritten = try served.read("large") != nil
        #expect(!isWritten)
    }
}

@Test func rejectedWritesDoNotCountAsWaiting() throws {
    try withNode(options: {
        $0.maxRequestBytes = 1000
        $0.quotaBytes = 1 << 20
    }) { served throws in
        for _ in 0..<20 {
            #expect(served.write("k", String(repeating: "x", count: 2000)).code == .invalidArgument)
        }
        #expect(served.write("k") == .ok)
        #expect(try served.onLoop { $0.context.quota.reservedBytes } == 0)
    }
}

/// The names of these calls would fill the memory for waiting calls if they were kept.
@Test func endedCallsLeaveRoomForOthers() throws {
    try withNode { served in
        let name = String(repeating: "n", count: 64 << 10)
        #expect(served.write(name + "/1") == .ok)
        let request = V3electionpb_LeaderRequest.with { $0.name = Data(name.utf8) }.encoded
        for number in 0..<360 {
            let stream = served.client.openStream(Method.observe.path)
            stream.send(request)
            guard case .message = stream.receive(timeout: .seconds(5)) else {
                Issue.record("call \(number) was refused")
                return
            }
            stream.cancel()
        }
    }
}

@Test func aStreamTakesMoreRenewalsThanItHandlesAtOnce() throws {
    try withNode { served in
        let stream = served.client.openStream(Method.leaseKeepAlive.path)
        let count = Int64(5000)
        for id in 1...count {
            stream.send(Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = id }.encoded)
        }
        stream.closeSend()
        var answered: Int64 = 0
        while let response: Etcdserverpb_LeaseKeepAliveResponse = try stream.next() {
            answered += 1
            #expect(response.id == answered)
        }
        #expect(answered == count)
    }
}

// MARK: Long responses

/// The client reads slowly, so most of the range is read after the keys have been deleted.
@Test func aStreamedRangeIsOfOneRevision() throws {
    try withNode { served in
        let value = String(repeating: "x", count: 500_000)
        for number in 10..<50 { #expect(served.write("r/\(number)", value) == .ok) }
        let stream = served.client.openStream(Method.rangeStream.path)
        let range = Etcdserverpb_RangeRequest.with {
            $0.key = Data("r/".utf8)
            $0.rangeEnd = Data("r0".utf8)
        }
        stream.send(range.encoded)
        stream.closeSend()
        var keys = 0
        while let part: Etcdserverpb_RangeStreamResponse = try stream.next() {
            if keys == 0 { #expect(served.delete("r/", to: "r0") == .ok) }
            keys += part.rangeResponse.kvs.count
        }
        #expect(keys == 40)
    }
}
