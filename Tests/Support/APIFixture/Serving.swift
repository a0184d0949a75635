// What tests ask of the API of a node, whether the node runs or stands still.

import Foundation
import MoonraftBase
import MoonraftBlockingClient
import MoonraftNode
import MoonraftRPC
import MoonraftWire
import NIOCore
import SwiftProtobuf
import Testing

@testable import MoonraftAPI

protocol Serving {
    var node: Node { get }
    var server: APIServer { get }
    var client: BlockingClient { get }
}

extension ServedNode: Serving {}

typealias CallHeaders = [(String, String)]

extension Serving {
    func ask<Response: SwiftProtobuf.Message>(
        _ method: MoonraftAPI.Method, _ message: [UInt8] = [], as token: CallHeaders = []
    ) throws -> Response {
        let response = try client.unary(method.path, message, metadata: token, timeout: .seconds(30)).get()
        return try Response(serializedBytes: response.message)
    }

    /// Begins a call. Only a stream with many requests stays open for more.
    func open(_ method: MoonraftAPI.Method, _ message: [UInt8] = [], as token: CallHeaders = []) throws
        -> BlockingStream
    {
        let stream = client.openStream(method.path, metadata: token)
        stream.send(message)
        if method.flow != .bidirectional { stream.closeSend() }
        return stream
    }

    /// The status of a call that ends by itself.
    func outcome(_ method: MoonraftAPI.Method, _ message: [UInt8] = [], as token: CallHeaders = []) throws -> RPCStatus
    {
        try open(method, message, as: token).end().status
    }

    /// Whether a call has no response, although the server has responded to later ones.
    func isWaiting(_ stream: BlockingStream) -> Bool {
        for _ in 0..<3 { _ = client.unary(MoonraftAPI.Method.healthCheck.path, []) }
        if case .timedOut = stream.receive(timeout: .nanoseconds(0)) { return true }
        return false
    }

    /// The header that a response at this revision must have.
    func header(_ revision: Int64) -> Etcdserverpb_ResponseHeader {
        var header = Etcdserverpb_ResponseHeader()
        header.clusterID = node.clusterID
        header.memberID = node.memberID.rawValue
        header.revision = revision
        header.raftTerm = node.status.term.load(ordering: .relaxed)
        return header
    }

    func onLoop<Value: Sendable>(_ body: @escaping @Sendable (APILoop) -> Value) throws -> Value {
        let loop = try #require(server.rpc.loops.first)
        let value = try loop.eventLoop.submit { (loop.userState as? APILoop).map(body) }.wait()
        return try #require(value)
    }

    /// The counters of the watchers.
    func statistics() throws -> LoopStatistics {
        try onLoop { loop in
            var statistics = LoopStatistics(rpc: loop.context.loop.statistics)
            loop.report(into: &statistics)
            return statistics
        }
    }
}

extension BlockingStream {
    /// The next message, which must come.
    func take<Response: SwiftProtobuf.Message>(_ type: Response.Type = Response.self) throws -> Response {
        switch receive(timeout: .seconds(30)) {
        case .message(let bytes): return try Response(serializedBytes: bytes)
        case .closed(let status, _): throw status
        case .timedOut: throw RPCStatus(.deadlineExceeded, "no message came")
        }
    }

    /// Everything until the end of the call.
    func end() throws -> (status: RPCStatus, messages: [[UInt8]], trailers: [(name: String, value: String)]) {
        var messages: [[UInt8]] = []
        while true {
            switch receive(timeout: .seconds(30)) {
            case .message(let bytes): messages.append(bytes)
            case .closed(let status, let trailers): return (status, messages, trailers)
            case .timedOut: throw RPCStatus(.deadlineExceeded, "the call did not end")
            }
        }
    }
}

extension Data {
    var asText: String { String(decoding: self, as: UTF8.self) }
}

/// Requests that many tests make.
enum Encoded {
    static func put(_ key: String, _ value: String = "v", lease: Int64 = 0) -> [UInt8] {
        Etcdserverpb_PutRequest.with {
            $0.key = Data(key.utf8)
            $0.value = Data(value.utf8)
            $0.lease = lease
        }
        .encoded
    }

    static func range(
        _ key: String, to end: String = "", _ options: (inout Etcdserverpb_RangeRequest) -> Void = { _ in }
    ) -> [UInt8] {
        var range = Etcdserverpb_RangeRequest()
        range.key = Data(key.utf8)
        range.rangeEnd = Data(end.utf8)
        options(&range)
        return range.encoded
    }

    /// A transaction that puts the same value under each key.
    static func txn(putting keys: [String], _ value: String = "v") -> [UInt8] {
        var txn = Etcdserverpb_TxnRequest()
        txn.success = keys.map { key in
            .with {
                $0.requestPut.key = Data(key.utf8)
                $0.requestPut.value = Data(value.utf8)
            }
        }
        return txn.encoded
    }

    static func txn(reading key: String, serializable: Bool = false) -> [UInt8] {
        var txn = Etcdserverpb_TxnRequest()
        txn.success = [
            .with {
                $0.requestRange.key = Data(key.utf8)
                $0.requestRange.serializable = serializable
            }
        ]
        return txn.encoded
    }

    static func watch(
        _ key: String, to end: String = "", _ options: (inout Etcdserverpb_WatchCreateRequest) -> Void = { _ in }
    ) -> [UInt8] {
        var watch = Etcdserverpb_WatchRequest()
        watch.createRequest.key = Data(key.utf8)
        watch.createRequest.rangeEnd = Data(end.utf8)
        options(&watch.createRequest)
        return watch.encoded
    }

    /// Every request whose first field is the id of a lease or a member.
    static func id(_ id: Int64) -> [UInt8] { Etcdserverpb_LeaseRevokeRequest.with { $0.id = id }.encoded }

    /// Every request whose first field is a name or a key.
    static func name(_ name: String) -> [UInt8] { Etcdserverpb_AuthUserGetRequest.with { $0.name = name }.encoded }

    static func compaction(_ revision: Int64) -> [UInt8] {
        Etcdserverpb_CompactionRequest.with {
            $0.revision = revision
            $0.physical = true
        }.encoded
    }

    /// Without a value, this is the request of Lock too.
    static func campaign(_ name: String, lease: Int64, _ value: String = "") -> [UInt8] {
        V3electionpb_CampaignRequest.with {
            $0.name = Data(name.utf8)
            $0.lease = lease
            $0.value = Data(value.utf8)
        }
        .encoded
    }

    static func alarm(
        _ action: Etcdserverpb_AlarmRequest.AlarmAction, _ type: Etcdserverpb_AlarmType, of member: MemberID
    ) -> [UInt8] {
        Etcdserverpb_AlarmRequest.with {
            $0.action = action
            $0.alarm = type
            $0.memberID = member.rawValue
        }.encoded
    }

    static func permission(
        _ role: String, _ kind: Authpb_Permission.TypeEnum, _ key: String, to end: String = ""
    ) -> [UInt8] {
        var grant = Etcdserverpb_AuthRoleGrantPermissionRequest()
        grant.name = role
        grant.perm.permType = kind
        grant.perm.key = Data(key.utf8)
        grant.perm.rangeEnd = Data(end.utf8)
        return grant.encoded
    }

    /// Every request that consists of two texts: a user with a password or a role, or a role with a key.
    static func names(_ first: String, _ second: String) -> [UInt8] {
        Etcdserverpb_AuthenticateRequest.with {
            $0.name = first
            $0.password = second
        }.encoded
    }
}
