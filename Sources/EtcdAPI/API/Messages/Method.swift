// Every RPC of etcd's API and of the Lua host: its path, its stream type, and its number for routes and counters.

import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import SwiftProtobuf
import Synchronization

/// The stream type of a method, under its name in metrics.
package enum MethodFlow: String, Sendable {
    case unary
    case serverStream = "server_stream"
    case bidirectional = "bidi_stream"
}

/// One RPC.
package enum Method: Hashable, Sendable {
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
    case call
    case dryRun
    /// A method of a module, by its number. ``init(_:)-(MethodDefinition)`` makes one.
    case added(UInt16)

    /// The built-in methods with their names, by service.
    private static let services: KeyValuePairs<String, KeyValuePairs<Method, String>> = [
        "etcdserverpb.KV": [
            .range: "Range", .rangeStream: "RangeStream", .put: "Put", .deleteRange: "DeleteRange", .txn: "Txn",
            .compact: "Compact",
        ],
        "etcdserverpb.Watch": [.watch: "Watch"],
        "etcdserverpb.Lease": [
            .leaseGrant: "LeaseGrant", .leaseRevoke: "LeaseRevoke", .leaseKeepAlive: "LeaseKeepAlive",
            .leaseTimeToLive: "LeaseTimeToLive", .leaseLeases: "LeaseLeases",
        ],
        "etcdserverpb.Cluster": [
            .memberAdd: "MemberAdd", .memberRemove: "MemberRemove", .memberUpdate: "MemberUpdate",
            .memberList: "MemberList", .memberPromote: "MemberPromote",
        ],
        "etcdserverpb.Maintenance": [
            .alarm: "Alarm", .status: "Status", .defragment: "Defragment", .hash: "Hash", .hashKV: "HashKV",
            .snapshot: "Snapshot", .moveLeader: "MoveLeader", .downgrade: "Downgrade",
        ],
        "etcdserverpb.Auth": [
            .authEnable: "AuthEnable", .authDisable: "AuthDisable", .authStatus: "AuthStatus",
            .authenticate: "Authenticate", .userAdd: "UserAdd", .userGet: "UserGet", .userList: "UserList",
            .userDelete: "UserDelete", .userChangePassword: "UserChangePassword", .userGrantRole: "UserGrantRole",
            .userRevokeRole: "UserRevokeRole", .roleAdd: "RoleAdd", .roleGet: "RoleGet", .roleList: "RoleList",
            .roleDelete: "RoleDelete", .roleGrantPermission: "RoleGrantPermission",
            .roleRevokePermission: "RoleRevokePermission",
        ],
        "grpc.health.v1.Health": [.healthCheck: "Check", .healthWatch: "Watch"],
        "v3lockpb.Lock": [.lock: "Lock", .unlock: "Unlock"],
        "v3electionpb.Election": [
            .campaign: "Campaign", .proclaim: "Proclaim", .leader: "Leader", .observe: "Observe", .resign: "Resign",
        ],
        "moonraftpb.Plugins": [
            .pluginPutPiece: "PutPiece", .pluginPutSet: "PutSet", .pluginActivate: "Activate", .pluginList: "List",
            .pluginGetPiece: "GetPiece", .pluginStatus: "Status", .pluginReload: "Reload", .pluginRunJob: "RunJob",
        ],
        "moonraftpb.Procedures": [.call: "Call"],
        "moonraftpb.Inspection": [
            .dryRun: "DryRun"
        ],
    ]

    /// In the order of their numbers.
    package static let builtIn = services.flatMap { $0.value.map(\.key) }

    private static let rows = Dictionary(
        uniqueKeysWithValues: services.flatMap { service, methods in methods.map { ($0.key, service, $0.value) } }
            .enumerated().map { ($1.0, (number: $0, service: $1.1, name: $1.2)) })

    /// The definitions of the added methods. Their numbers follow those of the built-in ones.
    private static let definitions = Mutex([MethodDefinition]())

    /// Gives a method of a module its number, which lasts as long as the process. Keep the result in a `static let`.
    package init(_ definition: MethodDefinition) {
        self = Self.definitions.withLock { definitions in
            definitions.append(definition)
            return .added(UInt16(Self.builtIn.count + definitions.count - 1))
        }
    }

    package init(_ call: ServerCall) {
        let number = call.method.rawValue
        self = number < Self.builtIn.count ? Self.builtIn[number] : .added(UInt16(number))
    }

    /// Nil for a built-in method.
    var definition: MethodDefinition? {
        guard case .added(let number) = self else { return nil }
        return Self.definitions.withLock { $0[Int(number) - Self.builtIn.count] }
    }

    func has(_ trait: MethodDefinition.Traits) -> Bool { definition?.traits.contains(trait) == true }

    private var row: (number: Int, service: String, name: String) {
        if case .added(let number) = self, let definition { return (Int(number), definition.service, definition.name) }
        guard let row = Self.rows[self] else { preconditionFailure("the method \(self) is in no service") }
        return row
    }

    var id: MethodID { MethodID(rawValue: row.number) }
    /// Package and service.
    package var service: String { row.service }
    package var name: String { row.name }
    package var path: String { "/\(service)/\(name)" }

    package var flow: MethodFlow {
        switch self {
        case .rangeStream, .snapshot, .healthWatch, .observe: .serverStream
        case .watch, .leaseKeepAlive: .bidirectional
        case .added: has(.streamsResponses) ? .serverStream : .unary
        default: .unary
        }
    }

    /// Whether a call waits for other clients. Such calls are not reported as slow.
    package var waitsForOthers: Bool { self == .lock || self == .campaign }

    /// Whether a call asks all members. Such calls are not reported as slow either.
    package var asksAllMembers: Bool {
        has(.asksAllMembers)
    }

    /// Whether only administrators may call the method.
    var isAdministrative: Bool {
        switch self {
        case .pluginPutPiece, .pluginPutSet, .pluginActivate, .pluginList, .pluginGetPiece, .pluginStatus,
            .pluginReload,
            .pluginRunJob:
            true
        case .added: definition?.callers == .administrators
        default: false
        }
    }

    /// Whether the call hashes a password, which takes long by design. Such calls are not reported as slow either.
    var hashesPassword: Bool { self == .authenticate || self == .userAdd || self == .userChangePassword }

    /// Whether JSON requests must be same-origin. Other sites could otherwise read the response through an operator's
    /// browser.
    var isForOwnPages: Bool {
        has(.isForOwnPages) || isAdministrative
            || self == .dryRun
    }

    /// Whether a learner serves the method. It serves only serializable ranges (etcd v3rpc/util.go, interceptor.go).
    var isServedByLearner: Bool {
        switch self {
        case .status, .snapshot, .range, .pluginStatus,
            .pluginReload:
            true
        default: has(.isServedByLearner)
        }
    }

    /// Whether a read-only copy serves the method, besides those of the administration. Its service rejects linearizable
    /// reads of keys, and transactions that write.
    var isServedByReadOnlyCopy: Bool {
        switch self {
        case .range, .rangeStream, .txn, .watch, .snapshot, .hash, .userGet, .userList, .roleGet, .roleList: true
        case .added: definition?.command == nil
        default: false
        }
    }

    /// Whether the method is served while the cluster has no data for clients (`Serving.Level`): membership calls, and the calls that `moonctl migrate`
    /// needs. Nobody may see the data until the users and roles are final.
    var isAdministration: Bool {
        switch self {
        case .hashKV, .authenticate, .authStatus, .healthCheck, .healthWatch, .status, .alarm, .defragment,
            .moveLeader, .downgrade, .memberAdd, .memberRemove, .memberUpdate, .memberPromote, .memberList,
            .pluginPutPiece, .pluginPutSet, .pluginActivate, .pluginList, .pluginGetPiece, .pluginStatus, .pluginReload:
            true
        default: has(.isServedWithoutData)
        }
    }
}

/// Everything that the API must know about a method that is not built in, to route, authorize, audit and count its calls.
package struct MethodDefinition: Sendable {
    /// Who may call a method. Only `administrators` restricts it while authentication is off.
    package enum Callers: Sendable {
        /// Root, or whom the plugins or the connection make an administrator. Each call is audited.
        case administrators
        case root
        case users
        /// Also a caller whom a plugin has identified, but who has no role.
        case identified
        /// The handler checks the caller itself.
        case anybody
    }

    package struct Traits: OptionSet, Sendable {
        package let rawValue: UInt16

        package init(rawValue: UInt16) { self.rawValue = rawValue }

        package static let streamsResponses = Traits(rawValue: 1 << 0)
        /// The hooks of plugins evaluate its admission, as the call that `auditKind` names.
        package static let passesHooks = Traits(rawValue: 1 << 1)
        /// The handler admits reads or writes of keys.
        package static let usesKeys = Traits(rawValue: 1 << 2)
        /// It shares the member with ordinary requests. Other methods are served first under overload.
        package static let isOrdinaryLoad = Traits(rawValue: 1 << 3)
        /// It is never reported as slow.
        package static let asksAllMembers = Traits(rawValue: 1 << 4)
        /// The JSON gateway rejects web pages of other sites. That always holds for the methods of administrators.
        package static let isForOwnPages = Traits(rawValue: 1 << 5)
        package static let isServedByLearner = Traits(rawValue: 1 << 6)
        /// A member without a leader authorizes it with the users and roles that it knows.
        package static let isServedWithoutLeader = Traits(rawValue: 1 << 7)
        /// It is served while the cluster has no data for clients yet (`Serving.Level`).
        package static let isServedWithoutData = Traits(rawValue: 1 << 8)
        /// It is served by a member that has stalled, or belongs to another lineage.
        package static let isServedWhenFenced = Traits(rawValue: 1 << 9)
    }

    /// What plugins and audit records see as the `name` of a call.
    package enum Subject: Sendable {
        case text(String)
        /// The first field of the request, which is a string.
        case firstField
    }

    /// The path below `/v3/`, and the types that the JSON gateway converts.
    package typealias JSONRoute = (path: String, request: any Message.Type, response: any Message.Type)

    let service: String
    let name: String
    let callers: Callers
    let traits: Traits
    let auditKind: RPCKind
    let subject: Subject?
    let json: JSONRoute?
    let command: Command.Kind?

    /// - Parameters:
    ///   - service: with its package, such as `moonraftpb.Example`.
    ///   - auditKind: the `rpc` of its audit records.
    ///   - command: what it proposes. The state machine checks the caller again when it applies that.
    package init(
        _ service: String, _ name: String, callers: Callers = .administrators, traits: Traits = [],
        auditKind: RPCKind = .status, subject: Subject? = nil, json: JSONRoute? = nil, command: Command.Kind? = nil
    ) {
        self.service = service
        self.name = name
        self.callers = callers
        self.traits = traits
        self.auditKind = auditKind
        self.subject = subject
        self.json = json
        self.command = command
    }
}
