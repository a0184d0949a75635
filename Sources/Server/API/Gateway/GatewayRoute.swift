// The paths of etcd's JSON gateway.

import ProtoJSON

/// A method as the gateway serves it.
struct GatewayRoute {
    let method: Method
    let request: MessageSchema.TypeID
    let reply: MessageSchema.TypeID

    var isStream: Bool { method.flow != .unary }

    /// By path, without the version before it.
    static let all: [String: GatewayRoute] = {
        var all: [String: GatewayRoute] = [:]
        for (path, method, message) in table {
            let schema = MessageSchema.etcd
            // Observe is asked with the request of Leader, and answers like it.
            guard let request = schema[message + "Request"], let reply = schema[message + "Response"] else {
                preconditionFailure("the gateway has no message \(message)")
            }
            all[path] = GatewayRoute(method: method, request: request, reply: reply)
        }
        return all
    }()

    /// The name of the messages ends with `Request` and `Response`.
    private static let table: [(path: String, method: Method, message: String)] = [
        ("kv/range", .range, "Range"),
        ("kv/put", .put, "Put"),
        ("kv/deleterange", .deleteRange, "DeleteRange"),
        ("kv/txn", .txn, "Txn"),
        ("kv/compaction", .compact, "Compaction"),
        ("watch", .watch, "Watch"),
        ("lease/grant", .leaseGrant, "LeaseGrant"),
        ("lease/revoke", .leaseRevoke, "LeaseRevoke"),
        ("lease/keepalive", .leaseKeepAlive, "LeaseKeepAlive"),
        ("lease/timetolive", .leaseTimeToLive, "LeaseTimeToLive"),
        ("lease/leases", .leaseLeases, "LeaseLeases"),
        ("kv/lease/revoke", .leaseRevoke, "LeaseRevoke"),
        ("kv/lease/timetolive", .leaseTimeToLive, "LeaseTimeToLive"),
        ("kv/lease/leases", .leaseLeases, "LeaseLeases"),
        ("cluster/member/add", .memberAdd, "MemberAdd"),
        ("cluster/member/remove", .memberRemove, "MemberRemove"),
        ("cluster/member/update", .memberUpdate, "MemberUpdate"),
        ("cluster/member/list", .memberList, "MemberList"),
        ("cluster/member/promote", .memberPromote, "MemberPromote"),
        ("maintenance/alarm", .alarm, "Alarm"),
        ("maintenance/status", .status, "Status"),
        ("maintenance/defragment", .defragment, "Defragment"),
        ("maintenance/hash", .hash, "Hash"),
        ("maintenance/hashkv", .hashKV, "HashKV"),
        ("maintenance/snapshot", .snapshot, "Snapshot"),
        ("maintenance/transfer-leadership", .moveLeader, "MoveLeader"),
        ("maintenance/downgrade", .downgrade, "Downgrade"),
        ("auth/enable", .authEnable, "AuthEnable"),
        ("auth/disable", .authDisable, "AuthDisable"),
        ("auth/status", .authStatus, "AuthStatus"),
        ("auth/authenticate", .authenticate, "Authenticate"),
        ("auth/user/add", .userAdd, "AuthUserAdd"),
        ("auth/user/get", .userGet, "AuthUserGet"),
        ("auth/user/list", .userList, "AuthUserList"),
        ("auth/user/delete", .userDelete, "AuthUserDelete"),
        ("auth/user/changepw", .userChangePassword, "AuthUserChangePassword"),
        ("auth/user/grant", .userGrantRole, "AuthUserGrantRole"),
        ("auth/user/revoke", .userRevokeRole, "AuthUserRevokeRole"),
        ("auth/role/add", .roleAdd, "AuthRoleAdd"),
        ("auth/role/get", .roleGet, "AuthRoleGet"),
        ("auth/role/list", .roleList, "AuthRoleList"),
        ("auth/role/delete", .roleDelete, "AuthRoleDelete"),
        ("auth/role/grant", .roleGrantPermission, "AuthRoleGrantPermission"),
        ("auth/role/revoke", .roleRevokePermission, "AuthRoleRevokePermission"),
        ("lock/lock", .lock, "Lock"),
        ("lock/unlock", .unlock, "Unlock"),
        ("election/campaign", .campaign, "Campaign"),
        ("election/proclaim", .proclaim, "Proclaim"),
        ("election/leader", .leader, "Leader"),
        ("election/observe", .observe, "Leader"),
        ("election/resign", .resign, "Resign"),
        ("console/figures", .consoleFigures, "ConsoleFigures"),
        ("console/activity", .consoleActivity, "ConsoleActivity"),
    ]
}
