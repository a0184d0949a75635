import MoonraftWire
import SwiftProtobuf

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// Translates the keys of messages for ``ClientConfiguration/namespace``, like etcd's Go package `client/v3/namespace`.
struct Namespace: Sendable {
    let prefix: Key

    func adding<Request: SwiftProtobuf.Message>(to request: Request) -> Request {
        if prefix.bytes.isEmpty { return request }
        let translated: any SwiftProtobuf.Message =
            switch request {
            case let range as Etcdserverpb_RangeRequest: inside(range)
            case let put as Etcdserverpb_PutRequest: inside(put)
            case let delete as Etcdserverpb_DeleteRangeRequest: inside(delete)
            case let txn as Etcdserverpb_TxnRequest: inside(txn)
            case let watch as Etcdserverpb_WatchRequest:
                Etcdserverpb_WatchRequest.with { $0.createRequest = inside(watch.createRequest) }
            default: request
            }
        return translated as? Request ?? request
    }

    func removing<Response: SwiftProtobuf.Message>(from response: Response) -> Response {
        if prefix.bytes.isEmpty { return response }
        let translated: any SwiftProtobuf.Message =
            switch response {
            case let range as Etcdserverpb_RangeResponse: outside(range)
            case let put as Etcdserverpb_PutResponse: outside(put)
            case let delete as Etcdserverpb_DeleteRangeResponse: outside(delete)
            case let txn as Etcdserverpb_TxnResponse: outside(txn)
            case let watch as Etcdserverpb_WatchResponse: outside(watch)
            case let lease as Etcdserverpb_LeaseTimeToLiveResponse: outside(lease)
            default: response
            }
        return translated as? Response ?? response
    }

    // MARK: Requests

    /// An empty key stays empty, so the server rejects it as always.
    private func inside(_ key: Data) -> Data { key.isEmpty ? key : prefix.bytes + key }

    private func inside<Request: RangeOfKeys>(_ request: Request) -> Request {
        var request = request
        let noEnd = Data([0])
        request.key = inside(request.key)
        request.rangeEnd =
            request.rangeEnd == noEnd ? KeyRange.prefix(prefix).end?.bytes ?? noEnd : inside(request.rangeEnd)
        return request
    }

    private func inside(_ put: Etcdserverpb_PutRequest) -> Etcdserverpb_PutRequest {
        var put = put
        put.key = inside(put.key)
        return put
    }

    private func inside(_ txn: Etcdserverpb_TxnRequest) -> Etcdserverpb_TxnRequest {
        .with {
            $0.compare = txn.compare.map { inside($0) }
            $0.success = txn.success.map { inside($0) }
            $0.failure = txn.failure.map { inside($0) }
        }
    }

    private func inside(_ operation: Etcdserverpb_RequestOp) -> Etcdserverpb_RequestOp {
        .with {
            switch operation.request {
            case .requestRange(let range): $0.requestRange = inside(range)
            case .requestPut(let put): $0.requestPut = inside(put)
            case .requestDeleteRange(let delete): $0.requestDeleteRange = inside(delete)
            case .requestTxn(let txn): $0.requestTxn = inside(txn)
            case nil: break
            }
        }
    }

    // MARK: Responses

    private func outside(_ pair: Mvccpb_KeyValue) -> Mvccpb_KeyValue {
        var pair = pair
        pair.key = Key(bytes: pair.key).removingPrefix(prefix)?.bytes ?? pair.key
        return pair
    }

    private func outside(_ range: Etcdserverpb_RangeResponse) -> Etcdserverpb_RangeResponse {
        var range = range
        range.kvs = range.kvs.map { outside($0) }
        return range
    }

    private func outside(_ put: Etcdserverpb_PutResponse) -> Etcdserverpb_PutResponse {
        var put = put
        if put.hasPrevKv { put.prevKv = outside(put.prevKv) }
        return put
    }

    private func outside(_ delete: Etcdserverpb_DeleteRangeResponse) -> Etcdserverpb_DeleteRangeResponse {
        var delete = delete
        delete.prevKvs = delete.prevKvs.map { outside($0) }
        return delete
    }

    private func outside(_ txn: Etcdserverpb_TxnResponse) -> Etcdserverpb_TxnResponse {
        var txn = txn
        for index in txn.responses.indices {
            switch txn.responses[index].response {
            case .responseRange(let range): txn.responses[index].responseRange = outside(range)
            case .responsePut(let put): txn.responses[index].responsePut = outside(put)
            case .responseDeleteRange(let delete): txn.responses[index].responseDeleteRange = outside(delete)
            case .responseTxn(let nested): txn.responses[index].responseTxn = outside(nested)
            case nil: break
            }
        }
        return txn
    }

    private func outside(_ watch: Etcdserverpb_WatchResponse) -> Etcdserverpb_WatchResponse {
        var watch = watch
        for (index, event) in watch.events.enumerated() {
            watch.events[index].kv = outside(event.kv)
            if event.hasPrevKv { watch.events[index].prevKv = outside(event.prevKv) }
        }
        return watch
    }

    /// Leaves out the keys of other namespaces.
    private func outside(_ lease: Etcdserverpb_LeaseTimeToLiveResponse) -> Etcdserverpb_LeaseTimeToLiveResponse {
        var lease = lease
        lease.keys = lease.keys.compactMap { Key(bytes: $0).removingPrefix(prefix)?.bytes }
        return lease
    }
}

private protocol RangeOfKeys {
    var key: Data { get set }
    var rangeEnd: Data { get set }
}

extension Etcdserverpb_RangeRequest: RangeOfKeys {}
extension Etcdserverpb_DeleteRangeRequest: RangeOfKeys {}
extension Etcdserverpb_Compare: RangeOfKeys {}
extension Etcdserverpb_WatchCreateRequest: RangeOfKeys {}
