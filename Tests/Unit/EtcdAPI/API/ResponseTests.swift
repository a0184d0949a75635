// What clients receive: codes that they act on, and responses that must not mix up what several clients asked for.

import Foundation
import MoonraftBase
import MoonraftBlockingClient
import MoonraftKVCodec
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftWire
import SwiftProtobuf
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

private func bytes(_ message: some SwiftProtobuf.Message) -> [UInt8] { (try? message.serializedBytes()) ?? [] }

private func put(_ served: ServedNode, _ key: String, _ value: String = "v") throws {
    var request = Etcdserverpb_PutRequest()
    request.key = .init(key.utf8)
    request.value = .init(value.utf8)
    #expect(served.call(.put, bytes(request)) == .ok)
}

// MARK: Codes

/// Clients try again after Unavailable, and after nothing else.
@Test func whatAnotherMemberOrAnotherMomentMaySolveIsUnavailable() {
    for error in [NodeError.noLeader, .leaderChanged, .timedOut, .stopped, .timedOutByLeaderFailure, .unhealthyCluster]
    {
        #expect(RPCStatus(error).code == .unavailable, "\(error)")
    }
    for error in [
        NodeError.tooManyRequests, .requestTooLarge, .notLeader, .badTransferTarget, .transferTimedOut,
        .learnerNotReady,
        .memberNotFound, .memberExists, .peerURLExists, .notLearner, .tooManyLearners, .notEnoughStartedMembers,
    ] {
        #expect(RPCStatus(error).code != .unavailable, "\(error)")
    }
}

@Test func rejectedWritesHaveTheCodesOfEtcd() throws {
    try withNode { served in
        var put = Etcdserverpb_PutRequest()
        #expect(served.call(.put, bytes(put)).code == .invalidArgument, "no key")
        put.key = .init("k".utf8)
        put.lease = 77
        #expect(served.call(.put, bytes(put)).code == .notFound, "an unknown lease")
        put.lease = 0
        put.ignoreValue = true
        #expect(served.call(.put, bytes(put)).code == .invalidArgument, "no value to keep")
        var compaction = Etcdserverpb_CompactionRequest()
        compaction.revision = 1000
        #expect(served.call(.compact, bytes(compaction)).code == .outOfRange, "a revision to come")
        var alarm = Etcdserverpb_AlarmRequest()
        alarm.action = .UNRECOGNIZED(9)
        #expect(served.call(.alarm, bytes(alarm)).code == .invalidArgument, "an unknown action")
        #expect(served.call(.userAdd).code == .invalidArgument, "no name")
        #expect(served.call(.downgrade).code == .invalidArgument)
    }
}

// MARK: Ranges

@Test func countsGoBeyondTheKeysThatAreReturned() throws {
    try withNode { served in
        for number in 0..<1100 { try put(served, "count/\(number)") }
        var request = Etcdserverpb_RangeRequest()
        request.key = .init("count/".utf8)
        request.rangeEnd = .init("count0".utf8)
        request.countOnly = true
        var response = try Etcdserverpb_RangeResponse(serializedBytes: try served.response(.range, bytes(request)))
        #expect(response.count == 1100 && response.kvs.isEmpty)
        request.countOnly = false
        request.limit = 3
        response = try Etcdserverpb_RangeResponse(serializedBytes: try served.response(.range, bytes(request)))
        #expect(response.count == 1100 && response.kvs.count == 3 && response.more)
    }
}

/// A long range is read on another thread; its response is the same.
@Test func aRangeReadsTheSameOnBothThreads() throws {
    var responses: [[Data]] = []
    for bound in [Int64(2), 2000] {
        try withNode(options: { $0.maxLoopRangeKeys = bound }) { served in
            for number in 0..<20 { try put(served, "k\(number)") }
            var request = Etcdserverpb_RangeRequest()
            request.key = .init("k".utf8)
            request.rangeEnd = .init("l".utf8)
            let response = try Etcdserverpb_RangeResponse(serializedBytes: try served.response(.range, bytes(request)))
            #expect(response.count == 20 && response.header.revision == 21)
            responses.append(response.kvs.map(\.key))
        }
    }
    #expect(responses.first == responses.last)
}

// MARK: Sizes

/// etcd stores and lists the URLs of a member in sorted order.
@Test func peerURLsAreSortedWhateverTheirOrderInTheRequest() throws {
    try withNode { served in
        let add = Etcdserverpb_MemberAddRequest.with {
            $0.peerUrls = ["http://127.0.0.1:2", "http://127.0.0.1:1"]
            $0.isLearner = true
        }
        let added = try Etcdserverpb_MemberAddResponse(serializedBytes: try served.response(.memberAdd, add.encoded))
        #expect(added.member.peerUrls == ["http://127.0.0.1:1", "http://127.0.0.1:2"])
        let update = Etcdserverpb_MemberUpdateRequest.with {
            $0.id = added.member.id
            $0.peerUrls = ["http://127.0.0.1:4", "http://127.0.0.1:3"]
        }
        let updated = try Etcdserverpb_MemberUpdateResponse(
            serializedBytes: try served.response(.memberUpdate, update.encoded))
        #expect(updated.members.first(where: \.isLearner)?.peerUrls == ["http://127.0.0.1:3", "http://127.0.0.1:4"])
    }
}

@Test func aHashNamesTheRevisionsThatItCovers() throws {
    try withNode { served in
        for _ in 0..<5 { #expect(served.write("k") == .ok) }
        #expect(served.call(.compact, Etcdserverpb_CompactionRequest.with { $0.revision = 3 }.encoded) == .ok)
        let request = Etcdserverpb_HashKVRequest.with { $0.revision = 5 }
        let response = try Etcdserverpb_HashKVResponse(serializedBytes: try served.response(.hashKV, request.encoded))
        #expect((response.compactRevision, response.hashRevision, response.header.revision) == (3, 5, 6))
    }
}

/// HTTP clients and proxies decide by the status whether they try again.
@Test func theGatewayHasTheHTTPStatusOfEtcdForEveryCode() {
    let statuses: [Int: [RPCCode]] = [
        200: [.ok], 400: [.invalidArgument, .failedPrecondition, .outOfRange], 401: [.unauthenticated],
        403: [.permissionDenied], 404: [.notFound], 409: [.alreadyExists, .aborted], 429: [.resourceExhausted],
        499: [.cancelled], 500: [.unknown, .internal, .dataLoss], 501: [.unimplemented], 503: [.unavailable],
        504: [.deadlineExceeded],
    ]
    for code in RPCCode.allCases {
        #expect(statuses[RPCStatus(code, "").httpStatus]?.contains(code) == true, "\(code)")
    }
}

@Test func theSizeInUseIsThatOfTheContent() throws {
    try withNode { served in
        for number in 0..<40 { try put(served, "big", String(repeating: "x", count: 50_000 + number)) }
        var compaction = Etcdserverpb_CompactionRequest()
        compaction.revision = 41
        compaction.physical = true
        #expect(served.call(.compact, bytes(compaction)) == .ok)
        var status = Etcdserverpb_StatusResponse()
        let isSmaller = eventually {
            guard let response = try? served.response(.status) else { return false }
            status = (try? Etcdserverpb_StatusResponse(serializedBytes: response)) ?? status
            return status.dbSizeInUse > 0 && status.dbSizeInUse * 2 < status.dbSize
        }
        #expect(isSmaller, "\(status.dbSizeInUse) of \(status.dbSize)")
    }
}

// MARK: Watches

/// Watchers of one range share the bytes of their events, but only with those who want the same ones.
@Test func watchersOfOneRangeGetOnlyWhatEachAskedFor() throws {
    try withNode { served in
        let stream = served.client.openStream(Method.watch.path)
        for (id, filters) in [
            (Int64(1), []), (2, [Etcdserverpb_WatchCreateRequest.FilterType.nodelete]), (3, [.noput]),
        ] {
            var request = Etcdserverpb_WatchRequest()
            request.createRequest.key = .init("w".utf8)
            request.createRequest.watchID = id
            request.createRequest.filters = filters
            stream.send(bytes(request))
        }
        for _ in 0..<3 { _ = stream.receive(timeout: .seconds(5)) }
        try put(served, "w")
        var deletion = Etcdserverpb_DeleteRangeRequest()
        deletion.key = .init("w".utf8)
        #expect(served.call(.deleteRange, bytes(deletion)) == .ok)
        var reported: [Int64: [Mvccpb_Event.EventType]] = [:]
        for _ in 0..<4 {
            guard case .message(let message) = stream.receive(timeout: .seconds(5)) else { break }
            let response = try Etcdserverpb_WatchResponse(serializedBytes: message)
            reported[response.watchID, default: []] += response.events.map(\.type)
        }
        #expect(reported == [1: [.put, .delete], 2: [.put], 3: [.delete]])
        stream.cancel()
    }
}

// MARK: Renewals

/// A rejection ends the stream, but earlier requests still get their responses.
@Test func renewalsBeforeARejectedOneGetResponses() throws {
    let gate = """
        return { authz = function(req) return req.lease ~= 3 end }
        """
    try withNode(plugin: (["authz"], gate)) { served in
        let stream = served.client.openStream(Method.leaseKeepAlive.path)
        for id in [Int64(1), 2, 3, 4] {
            var request = Etcdserverpb_LeaseKeepAliveRequest()
            request.id = id
            stream.send(bytes(request))
        }
        var answered: [Int64] = []
        while case .message(let message) = stream.receive(timeout: .seconds(5)) {
            answered.append(try Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: message).id)
        }
        guard case .closed(let status, _) = stream.receive(timeout: .seconds(5)) else {
            Issue.record("the stream goes on")
            return
        }
        #expect(answered == [1, 2] && status == .permissionDenied)
    }
}
