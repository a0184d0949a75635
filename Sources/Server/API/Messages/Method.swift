// Every RPC of etcd's API, served or not, and our own: its path, its stream type, and its number for routes and counters.

import MoonraftRPC

/// The stream type of a method, under its name in metrics.
enum MethodFlow: String {
    case unary
    case serverStream = "server_stream"
    case bidirectional = "bidi_stream"
}

/// One RPC. The raw value is its position in the route table.
enum Method: Int, CaseIterable {
    case range, rangeStream, put, deleteRange, txn, compact
    case watch
    case leaseGrant, leaseRevoke, leaseKeepAlive, leaseTimeToLive, leaseLeases
    case memberAdd, memberRemove, memberUpdate, memberList, memberPromote
    case alarm, status, defragment, hash, hashKV, snapshot, moveLeader, downgrade
    case authEnable, authDisable, authStatus, authenticate
    case userAdd, userGet, userList, userDelete, userChangePassword, userGrantRole, userRevokeRole
    case roleAdd, roleGet, roleList, roleDelete, roleGrantPermission, roleRevokePermission
    case healthCheck, healthWatch
    case lock, unlock
    case campaign, proclaim, leader, observe, resign
    case pluginPutPiece, pluginPutSet, pluginActivate, pluginList, pluginGetPiece, pluginStatus, pluginReload,
        pluginRunJob
    case importData
    case consoleFigures, consoleActivity, consoleViewer
    case whoAmI
    case call
    case settingsShow, settingsHistory, settingsDiff, settingsApply
    case dryRun, history, usage, auditSearch, memberPlugins, scan, diagnose, emergencyDiagnose
    case listHoldings, endHolding
    case sinkStatus, sinkTest, sinkDeadLetters, sinkReplay

    var id: MethodID { MethodID(rawValue: rawValue) }

    init?(_ call: ServerCall) { self.init(rawValue: call.method.rawValue) }

    /// Package and service.
    var service: String {
        switch self {
        case .range, .rangeStream, .put, .deleteRange, .txn, .compact: "etcdserverpb.KV"
        case .watch: "etcdserverpb.Watch"
        case .leaseGrant, .leaseRevoke, .leaseKeepAlive, .leaseTimeToLive, .leaseLeases:
            "etcdserverpb.Lease"
        case .memberAdd, .memberRemove, .memberUpdate, .memberList, .memberPromote:
            "etcdserverpb.Cluster"
        case .alarm, .status, .defragment, .hash, .hashKV, .snapshot, .moveLeader, .downgrade:
            "etcdserverpb.Maintenance"
        case .healthCheck, .healthWatch: "grpc.health.v1.Health"
        case .lock, .unlock: "v3lockpb.Lock"
        case .campaign, .proclaim, .leader, .observe, .resign: "v3electionpb.Election"
        case .pluginPutPiece, .pluginPutSet, .pluginActivate, .pluginList, .pluginGetPiece, .pluginStatus,
            .pluginReload, .pluginRunJob:
            "moonraftpb.Plugins"
        case .settingsShow, .settingsHistory, .settingsDiff, .settingsApply: "moonraftpb.Settings"
        case .importData: "moonraftpb.Migration"
        case .consoleFigures, .consoleActivity, .consoleViewer: "moonraftpb.Console"
        case .whoAmI: "moonraftpb.SignOn"
        case .dryRun, .history, .usage, .auditSearch, .memberPlugins, .scan, .diagnose, .emergencyDiagnose:
            "moonraftpb.Inspection"
        case .sinkStatus, .sinkTest, .sinkDeadLetters, .sinkReplay: "moonraftpb.Sinks"
        case .listHoldings, .endHolding: "moonraftpb.Holdings"
        case .call: "moonraftpb.Procedures"
        default: "etcdserverpb.Auth"
        }
    }

    var name: String {
        switch self {
        case .range: "Range"
        case .rangeStream: "RangeStream"
        case .put: "Put"
        case .deleteRange: "DeleteRange"
        case .txn: "Txn"
        case .compact: "Compact"
        case .watch: "Watch"
        case .leaseGrant: "LeaseGrant"
        case .leaseRevoke: "LeaseRevoke"
        case .leaseKeepAlive: "LeaseKeepAlive"
        case .leaseTimeToLive: "LeaseTimeToLive"
        case .leaseLeases: "LeaseLeases"
        case .memberAdd: "MemberAdd"
        case .memberRemove: "MemberRemove"
        case .memberUpdate: "MemberUpdate"
        case .memberList: "MemberList"
        case .memberPromote: "MemberPromote"
        case .alarm: "Alarm"
        case .status: "Status"
        case .defragment: "Defragment"
        case .hash: "Hash"
        case .hashKV: "HashKV"
        case .snapshot: "Snapshot"
        case .moveLeader: "MoveLeader"
        case .downgrade: "Downgrade"
        case .authEnable: "AuthEnable"
        case .authDisable: "AuthDisable"
        case .authStatus: "AuthStatus"
        case .authenticate: "Authenticate"
        case .userAdd: "UserAdd"
        case .userGet: "UserGet"
        case .userList: "UserList"
        case .userDelete: "UserDelete"
        case .userChangePassword: "UserChangePassword"
        case .userGrantRole: "UserGrantRole"
        case .userRevokeRole: "UserRevokeRole"
        case .roleAdd: "RoleAdd"
        case .roleGet: "RoleGet"
        case .roleList: "RoleList"
        case .roleDelete: "RoleDelete"
        case .roleGrantPermission: "RoleGrantPermission"
        case .roleRevokePermission: "RoleRevokePermission"
        case .healthCheck: "Check"
        case .healthWatch: "Watch"
        case .lock: "Lock"
        case .unlock: "Unlock"
        case .campaign: "Campaign"
        case .proclaim: "Proclaim"
        case .leader: "Leader"
        case .observe: "Observe"
        case .resign: "Resign"
        case .pluginPutPiece: "PutPiece"
        case .pluginPutSet: "PutSet"
        case .pluginActivate: "Activate"
        case .pluginList: "List"
        case .pluginGetPiece: "GetPiece"
        case .pluginStatus: "Status"
        case .pluginReload: "Reload"
        case .pluginRunJob: "RunJob"
        case .scan: "Scan"
        case .importData: "Import"
        case .consoleFigures: "Figures"
        case .consoleActivity: "Activity"
        case .consoleViewer: "Viewer"
        case .whoAmI: "WhoAmI"
        case .settingsShow: "Show"
        case .settingsHistory: "History"
        case .settingsDiff: "Diff"
        case .settingsApply: "Apply"
        case .call: "Call"
        case .dryRun: "DryRun"
        case .history: "History"
        case .usage: "Usage"
        case .auditSearch: "Audit"
        case .memberPlugins: "Plugins"
        case .diagnose: "Diagnose"
        case .emergencyDiagnose: "EmergencyDiagnose"
        case .listHoldings: "List"
        case .endHolding: "End"
        case .sinkStatus: "Status"
        case .sinkTest: "Test"
        case .sinkDeadLetters: "DeadLetters"
        case .sinkReplay: "Replay"
        }
    }

    var path: String { "/\(service)/\(name)" }

    var flow: MethodFlow {
        switch self {
        case .rangeStream, .snapshot, .healthWatch, .observe, .consoleFigures, .consoleActivity: .serverStream
        case .watch, .leaseKeepAlive: .bidirectional
        default: .unary
        }
    }

    /// Whether a call waits for other clients. Such calls are not reported as slow.
    var waitsForOthers: Bool { self == .lock || self == .campaign }

    /// Whether a call asks all members. Such calls are not reported as slow either.
    var asksAllMembers: Bool {
        concernsSinks || concernsSettings
            || [.auditSearch, .history, .diagnose, .emergencyDiagnose, .listHoldings, .endHolding].contains(self)
    }

    private var concernsSinks: Bool { service == Method.sinkStatus.service }
    private var concernsSettings: Bool { service == Method.settingsShow.service }

    /// Whether only administrators may call the method.
    var isAdministrative: Bool {
        service == Method.pluginList.service || concernsSinks || concernsSettings
            || [.auditSearch, .memberPlugins, .scan, .diagnose, .listHoldings, .endHolding].contains(self)
    }

    /// Whether the call hashes a password, which takes long by design. Such calls are not reported as slow either.
    var hashesPassword: Bool { self == .authenticate || self == .userAdd || self == .userChangePassword }

    /// Whether JSON requests must be same-origin. Other sites could otherwise read the response through an operator's
    /// browser.
    var isForOwnPages: Bool {
        service == Method.consoleViewer.service || service == Method.whoAmI.service || isAdministrative
            || [.history, .dryRun, .emergencyDiagnose].contains(self)
    }

    /// Whether a learner serves the method. It serves only serializable ranges (etcd v3rpc/util.go, interceptor.go).
    var isServedByLearner: Bool {
        switch self {
        case .status, .snapshot, .range, .consoleFigures, .consoleActivity, .consoleViewer, .usage, .pluginStatus,
            .pluginReload, .diagnose, .emergencyDiagnose, .whoAmI:
            true
        default: false
        }
    }

    /// Whether the method is served while the cluster has no data for clients (`Serving.Level`): membership calls, and the calls that `moonctl migrate`
    /// needs. Nobody may see the data until the users and roles are final.
    var isAdministration: Bool {
        switch self {
        case .importData, .hashKV, .authenticate, .authStatus, .healthCheck, .healthWatch, .status, .alarm, .defragment,
            .moveLeader, .downgrade, .memberAdd, .memberRemove, .memberUpdate, .memberPromote, .memberList,
            .pluginPutPiece, .pluginPutSet, .pluginActivate, .pluginList, .pluginGetPiece, .pluginStatus, .pluginReload,
            .consoleFigures, .consoleViewer, .diagnose, .emergencyDiagnose, .whoAmI:
            true
        default: false
        }
    }
}
