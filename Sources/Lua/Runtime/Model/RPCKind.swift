/// The remote calls under their names in plugins. The order only determines the bits in an ``RPCSet``.
package enum RPCKind: UInt8, CaseIterable, Sendable {
    case range, put, deleteRange, txn, compact, watch
    case leaseGrant, leaseRevoke, leaseKeepAlive, leaseTimeToLive, leaseLeases
    case alarm, status, defragment, hash, hashKV, snapshot, moveLeader
    case memberAdd, memberRemove, memberUpdate, memberList, memberPromote
    case authenticate, authStatus
    case authEnable, authDisable
    case userAdd, userGet, userList, userDelete, userChangePassword, userGrantRole, userRevokeRole
    case roleAdd, roleGet, roleList, roleDelete, roleGrantPermission, roleRevokePermission
    /// A call of a procedure. Admission hooks see its writes as a transaction.
    case call
    // No client makes the next three, and only `audit` sees the others.
    /// One step of a timer. Admission hooks see its writes as a transaction.
    case timer
    /// The same for a job.
    case job
    /// A lease has expired. Only plugins that write see its keys, in `admit_mutate`.
    case leaseExpire
    case importData
    /// A write that was only evaluated. The request hooks see it as that write.
    case dryRun
    case auditSearch
    case pluginUpload, pluginPush, pluginActivate, pluginRollback, pluginDeactivate, pluginList, pluginDownload
    case pluginRun, pluginScan, pluginEval
    case configShow, configApply
    case holdingList, holdingEnd
    case sinkList, sinkTest, sinkReplay
    /// Not calls: the node creates these records itself.
    case pluginReload, pluginSwitch, summary

    /// The name in manifests, bindings, scripts and audit records.
    package var name: StaticString {
        switch self {
        case .range: "range"
        case .put: "put"
        case .deleteRange: "delete_range"
        case .txn: "txn"
        case .compact: "compact"
        case .watch: "watch"
        case .leaseGrant: "lease_grant"
        case .leaseRevoke: "lease_revoke"
        case .leaseKeepAlive: "lease_keep_alive"
        case .leaseTimeToLive: "lease_time_to_live"
        case .leaseLeases: "lease_leases"
        case .alarm: "alarm"
        case .status: "status"
        case .defragment: "defragment"
        case .hash: "hash"
        case .hashKV: "hash_kv"
        case .snapshot: "snapshot"
        case .moveLeader: "move_leader"
        case .memberAdd: "member_add"
        case .memberRemove: "member_remove"
        case .memberUpdate: "member_update"
        case .memberList: "member_list"
        case .memberPromote: "member_promote"
        case .authenticate: "authenticate"
        case .authStatus: "auth_status"
        case .authEnable: "auth_enable"
        case .authDisable: "auth_disable"
        case .userAdd: "user_add"
        case .userGet: "user_get"
        case .userList: "user_list"
        case .userDelete: "user_delete"
        case .userChangePassword: "user_change_password"
        case .userGrantRole: "user_grant_role"
        case .userRevokeRole: "user_revoke_role"
        case .roleAdd: "role_add"
        case .roleGet: "role_get"
        case .roleList: "role_list"
        case .roleDelete: "role_delete"
        case .roleGrantPermission: "role_grant_permission"
        case .roleRevokePermission: "role_revoke_permission"
        case .call: "call"
        case .timer: "timer"
        case .job: "job"
        case .leaseExpire: "lease_expire"
        case .importData: "import"
        case .dryRun: "dry_run"
        case .auditSearch: "audit_search"
        case .pluginUpload: "plugin_upload"
        case .pluginPush: "plugin_push"
        case .pluginActivate: "plugin_activate"
        case .pluginRollback: "plugin_rollback"
        case .pluginDeactivate: "plugin_deactivate"
        case .pluginList: "plugin_list"
        case .pluginDownload: "plugin_download"
        case .pluginRun: "plugin_run"
        case .pluginScan: "plugin_scan"
        case .pluginEval: "plugin_eval"
        case .configShow: "config_show"
        case .configApply: "config_apply"
        case .holdingList: "holding_list"
        case .holdingEnd: "holding_end"
        case .sinkList: "sink_list"
        case .sinkTest: "sink_test"
        case .sinkReplay: "sink_replay"
        case .pluginReload: "plugin_reload"
        case .pluginSwitch: "plugin_switch"
        case .summary: "summary"
        }
    }

    package init?(name: String) {
        guard let kind = Self.allCases.first(where: { "\($0.name)" == name }) else { return nil }
        self = kind
    }

    /// Whether it runs a procedure, a timer or a job.
    package var runsScript: Bool { self == .call || self == .timer || self == .job }

    /// Whether the call can hand out or replace any key, although it names none.
    var reachesEveryKey: Bool { self == .snapshot || self == .importData || self == .pluginEval }

    /// Whether the call always changes state. A transaction does if one of its operations does.
    package var changesState: Bool {
        switch self {
        case .put, .deleteRange, .compact, .leaseGrant, .leaseRevoke, .alarm, .moveLeader, .memberAdd,
            .memberRemove, .memberUpdate, .memberPromote, .defragment, .authEnable, .authDisable, .userAdd, .userDelete,
            .userChangePassword, .userGrantRole, .userRevokeRole, .roleAdd, .roleDelete, .roleGrantPermission,
            .roleRevokePermission, .importData, .configApply, .call, .timer, .job, .leaseExpire,
            .holdingEnd, .sinkTest, .sinkReplay:
            true
        default: RPCSet.policyChanges.contains(self)
        }
    }
}

/// A set of remote calls.
package struct RPCSet: OptionSet, Sendable, Hashable {
    package let rawValue: UInt128
    package init(rawValue: UInt128) { self.rawValue = rawValue }
    package init(_ kind: RPCKind) { rawValue = 1 << kind.rawValue }
    package init(_ kinds: [RPCKind]) { rawValue = kinds.reduce(0) { $0 | 1 << $1.rawValue } }

    package static let all = RPCSet(RPCKind.allCases)
    package static let writes = RPCSet([.put, .deleteRange, .txn])
    /// The calls that change plugins.
    static let policyChanges = RPCSet([
        .pluginUpload, .pluginPush, .pluginActivate, .pluginRollback, .pluginDeactivate, .pluginReload, .pluginSwitch,
        .pluginRun,
    ])
    /// The calls that `authz` can be bound to.
    package static let authorizable = all.subtracting(policyChanges).subtracting(
        RPCSet([
            .authenticate, .timer, .job, .leaseExpire, .pluginScan, .importData, .dryRun, .auditSearch, .pluginList,
            .pluginDownload, .pluginEval, .configShow, .configApply, .holdingList, .holdingEnd,
            .sinkList, .sinkTest, .sinkReplay, .summary,
        ]))
    /// The calls that admission hooks can be bound to.
    static let admissible = RPCSet([
        .put, .deleteRange, .txn, .compact, .leaseGrant, .leaseRevoke, .leaseExpire, .memberAdd, .memberRemove,
        .memberUpdate,
        .memberPromote, .range,
    ])

    /// Adds both ends of a lease if the set has deletes or revocations, because they delete keys.
    var withRevocations: RPCSet {
        isDisjoint(with: RPCSet([.deleteRange, .leaseRevoke])) ? self : union(RPCSet([.leaseRevoke, .leaseExpire]))
    }

    /// Adds the requests in which scripts write by themselves, if the set has writes.
    var withScripts: RPCSet { isDisjoint(with: .writes) ? self : union(RPCSet([.call, .timer, .job, .leaseExpire])) }

    package func contains(_ kind: RPCKind) -> Bool { rawValue & (1 << kind.rawValue) != 0 }
}
