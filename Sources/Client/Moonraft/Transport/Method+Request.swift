import MoonraftWire
import SwiftProtobuf

extension Method {
    /// The method as it behaves for one request: a serializable read needs no leader, and a transaction that only reads
    /// can be repeated.
    package func adjusted(for request: some SwiftProtobuf.Message) -> Method {
        switch request {
        case let range as Etcdserverpb_RangeRequest where range.serializable: with { $0.needsLeader = false }
        case let txn as Etcdserverpb_TxnRequest where txn.isReadOnly:
            with {
                $0.effect = .read
                $0.needsLeader = !txn.isSerializable
            }
        case let list as Etcdserverpb_MemberListRequest where list.linearizable: with { $0.needsLeader = true }
        case let alarm as Etcdserverpb_AlarmRequest where alarm.action == .get: with { $0.effect = .read }
        default: self
        }
    }
}

extension Etcdserverpb_TxnRequest {
    fileprivate var isReadOnly: Bool {
        (success + failure).allSatisfy {
            switch $0.request {
            case .requestRange, nil: true
            case .requestTxn(let nested): nested.isReadOnly
            case .requestPut, .requestDeleteRange: false
            }
        }
    }

    fileprivate var isSerializable: Bool { (success + failure).allSatisfy(\.requestRange.serializable) }
}
