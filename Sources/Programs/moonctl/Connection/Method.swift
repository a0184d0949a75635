/// A unary or streaming method of the services.
struct Method: Sendable {
    let path: String
    /// Whether the call is repeated when the server was unavailable. As in etcd's client, this applies to reads.
    let isRepeatable: Bool

    /// Whether the call is made as a user. `Authenticate` exchanges a name and a password for a token.
    let needsToken: Bool

    private init(
        _ path: String, in package: String = "etcdserverpb", repeatable: Bool = false, needsToken: Bool = true
    ) {
        self.path = "/\(package).\(path)"
        isRepeatable = repeatable
        self.needsToken = needsToken
    }

    static let range = Method("KV/Range", repeatable: true)
    static let rangeStream = Method("KV/RangeStream")
    static let put = Method("KV/Put")
    static let deleteRange = Method("KV/DeleteRange")
    static let txn = Method("KV/Txn")
    static let compact = Method("KV/Compact")
    static let watch = Method("Watch/Watch")
    static let leaseGrant = Method("Lease/LeaseGrant")
    static let leaseRevoke = Method("Lease/LeaseRevoke")
    static let leaseKeepAlive = Method("Lease/LeaseKeepAlive")
    static let leaseTimeToLive = Method("Lease/LeaseTimeToLive", repeatable: true)
    static let leaseLeases = Method("Lease/LeaseLeases", repeatable: true)
    static let memberList = Method("Cluster/MemberList", repeatable: true)
    static let memberAdd = Method("Cluster/MemberAdd")
    static let memberRemove = Method("Cluster/MemberRemove")
    static let memberUpdate = Method("Cluster/MemberUpdate")
    static let memberPromote = Method("Cluster/MemberPromote")
    static let moveLeader = Method("Maintenance/MoveLeader")
    static let alarm = Method("Maintenance/Alarm", repeatable: true)
    static let status = Method("Maintenance/Status", repeatable: true)
    static let hashKV = Method("Maintenance/HashKV", repeatable: true)
    static let defragment = Method("Maintenance/Defragment")
    static let snapshot = Method("Maintenance/Snapshot")
    static let authEnable = Method("Auth/AuthEnable")
    static let authDisable = Method("Auth/AuthDisable")
    static let authStatus = Method("Auth/AuthStatus", repeatable: true)
    static let authenticate = Method("Auth/Authenticate", needsToken: false)
    static let userAdd = Method("Auth/UserAdd")
    static let userGet = Method("Auth/UserGet", repeatable: true)
    static let userList = Method("Auth/UserList", repeatable: true)
    static let userDelete = Method("Auth/UserDelete")
    static let userChangePassword = Method("Auth/UserChangePassword")
    static let userGrantRole = Method("Auth/UserGrantRole")
    static let userRevokeRole = Method("Auth/UserRevokeRole")
    static let roleAdd = Method("Auth/RoleAdd")
    static let roleGet = Method("Auth/RoleGet", repeatable: true)
    static let roleList = Method("Auth/RoleList", repeatable: true)
    static let roleDelete = Method("Auth/RoleDelete")
    static let roleGrantPermission = Method("Auth/RoleGrantPermission")
    /// Only Moonraft has it. It is idempotent (StateMachine/Import/ImportStep.swift).
    static let importData = Method("Migration/Import", in: "moonraftpb", repeatable: true)
    static let call = Method("Procedures/Call", in: "moonraftpb")
    static let lock = Method("Lock/Lock", in: "v3lockpb")
    static let campaign = Method("Election/Campaign", in: "v3electionpb")
    static let observe = Method("Election/Observe", in: "v3electionpb")
    static let roleRevokePermission = Method("Auth/RoleRevokePermission")
    // A chunk that is there already stays as it is.
    static let pluginPutPiece = Method("Plugins/PutPiece", in: "moonraftpb", repeatable: true)
    static let pluginPutSet = Method("Plugins/PutSet", in: "moonraftpb")
    static let pluginActivate = Method("Plugins/Activate", in: "moonraftpb")
    static let pluginList = Method("Plugins/List", in: "moonraftpb", repeatable: true)
    static let pluginGetPiece = Method("Plugins/GetPiece", in: "moonraftpb", repeatable: true)
}
