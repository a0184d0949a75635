import MoonraftAdminWire
import MoonraftWire
import SwiftProtobuf

/// A method of ``ScriptedServer``, as its .proto file has it.
struct ScriptedMethod: Sendable {
    let path: String
    let describe: @Sendable ([UInt8]) -> String
    let encode: @Sendable (String) throws -> [UInt8]
    /// Makes the response to a request if the test has scripted none.
    var unscripted: (@Sendable ([UInt8]) -> [UInt8]?)?

    var name: String { String(path.split(separator: "/").last ?? "") }
}

extension ScriptedMethod {
    init<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>(
        _ path: String, _: Request.Type, _: Response.Type
    ) {
        self.path = "/" + path
        describe = { (try? Request(serializedBytes: $0))?.textFormatString() ?? "undecodable" }
        encode = { try Response(textFormatString: $0).serializedBytes() }
    }

    /// Those that every server has. The tests of a module add its own.
    static let all: [ScriptedMethod] = [
        Self("moonraftpb.Inspection/History", Moonraftpb_HistoryRequest.self, Moonraftpb_HistoryResponse.self),
        Self("etcdserverpb.KV/Range", Etcdserverpb_RangeRequest.self, Etcdserverpb_RangeResponse.self),
        Self("etcdserverpb.KV/Put", Etcdserverpb_PutRequest.self, Etcdserverpb_PutResponse.self),
        Self(
            "etcdserverpb.KV/DeleteRange", Etcdserverpb_DeleteRangeRequest.self, Etcdserverpb_DeleteRangeResponse.self),
        Self("etcdserverpb.KV/Txn", Etcdserverpb_TxnRequest.self, Etcdserverpb_TxnResponse.self),
        Self("etcdserverpb.KV/RangeStream", Etcdserverpb_RangeRequest.self, Etcdserverpb_RangeStreamResponse.self),
        Self("etcdserverpb.KV/Compact", Etcdserverpb_CompactionRequest.self, Etcdserverpb_CompactionResponse.self),
        Self("etcdserverpb.Watch/Watch", Etcdserverpb_WatchRequest.self, Etcdserverpb_WatchResponse.self),
        Self(
            "etcdserverpb.Lease/LeaseGrant", Etcdserverpb_LeaseGrantRequest.self, Etcdserverpb_LeaseGrantResponse.self),
        Self(
            "etcdserverpb.Lease/LeaseRevoke", Etcdserverpb_LeaseRevokeRequest.self,
            Etcdserverpb_LeaseRevokeResponse.self),
        Self(
            "etcdserverpb.Lease/LeaseKeepAlive", Etcdserverpb_LeaseKeepAliveRequest.self,
            Etcdserverpb_LeaseKeepAliveResponse.self),
        Self(
            "etcdserverpb.Lease/LeaseTimeToLive", Etcdserverpb_LeaseTimeToLiveRequest.self,
            Etcdserverpb_LeaseTimeToLiveResponse.self),
        Self(
            "etcdserverpb.Lease/LeaseLeases", Etcdserverpb_LeaseLeasesRequest.self,
            Etcdserverpb_LeaseLeasesResponse.self),
        Self(
            "etcdserverpb.Cluster/MemberList", Etcdserverpb_MemberListRequest.self, Etcdserverpb_MemberListResponse.self
        ),
        Self("etcdserverpb.Cluster/MemberAdd", Etcdserverpb_MemberAddRequest.self, Etcdserverpb_MemberAddResponse.self),
        Self(
            "etcdserverpb.Cluster/MemberRemove", Etcdserverpb_MemberRemoveRequest.self,
            Etcdserverpb_MemberRemoveResponse.self),
        Self(
            "etcdserverpb.Cluster/MemberUpdate", Etcdserverpb_MemberUpdateRequest.self,
            Etcdserverpb_MemberUpdateResponse.self),
        Self(
            "etcdserverpb.Cluster/MemberPromote", Etcdserverpb_MemberPromoteRequest.self,
            Etcdserverpb_MemberPromoteResponse.self),
        Self(
            "etcdserverpb.Maintenance/MoveLeader", Etcdserverpb_MoveLeaderRequest.self,
            Etcdserverpb_MoveLeaderResponse.self),
        Self("etcdserverpb.Maintenance/Alarm", Etcdserverpb_AlarmRequest.self, Etcdserverpb_AlarmResponse.self),
        Self("etcdserverpb.Maintenance/Status", Etcdserverpb_StatusRequest.self, Etcdserverpb_StatusResponse.self),
        Self("etcdserverpb.Maintenance/HashKV", Etcdserverpb_HashKVRequest.self, Etcdserverpb_HashKVResponse.self),
        Self(
            "etcdserverpb.Maintenance/Defragment", Etcdserverpb_DefragmentRequest.self,
            Etcdserverpb_DefragmentResponse.self),
        Self(
            "etcdserverpb.Maintenance/Snapshot", Etcdserverpb_SnapshotRequest.self, Etcdserverpb_SnapshotResponse.self),
        Self("etcdserverpb.Auth/AuthEnable", Etcdserverpb_AuthEnableRequest.self, Etcdserverpb_AuthEnableResponse.self),
        Self(
            "etcdserverpb.Auth/AuthDisable", Etcdserverpb_AuthDisableRequest.self, Etcdserverpb_AuthDisableResponse.self
        ),
        Self("etcdserverpb.Auth/AuthStatus", Etcdserverpb_AuthStatusRequest.self, Etcdserverpb_AuthStatusResponse.self),
        Self(
            "etcdserverpb.Auth/Authenticate", Etcdserverpb_AuthenticateRequest.self,
            Etcdserverpb_AuthenticateResponse.self),
        Self("etcdserverpb.Auth/UserAdd", Etcdserverpb_AuthUserAddRequest.self, Etcdserverpb_AuthUserAddResponse.self),
        Self("etcdserverpb.Auth/UserGet", Etcdserverpb_AuthUserGetRequest.self, Etcdserverpb_AuthUserGetResponse.self),
        Self(
            "etcdserverpb.Auth/UserList", Etcdserverpb_AuthUserListRequest.self,
            Etcdserverpb_AuthUserListResponse.self),
        Self(
            "etcdserverpb.Auth/UserDelete", Etcdserverpb_AuthUserDeleteRequest.self,
            Etcdserverpb_AuthUserDeleteResponse.self),
        Self(
            "etcdserverpb.Auth/UserChangePassword", Etcdserverpb_AuthUserChangePasswordRequest.self,
            Etcdserverpb_AuthUserChangePasswordResponse.self),
        Self(
            "etcdserverpb.Auth/UserGrantRole", Etcdserverpb_AuthUserGrantRoleRequest.self,
            Etcdserverpb_AuthUserGrantRoleResponse.self),
        Self(
            "etcdserverpb.Auth/UserRevokeRole", Etcdserverpb_AuthUserRevokeRoleRequest.self,
            Etcdserverpb_AuthUserRevokeRoleResponse.self),
        Self("etcdserverpb.Auth/RoleAdd", Etcdserverpb_AuthRoleAddRequest.self, Etcdserverpb_AuthRoleAddResponse.self),
        Self("etcdserverpb.Auth/RoleGet", Etcdserverpb_AuthRoleGetRequest.self, Etcdserverpb_AuthRoleGetResponse.self),
        Self(
            "etcdserverpb.Auth/RoleList", Etcdserverpb_AuthRoleListRequest.self,
            Etcdserverpb_AuthRoleListResponse.self),
        Self(
            "etcdserverpb.Auth/RoleDelete", Etcdserverpb_AuthRoleDeleteRequest.self,
            Etcdserverpb_AuthRoleDeleteResponse.self),
        Self(
            "etcdserverpb.Auth/RoleGrantPermission", Etcdserverpb_AuthRoleGrantPermissionRequest.self,
            Etcdserverpb_AuthRoleGrantPermissionResponse.self),
        Self(
            "etcdserverpb.Auth/RoleRevokePermission", Etcdserverpb_AuthRoleRevokePermissionRequest.self,
            Etcdserverpb_AuthRoleRevokePermissionResponse.self),
        Self("v3lockpb.Lock/Lock", V3lockpb_LockRequest.self, V3lockpb_LockResponse.self),
        Self("v3electionpb.Election/Campaign", V3electionpb_CampaignRequest.self, V3electionpb_CampaignResponse.self),
        Self("v3electionpb.Election/Observe", V3electionpb_LeaderRequest.self, V3electionpb_LeaderResponse.self),
        Self(
            "moonraftpb.Plugins/PutPiece", Moonraftpb_PluginPutPieceRequest.self, Moonraftpb_PluginPutPieceResponse.self
        ),
        Self("moonraftpb.Plugins/PutSet", Moonraftpb_PluginPutSetRequest.self, Moonraftpb_PluginPutSetResponse.self),
        Self(
            "moonraftpb.Plugins/Activate", Moonraftpb_PluginActivateRequest.self, Moonraftpb_PluginActivateResponse.self
        ),
        Self("moonraftpb.Plugins/List", Moonraftpb_PluginListRequest.self, Moonraftpb_PluginListResponse.self),
        Self(
            "moonraftpb.Plugins/GetPiece", Moonraftpb_PluginGetPieceRequest.self, Moonraftpb_PluginGetPieceResponse.self
        ),
    ]
}
