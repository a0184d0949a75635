// The names of calls in the plugin API.

import Plugins

extension Method {
    /// The name of this call in the plugin API; nil if plugins never see it.
    var pluginKind: RPCKind? {
        switch self {
        case .range, .rangeStream: .range
        case .put: .put
        case .deleteRange: .deleteRange
        case .txn: .txn
        case .compact: .compact
        case .watch: .watch
        case .leaseGrant: .leaseGrant
        case .leaseRevoke: .leaseRevoke
        case .leaseKeepAlive: .leaseKeepAlive
        case .leaseTimeToLive: .leaseTimeToLive
        case .leaseLeases: .leaseLeases
        case .alarm: .alarm
        case .status, .consoleFigures, .consoleActivity: .status
        case .defragment: .defragment
        case .hash: .hash
        case .hashKV: .hashKV
        case .moveLeader: .moveLeader
        case .snapshot: .snapshot
        case .memberAdd: .memberAdd
        case .memberRemove: .memberRemove
        case .memberUpdate: .memberUpdate
        case .memberPromote: .memberPromote
        case .memberList: .memberList
        case .authStatus: .authStatus
        case .authenticate: .authenticate
        case .authEnable: .authEnable
        case .authDisable: .authDisable
        case .userAdd: .userAdd
        case .userGet: .userGet
        case .userList: .userList
        case .userDelete: .userDelete
        case .userChangePassword: .userChangePassword
        case .userGrantRole: .userGrantRole
        case .userRevokeRole: .userRevokeRole
        case .roleAdd: .roleAdd
        case .roleGet: .roleGet
        case .roleList: .roleList
        case .roleDelete: .roleDelete
        case .roleGrantPermission: .roleGrantPermission
        case .roleRevokePermission: .roleRevokePermission
        default: nil
        }
    }
}
