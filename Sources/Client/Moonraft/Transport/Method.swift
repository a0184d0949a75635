import MoonraftWire
import SwiftProtobuf

/// A method of etcd's or Moonraft's services, with what the client must know to call it safely.
package struct Method: Sendable {
    package enum Effect: Sendable {
        case read
        /// It changes something, but a second copy of the request does no harm.
        case idempotentWrite
        case write
    }

    package let service: String
    package let name: String
    package var effect: Effect
    /// Whether a member without a leader rejects the call at once. Otherwise it would keep the call for seconds, and a
    /// write would end with an unknown outcome.
    package var needsLeader: Bool
    /// Whether the client keeps its side of the stream open after the request.
    var staysOpen = false
    package var needsToken = true

    package init(_ path: String, _ effect: Effect, in package: String = "etcdserverpb", needsLeader: Bool = true) {
        service = "\(package).\(path.prefix { $0 != "/" })"
        name = String(path.drop { $0 != "/" }.dropFirst())
        self.effect = effect
        self.needsLeader = needsLeader
    }

    package var path: String { "/\(service)/\(name)" }

    package func with(_ change: (inout Method) -> Void) -> Method {
        var method = self
        change(&method)
        return method
    }

    package static let range = Method("KV/Range", .read)
    package static let rangeStream = Method("KV/RangeStream", .read, needsLeader: false)
    package static let put = Method("KV/Put", .write)
    package static let deleteRange = Method("KV/DeleteRange", .write)
    package static let txn = Method("KV/Txn", .write)
    package static let compact = Method("KV/Compact", .write)
    package static let watch = Method("Watch/Watch", .read).with { $0.staysOpen = true }

    package static let leaseGrant = Method("Lease/LeaseGrant", .write)
    package static let leaseRevoke = Method("Lease/LeaseRevoke", .write)
    package static let leaseKeepAlive = Method("Lease/LeaseKeepAlive", .idempotentWrite)
    package static let leaseTimeToLive = Method("Lease/LeaseTimeToLive", .read)
    package static let leaseLeases = Method("Lease/LeaseLeases", .read, needsLeader: false)

    package static let memberList = Method("Cluster/MemberList", .read, needsLeader: false)
    package static let memberAdd = Method("Cluster/MemberAdd", .write)
    package static let memberRemove = Method("Cluster/MemberRemove", .write)
    package static let memberUpdate = Method("Cluster/MemberUpdate", .write)
    package static let memberPromote = Method("Cluster/MemberPromote", .write)

    package static let moveLeader = Method("Maintenance/MoveLeader", .write, needsLeader: false)
    package static let alarm = Method("Maintenance/Alarm", .idempotentWrite)
    package static let status = Method("Maintenance/Status", .read, needsLeader: false)
    package static let hashKV = Method("Maintenance/HashKV", .read, needsLeader: false)
    package static let defragment = Method("Maintenance/Defragment", .write, needsLeader: false)
    package static let snapshot = Method("Maintenance/Snapshot", .read, needsLeader: false)

    package static let authenticate = Method("Auth/Authenticate", .read).with { $0.needsToken = false }
    package static let authEnable = Method("Auth/AuthEnable", .write)
    package static let authDisable = Method("Auth/AuthDisable", .write)
    package static let authStatus = Method("Auth/AuthStatus", .read)
    package static let userAdd = Method("Auth/UserAdd", .write)
    package static let userGet = Method("Auth/UserGet", .read)
    package static let userList = Method("Auth/UserList", .read)
    package static let userDelete = Method("Auth/UserDelete", .write)
    package static let userChangePassword = Method("Auth/UserChangePassword", .write)
    package static let userGrantRole = Method("Auth/UserGrantRole", .write)
    package static let userRevokeRole = Method("Auth/UserRevokeRole", .write)
    package static let roleAdd = Method("Auth/RoleAdd", .write)
    package static let roleGet = Method("Auth/RoleGet", .read)
    package static let roleList = Method("Auth/RoleList", .read)
    package static let roleDelete = Method("Auth/RoleDelete", .write)
    package static let roleGrantPermission = Method("Auth/RoleGrantPermission", .write)
    package static let roleRevokePermission = Method("Auth/RoleRevokePermission", .write)

    static let healthCheck = Method("Health/Check", .read, in: "grpc.health.v1", needsLeader: false)

    // Only Moonraft has these.
    package static let declareUsers = Method("Accounts/Declare", .idempotentWrite, in: "moonraftpb")
    package static let call = Method("Procedures/Call", .write, in: "moonraftpb")
    package static let pluginPutPiece = Method("Plugins/PutPiece", .idempotentWrite, in: "moonraftpb")
    package static let pluginPutSet = Method("Plugins/PutSet", .write, in: "moonraftpb")
    package static let pluginActivate = Method("Plugins/Activate", .write, in: "moonraftpb")
    package static let pluginList = Method("Plugins/List", .read, in: "moonraftpb", needsLeader: false)
    package static let pluginGetPiece = Method("Plugins/GetPiece", .read, in: "moonraftpb", needsLeader: false)
    package static let pluginRunJob = Method("Plugins/RunJob", .write, in: "moonraftpb")
    package static let dryRun = Method("Inspection/DryRun", .read, in: "moonraftpb")
    package static let history = Method("Inspection/History", .read, in: "moonraftpb")
    package static let diagnose = Method("Inspection/Diagnose", .read, in: "moonraftpb", needsLeader: false)
    package static let whoAmI = Method("SignOn/WhoAmI", .read, in: "moonraftpb", needsLeader: false)
    package static let pluginStatus = Method("Plugins/Status", .read, in: "moonraftpb", needsLeader: false)
    static let pluginReload = Method("Plugins/Reload", .idempotentWrite, in: "moonraftpb", needsLeader: false)
}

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
